//! Brokers on a simulated network, disk and clock, in one thread and the same for one seed.
//!
//! Everything of JetStream but the sockets runs here as it does in production: the engine, its
//! Raft groups, the write-ahead log, the message stores. What they are given from outside is made
//! up: [`network`] delays, drops and cuts, [`bus`] carries what clients and brokers publish,
//! [`disk`] writes when it pleases and forgets in a crash what was not synced, [`clock`] jumps,
//! [`archive`] is moody.
//!
//! [`run::run`] plays one [`plan::Plan`]: clients work ([`workload`]) while things break
//! ([`nemesis`]), then everything is healed, must make progress, and is compared with what the
//! clients were promised ([`invariants`]).
//!
//! [`administration`] is another workload: it changes streams and brokers under faults, and checks that all converge.
//! [`restores`] snapshots, restores and clones volumes.
//! In some runs of the first two, [`key_order`] checks a consumer with per-key order.
//! [`mix`] plays ranges of seeds with all plans; `docs/internals/testing.md` has the commands.
//!
//! The crate uses no sockets and no wall clock, and a run has one thread. All randomness is drawn from the seed
//! of the plan by a [`dice::Dice`].

pub mod administration;
pub mod archive;
pub mod backup;
pub mod broker;
pub mod bus;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod dice;
pub mod disk;
pub mod fault;
pub mod file_faults;
pub mod history;
pub mod invariants;
pub mod key_order;
pub mod mix;
pub mod names;
pub mod nemesis;
pub mod network;
pub mod observer;
pub mod panics;
pub mod plan;
pub mod report;
pub mod restores;
pub mod rot;
pub mod run;
pub mod scenario;
pub mod snapshot;
pub mod states;
pub mod topology;
pub mod trace;
pub mod workload;
