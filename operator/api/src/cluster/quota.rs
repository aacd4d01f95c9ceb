//! Quotas for the namespaces that share a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Quantity;

/// Caps the sum of the limits of a namespace's Accounts. An omitted field caps nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NamespaceQuota {
    /// The namespace. `*` applies separately to each namespace without an entry, except the Cluster's own.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$")
    )]
    pub namespace: String,
    /// Bytes of file storage, all replicas counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_store: Option<Quantity>,
    /// Bytes of memory storage, all replicas counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_store: Option<Quantity>,
    /// Number of streams, buckets included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streams: Option<u32>,
    /// Number of client connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
}
