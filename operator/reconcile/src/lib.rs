//! Makes a broker cluster hold what resources say, and reports how far that got.
//!
//! One pass goes through every resource in steps that are kept apart:
//!
//! 1. dereference: what it points to;
//! 2. validate: what it wants, completely decided (`validate`);
//! 3. plan: what to do about the difference to what the server has (`plan`), pure;
//! 4. apply: requests to the brokers, the only step that changes something;
//! 5. status: conditions out of all that (`status`), pure.
//!
//! `evaluate` takes one resource through these steps. [`Reconciler::reconcile_one`] does just that, for drivers
//! that know when which resource changes; [`Reconciler::reconcile`] is one pass over all of them; a
//! second one changes nothing. [`External`] does the same with servers that somebody else runs. Brokers, secrets, time
//! and randomness come from outside ([`Broker`], [`KeyStore`], [`Environment`]).
//!
//! [`Reconciler::enforce`] starts from the brokers' accounts instead, and withdraws what no resource justifies any more.
//!
//! This crate must not know Kubernetes clients, nor how brokers are started. Start with
//! [`Reconciler`].

mod assets;
mod bootstrap;
pub mod bridge;
mod broker;
mod config;
mod dereference;
mod environment;
mod evaluate;
mod export;
mod heir;
mod identities;
mod keys;
mod location;
pub mod logins;
mod observe;
mod owner;
pub mod pages;
mod pass;
mod plan;
mod report;
mod set;
mod status;
pub mod steps;
pub mod token_login;
mod unmanaged;
mod validate;

pub use bootstrap::{Bootstrap, Roots, RootsError, backup_creds, system_creds};
pub use broker::{Broker, Caller, RequestError, Servers, Tls, call};
pub use dereference::{inherit, stream_id};
pub use environment::Environment;
pub use evaluate::{Obstacle, blocked_outcome};
pub use export::{Export, Exported, Target, export};
pub use identities::users::issued_for;
pub use identities::{Ledgers, Password};
pub use keys::{Directory, Entry, KeyStore, KeyStoreError, Secret};
pub use location::{LOCATION_ANNOTATION, Location};
pub use owner::{APPLIED_KEY, OWNER_KEY, OwnerId};
pub use pass::{External, Reconciler};
pub use report::{Action, Outcome, Report, Status};
pub use set::{Lookup, ResourceSet, Selection, account_id};
