//! JetStream at run time: groups, assets, the API and delivery.
//!
//! [`Engine`] holds a server's part of JetStream. The meta group says which streams exist and on
//! which servers ([`meta`], `meta_group`); for each replica assigned to this server there is an
//! `asset`, whose state machine comes from the `jetstream` crate and whose log from `consensus`;
//! where an asset leads, `lead` proposes what clients send and delivers to consumers; `api` answers
//! requests.
//!
//! The crate knows neither sockets nor the hub: the server gives it a [`bus::Bus`], a clock, a file
//! system and a way to ask its peers, and so does the simulation.

mod advisory;
mod allowance;
mod api;
pub mod archive;
mod asset;
mod audit;
mod backup;
pub mod batches;
mod blocking;
pub mod budget;
pub mod bus;
mod candidates;
pub mod clock;
mod encrypt;
mod engine;
pub mod env;
mod format;
mod forward;
mod inbox;
mod inspect;
mod lead;
pub mod level;
pub mod meta;
mod meta_group;
mod meta_plan;
mod pacing;
pub mod peer;
pub mod placement;
mod promotion;
mod proposals;
pub mod random;
mod reliance;
mod repair;
mod room;
mod running;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod traces;

pub use allowance::Allowance;
pub use asset::Asset;
pub use encrypt::encrypt_files;
pub use engine::{Engine, Founding, OfflineReplica, Remains, Start, check_store, load_identity};
pub use inspect::{ConsumerNumbers, MetaCluster, Queue, RaftGroup};
pub use meta_group::MetaGroup;
pub use reliance::{Blocker, Reliance};
pub use running::Running;
