//! Imports and exports of streams and services between accounts.

pub(crate) mod links;
mod pending_snapshot;
pub(crate) mod remote_latency;

pub use self::pending_snapshot::PendingResponseSnapshot;
pub use crate::{
    client_info::ClientInfo,
    sharing_rules::{Access, Export, Import, Latency, ResponseKind, Sampling, ShareKind, Sharing},
};
