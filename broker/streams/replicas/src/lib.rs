//! One stream at run time, and what all of JetStream shares.
//!
//! - [`mod@env`] and [`bus`] are the outside world.
//! - [`replica`] is a stream's state, log, checkpoints and snapshots.
//! - [`leader`] proposes what clients publish, and delivers to consumers.
//!
//! The crate knows neither sockets nor the hub. The server gives it a [`bus::Bus`], a clock, a file system and a transport for
//! RPCs, and so does the simulation.

pub mod activity;
pub mod archive;
pub mod batches;
pub mod blocking;
pub mod bus;
pub mod clock;
pub mod disk;
pub mod encrypt;
pub mod env;
pub mod executions;
pub mod format;
pub mod holders;
pub mod latency;
pub mod leader;
pub mod listening;
pub mod memory;
pub mod random;
pub mod replica;
pub mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod turns;

pub use cluster_protocol::{foreign, level, meta, peer, witness};
