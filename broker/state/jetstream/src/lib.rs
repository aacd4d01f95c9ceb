//! JetStream's rules as pure state machines.
//!
//! This crate defines streams and consumers: how their configurations are validated, how a committed command changes
//! them, and how the JetStream API reports them. It must not depend on clocks, networks, disks or consensus. Time
//! arrives inside commands, messages live behind `messages::MessageStore`, and everything to be sent leaves as an
//! [`Effect`].
//!
//! Start with [`StreamMachine`], which applies [`Command`]s in log order.

pub mod api;
pub mod archive;
pub mod codec;
pub mod command;
pub mod config;
pub mod consumer;
pub mod copier;
pub mod dead_letter;
pub mod deadlines;
pub mod decimal;
pub mod fast;
pub mod invariant;
pub mod lineage;
pub mod policy;
pub mod read;
pub mod registry;
pub mod schedule;
mod seq_runs;
pub mod settings;
pub mod snapshot;
pub mod spread;
pub mod staging;
pub mod stream;
mod timeline;

pub use jetstream_api::{error, json, keys, level};
pub use primitives::{duration, timestamp};

pub use command::{Command, ProposalId, Publish};
pub use config::StreamConfig;
pub use error::ApiError;
pub use stream::{Answer, Effect, PubAck, StreamMachine};
