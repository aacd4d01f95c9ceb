//! Message routing without sockets: accounts, interest, queue groups, imports and server links.
//!
//! Sessions of every protocol depend on this crate; it knows none of them. It appends encoded messages to a
//! [`connection::Connection`] and writes them through the [`connection::Socket`] that the session gave it.
//!
//! Start with [`Router`], then [`ingress`] (publish authorization), [`deliver`] (fan-out) and [`policy`] (forwarding
//! rules for each kind of link).

pub mod account;
pub mod backlog;
pub mod backpressure;
pub mod batch;
pub mod claimed;
pub mod connection;
pub mod deliver;
pub mod delivery;
pub mod ingress;
mod interest;
pub mod link;
pub mod liveness;
pub mod lookups;
pub mod mappings;
pub mod memory;
pub mod mesh;
pub mod outbound;
pub mod permission;
pub mod policy;
pub mod protocol_log;
pub mod publisher;
pub mod rate;
pub mod rate_limits;
mod registry;
pub mod remote_counts;
pub mod reply_routes;
mod router;
pub mod sharing;
pub mod snapshot;
pub mod subs;
pub mod subscription;
pub mod trace;
pub mod traffic;
pub mod worklist;

pub use wire::reserved;

pub use router::{Router, RouterOptions};
