//! The test kit: processes, ports and protocol clients. See `docs/internals/testing.md`.
//!
//! It knows the broker only as its users do: flags, configuration, log, signals, files and the wire.
//! Start at [`Broker`] and [`Cluster`]. [`Ledger`] checks that acknowledged messages are stored, and
//! [`linearizability`] checks the histories of clients.

mod broker;
mod cli;
mod cluster;
mod connection;
mod disk;
mod frame;
pub mod http;
mod isolation;
mod ledger;
pub mod linearizability;
pub mod mqtt;
mod network;
mod ports;
mod process;
mod program;
pub mod raw;
mod reading;
mod slow_path;
mod streams;
mod system;
pub mod token;
pub mod upgrade;
mod wait;

pub use broker::{Broker, Location, Setup, connect, has_small_disks, is_meta_snapshot_installed};
pub use cli::{Console, spawn_up, up_command};
pub use cluster::{Cluster, cluster_info};
pub use connection::{Closed, Connection, Exchange, Transport};
pub use disk::Disk;
pub use frame::Frame;
pub use isolation::isolate;
pub use ledger::{Ledger, Load, Pause};
pub use network::{Flow, Network};
pub use ports::{free as free_port, free_for_up as free_up_port, release as release_ports};
pub use process::{Capture, Process};
pub use program::{build as build_program, output_for, weir, weir_operator, weir_server};
pub use reading::{Read, read_stream};
pub use slow_path::SlowPath;
pub use streams::{create_stream, stream_config};
pub use wait::{DEADLINE, scaled, until, within};
