//! What comes from outside, as nobody sane would send it: one module for each parser.
//!
//! Each has a function `check` that takes any bytes and panics when a promise is broken: that nothing
//! panics, that input in pieces means the same as in one, that what was read and written again reads
//! the same, that limits hold. libFuzzer calls it (`targets/`), and a test calls it with every file of
//! `corpus/`. `README.md` says how.

#![forbid(unsafe_code)]

pub mod api;
pub mod backup;
pub mod client;
pub mod config;
pub mod frames;
pub mod headers;
pub mod leaf;
pub mod log;
pub mod mapping;
pub mod mqtt;
pub mod nats_store;
pub mod peer_frames;
pub mod peer_hello;
pub mod peer_rpc;
mod pieces;
pub mod proxy;
pub mod publish;
pub mod raft;
pub mod route;
pub mod s2;
pub mod segment;
pub mod snapshot;
pub mod token;
pub mod transform;
pub mod upgrade;

/// Panics when any bytes break a promise.
pub type Check = fn(&[u8]);

/// Every target by the name of its program and of its folder in `corpus/`.
pub const TARGETS: [(&str, Check); 24] = [
    ("api", api::check),
    ("backup", backup::check),
    ("client", client::check),
    ("config", config::check),
    ("frames", frames::check),
    ("headers", headers::check),
    ("leaf", leaf::check),
    ("log", log::check),
    ("mapping", mapping::check),
    ("mqtt", mqtt::check),
    ("nats_store", nats_store::check),
    ("peer_frames", peer_frames::check),
    ("peer_hello", peer_hello::check),
    ("peer_rpc", peer_rpc::check),
    ("proxy", proxy::check),
    ("publish", publish::check),
    ("raft", raft::check),
    ("route", route::check),
    ("s2", s2::check),
    ("segment", segment::check),
    ("snapshot", snapshot::check),
    ("token", token::check),
    ("transform", transform::check),
    ("upgrade", upgrade::check),
];
