//! Imports and exports of streams and services between accounts.
//!
//! This module activates imports ([`links`]), measures latency on a responder's server ([`remote_latency`]) and lists
//! pending responses ([`pending_snapshot`]). The other parts are in lower layers:
//!
//! - [`crate::sharing_rules`]: the definitions, and whether an import is authorized.
//! - [`crate::interest`]: enters subscriptions to imported streams in the exporting account.
//! - [`crate::deliver`]: forwards messages, requests and responses between accounts.
//! - [`crate::request_info`]: the requester's details that a service receives.
//!
//! Everything is decided when a subscription is made or a definition changes: accounts that share
//! nothing pay nothing per message.

mod links;
mod pending_snapshot;
mod remote_latency;

pub use self::pending_snapshot::PendingResponseSnapshot;
pub use crate::{
    client_info::ClientInfo,
    sharing_rules::{Access, Export, Import, Latency, ResponseKind, Sampling, ShareKind, Sharing},
};
