//! JetStream at run time, in layers that each use only those before them (`broker/server/tests/design/module_layers.rs` checks it):
//!
//! 1. what all share: the outside world ([`mod@env`], [`bus`]), the metadata's types ([`meta`]), peer RPCs ([`peer`]);
//! 2. `replica`: one stream's state, log, checkpoints and snapshots;
//! 3. `leader`: proposes what clients publish and delivers to consumers;
//! 4. `cluster`: the meta group, placement, accounts, and the replicas of this server;
//! 5. `recovery` and `health`: lost or corrupt stores, and the reports for monitoring;
//! 6. `federation`: the other clusters of a super-cluster;
//! 7. `router`: leader lookup, buffering, forwarding and retry;
//! 8. `api`: the handlers of requests;
//! 9. [`Engine`]: assembles them and runs the background controllers.
//!
//! The crate knows neither sockets nor the hub: the server gives it a [`bus::Bus`], a clock, a file
//! system and a way to ask its peers, and so does the simulation.

mod activity;
mod api;
pub mod archive;
pub mod batches;
mod blocking;
pub mod bus;
pub mod clock;
mod cluster;
pub mod disk;
mod encrypt;
mod engine;
pub mod env;
mod executions;
mod federation;
pub mod foreign;
mod format;
mod health;
mod identity;
mod leader;
pub mod level;
mod listening;
pub mod memory;
pub mod meta;
mod mqtt_runtime;
pub mod peer;
pub mod random;
mod recovery;
mod replica;
mod router;
mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod turns;

pub use blocking::hand_off;
pub use cluster::info::MetaCluster;
pub use cluster::meta_group::MetaGroup;
pub use cluster::offline::OfflineReplica;
pub use encrypt::encrypt_files;
pub use engine::{
    ConsumerNumbers, Engine, Founding, Queue, RaftGroup, Running, ShutdownGuard, Start, check_store,
};
pub use federation::Membership;
pub use health::quorum::QuorumReport;
pub use health::stop_safety::{Blocker, StopSafety};
pub use health::zones::{ZoneDependency, ZoneReport};
pub use health::{APPLY_LAG_MAX, ReplicaProblem};
pub use identity::load_identity;
pub use leader::LocalStream;
pub use meta::allowance::{Allowance, QuotaUse};
pub use replica::Replica;
pub use replica::archive::{inherited_objects, request as fetch_archived};
