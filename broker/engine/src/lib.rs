//! JetStream at run time, in layers that each use only those before them (`tests/layers.rs` checks it):
//!
//! 1. what all share: the outside world ([`mod@env`], [`bus`]), the metadata's types ([`meta`]), peer RPCs ([`peer`]);
//! 2. `replica`: one stream's state, log, checkpoints and snapshots;
//! 3. `leader`: proposes what clients publish and delivers to consumers;
//! 4. `cluster`: the meta group, placement, accounts, and the replicas of this server;
//! 5. `federation`: the other clusters of a super-cluster;
//! 6. `router`: leader lookup, buffering, forwarding and retry;
//! 7. `api`: the handlers of requests;
//! 8. [`Engine`]: assembles them and runs the background controllers.
//!
//! The crate knows neither sockets nor the hub: the server gives it a [`bus::Bus`], a clock, a file
//! system and a way to ask its peers, and so does the simulation.

mod api;
pub mod archive;
pub mod batches;
mod blocking;
pub mod budget;
pub mod bus;
pub mod clock;
mod cluster;
mod encrypt;
mod engine;
pub mod env;
mod federation;
mod format;
mod leader;
pub mod level;
pub mod meta;
pub mod peer;
pub mod random;
mod replica;
mod router;
mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use cluster::info::MetaCluster;
pub use cluster::meta_group::MetaGroup;
pub use cluster::offline::OfflineReplica;
pub use cluster::quorum::QuorumReport;
pub use cluster::reliance::{Blocker, Reliance};
pub use encrypt::encrypt_files;
pub use engine::{
    ConsumerNumbers, Engine, Founding, Queue, RaftGroup, Remains, Running, Start, check_store,
    load_identity,
};
pub use federation::Membership;
pub use leader::LocalStream;
pub use meta::allowance::Allowance;
pub use replica::Replica;
pub use replica::archive::request as fetch_archived;
