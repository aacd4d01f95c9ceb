//! Brings a broker cluster to the state that resources describe, and reports the result.
//!
//! A pass takes every resource through five separate steps:
//!
//! 1. `dereference` resolves its references;
//! 2. `validate` builds its complete desired state;
//! 3. `plan` compares that with the observed state and decides what to do; it is pure;
//! 4. apply sends the requests to the brokers, and is the only step that changes anything;
//! 5. `status` derives the conditions; it is pure.
//!
//! `evaluate` takes one resource through these steps. [`Reconciler::reconcile_one`] does just that, for drivers that watch
//! resources for changes. [`Reconciler::reconcile`] is one idempotent pass over all of them. [`External`] reconciles resources
//! against servers that Weir does not manage. Brokers, secrets, time and randomness are injected ([`Broker`], [`KeyStore`],
//! [`Environment`]).
//!
//! [`Reconciler::enforce`] starts from the brokers' accounts instead, and withdraws access that no resource justifies any more.
//!
//! This crate must not depend on Kubernetes clients, or on how brokers are started. Start with [`Reconciler`].

mod assets;
mod bootstrap;
pub mod bridge;
mod broker;
mod config;
mod dereference;
mod environment;
mod evaluate;
mod export;
mod fleet;
mod grants;
mod heir;
mod identities;
mod keys;
mod location;
pub mod logins;
mod objection;
mod observe;
mod owner;
pub mod pages;
mod pass;
mod permit;
mod plan;
mod policies;
mod private_inbox;
mod replicas;
mod report;
mod set;
mod status;
pub mod steps;
pub mod token_login;
mod unmanaged;
mod validate;

pub use bootstrap::{Bootstrap, Roots, RootsError, backup_creds, system_creds};
pub use broker::{Broker, Caller, RequestError, Servers, Tls, call, own_inbox_prefix};
pub use dereference::{inherit, stream_id};
pub use environment::Environment;
pub use evaluate::{Obstacle, blocked_outcome};
pub use export::{Export, Exported, Target, export};
pub use fleet::Brokers;
pub use grants::Targets;
pub use identities::users::issued_for;
pub use identities::{Ledgers, Password, SavedLedger};
pub use keys::{Directory, Entry, KeyStore, KeyStoreError, Secret};
pub use location::{LOCATION_ANNOTATION, Location};
pub use owner::OwnerId;
pub use pass::{External, Reconciler};
pub use private_inbox::private_inbox_prefix;
pub use report::{Action, Outcome, Report, Status};
pub use set::{Lookup, ResourceSet, Selection, account_id};
pub use validate::user_limits;
