//! Quotas for the namespaces that share a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Quantity;

/// A quota on the summed limits of a namespace's Accounts. Omitted fields are unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NamespaceQuota {
    /// The namespace. `*` applies separately to each namespace without an entry, except the Cluster's own.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$")
    )]
    pub namespace: String,
    /// File storage in bytes, counting all replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_store: Option<Quantity>,
    /// Memory storage in bytes, counting all replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_store: Option<Quantity>,
    /// Number of streams, including buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streams: Option<u32>,
    /// Number of client connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
    /// Rates on each broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<crate::RateLimits>,
}
