//! Message routing without sockets: accounts, interest, queue groups, imports and server links.
//!
//! Sessions of every protocol depend on this crate; it knows none of them. It appends encoded messages to a
//! [`connection::Connection`] and writes them through the [`connection::Socket`] that the session gave it.
//!
//! Start with [`Router`], then [`ingress`] (publish authorization), [`deliver`] (fan-out) and [`policy`] (forwarding
//! rules for each kind of link).
//!
//! The modules are layered. From the bottom: self-contained parts such as [`outbound`] and [`policy`]; the state in
//! `model`; socket writes and backpressure; `interest`; [`deliver`]; the [`Router`]; and the entry points.

pub mod backlog;
pub mod backpressure;
pub mod batch;
pub mod claimed;
mod client_info;
pub mod deliver;
mod import_chain;
pub mod ingress;
mod interest;
pub mod link;
mod link_codec;
pub mod link_filter;
pub mod liveness;
pub mod lookups;
pub mod mappings;
pub mod memory;
mod model;
pub mod outbound;
pub mod permission;
pub mod policy;
pub mod protocol_log;
pub mod publisher;
pub mod rate;
pub mod rate_limits;
pub mod remote_counts;
pub mod reply_routes;
mod request_info;
mod router;
pub mod sharing;
mod sharing_rules;
pub mod snapshot;
pub mod trace;
pub mod traffic;
pub mod worklist;

pub use wire::reserved;

pub use model::{account, connection, delivery, mesh, subs, subscription};
pub use router::{Router, RouterOptions};
