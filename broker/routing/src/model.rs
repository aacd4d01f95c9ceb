//! The state of routing: accounts, subscriptions, connections and links.

pub mod account;
pub mod connection;
pub(crate) mod counts;
pub mod delivery;
pub(crate) mod link;
pub mod mesh;
pub(crate) mod pending;
pub(crate) mod registry;
pub mod subs;
pub mod subscription;
pub mod trace;
