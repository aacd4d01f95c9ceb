//! Values by key, with history.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::same_target;
use crate::status::Moving;
use crate::stream::{Compression, External, Placement, Republish, SourceStatus, Storage};
use crate::{
    AccountRef, AdoptionPolicy, Connection, DeletionPolicy, Duration, ManagementPolicy, Policies,
    Quantity, SyncStatus,
};

/// Desired state of the bucket.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "KVBucket",
    plural = "kvbuckets",
    namespaced,
    cel,
    doc = "A JetStream key-value bucket.",
    status = "KVBucketStatus",
    derive = "PartialEq",
    shortname = "wkv",
    category = "weir",
    validation = Rule::new("has(oldSelf.spec.bucket) ? (has(self.spec.bucket) ? self.spec.bucket : self.metadata.name) == oldSelf.spec.bucket : !has(self.spec.bucket) || self.spec.bucket == self.metadata.name || self.metadata.name.contains('.')").message(
        "bucket is immutable: buckets cannot be renamed; create a new KVBucket with the new name"
    ).field_path(".spec"),
    printcolumn(name = "Bucket", type_ = "string", json_path = ".status.bucket"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicaCount"),
    printcolumn(name = "Values", type_ = "integer", json_path = ".status.values"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = Rule::new("!has(oldSelf.limitMarkerTTL) || has(self.limitMarkerTTL)").message(
    "limitMarkerTTL can be changed but not removed; create a new KVBucket with another name"
))]
#[x_kube(validation = Rule::new("has(self.accountRef) != has(self.connection)").message(
    "set exactly one of accountRef (an Account) and connection (external NATS servers)"
))]
#[x_kube(validation = Rule::new(
    format!("has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || {})", same_target(".accountRef"))
).message(
    "accountRef is immutable: a bucket cannot move between accounts; create a new KVBucket"
))]
#[x_kube(validation = Rule::new("has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)").message(
    "domain is immutable: a bucket cannot move between domains; create a new KVBucket"
))]
#[x_kube(validation = Rule::new("has(oldSelf.mirror) ? !has(self.mirror) || self.mirror == oldSelf.mirror : !has(self.mirror)").message(
    "mirror cannot be added or changed, only removed, which promotes the mirror to a regular bucket; create a \
     new KVBucket"
))]
#[x_kube(validation = Rule::new("!has(self.mirror) || !has(self.sources)").message(
    "mirror and sources are mutually exclusive; remove one of them"
))]
#[x_kube(validation = Rule::new("!has(self.maxBytes) || !has(self.limits) || !has(self.limits.maxBytes)").message(
    "maxBytes and limits.maxBytes are the same limit; set only one"
))]
#[serde(rename_all = "camelCase")]
pub struct KVBucketSpec {
    /// The Account that owns the bucket. Immutable. Set exactly one of `accountRef` and `connection`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_ref: Option<AccountRef>,
    /// External NATS servers that no Cluster manages, instead of `accountRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<Connection>,
    /// JetStream domain. Immutable. Default: the servers' own domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>]+$"))]
    pub domain: Option<String>,
    /// Name of the bucket on the server. Immutable. Default: `metadata.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 250), regex(pattern = r"^[a-zA-Z0-9_-]+$"))]
    pub bucket: Option<String>,
    /// Description of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub description: Option<String>,
    /// Number of revisions kept per key.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 64))]
    pub history: u8,
    /// Maximum size of a value. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_value_size: Option<Quantity>,
    /// Former name of `limits.maxBytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Quantity>,
    /// Limits, written as in a Stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<BucketLimits>,
    /// Age at which values expire. Default: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Duration>,
    /// How long a marker is kept after a value expires, at least `1s`. Also enables per-key TTLs. Cannot be removed
    /// once set.
    #[serde(
        rename = "limitMarkerTTL",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub limit_marker_ttl: Option<Duration>,
    /// Let a write without a TTL inherit that of the value it replaces, and let a touch extend it. Requires a `history`
    /// of 1 and, except in a mirror, `limitMarkerTTL`. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases: Option<bool>,
    /// Storage type: `file` or `memory`. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.lowerAscii() == oldSelf.lowerAscii()").message(
        "storage is immutable; create a new KVBucket with another name and copy the values"
    ))]
    pub storage: Storage,
    /// Number of replicas. Use an odd number; 3 tolerates the loss of one server. Lowering it needs approval. Default: 3,
    /// or the number of eligible brokers if that is lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 5))]
    pub replicas: Option<u8>,
    /// Placement constraints for the replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Storage compression: `none` or `s2`.
    #[serde(default)]
    pub compression: Compression,
    /// Bucket to mirror. Can be removed, but not added or changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<BucketSource>,
    /// Buckets whose values are sourced into this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub sources: Vec<BucketSource>,
    /// Republishes new values to another subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub republish: Option<Republish>,
    /// Let each replica answer gets without asking the leader, even while it is cut off. Answers may then miss
    /// acknowledged writes. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_reads: Option<bool>,
    /// Custom metadata stored on the server. Keys starting with `_nats` or `weir.dev/` are reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 256))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))").message(
        "keys starting with _nats or weir.dev/ are reserved; choose another key"
    ))]
    pub metadata: BTreeMap<String, String>,
    /// Which changes the operator makes on the server. `Full` creates, updates and corrects drift. `CreateOnly`
    /// creates, then only reports drift. `Observe` changes nothing and reports drift.
    #[serde(default)]
    pub management_policy: ManagementPolicy,
    /// What happens on the server when this resource is deleted. `Retain` keeps the object. `Delete` deletes it with
    /// all its data, once no other resource refers to it. `DeleteIfEmpty` also waits for approval if it has messages.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// What to do if an unmanaged bucket of this name exists. `IfIdentical` adopts it if its configuration matches the
    /// spec. `Always` adopts and updates it. `Never` reports a conflict.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}

/// A source bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.domain) || !has(self.external)").message(
    "domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove \
     one of them"
))]
#[serde(rename_all = "camelCase")]
pub struct BucketSource {
    /// Name of the origin bucket on its server.
    #[schemars(length(min = 1, max = 250), regex(pattern = r"^[a-zA-Z0-9_-]+$"))]
    pub bucket: String,
    /// JetStream domain of the origin bucket, which is reached over a leafnode connection. Default: this bucket's domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-_A-Za-z0-9]+$"))]
    pub domain: Option<String>,
    /// How to reach a bucket in another account or JetStream domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,
}

/// Observed state of the bucket.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct KVBucketStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// Name of the bucket on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// Number of values, including history and delete markers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub values: Option<u64>,
    /// Size in bytes per replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Number of replicas that the bucket is configured with on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_count: Option<u64>,
    /// Server that is the bucket's leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Set while the replicas are moving to other servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
    /// Replication status of `mirror`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<SourceStatus>,
    /// Replication status of `sources`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SourceStatus>,
}

/// Limits of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BucketLimits {
    /// Maximum size per replica. Writes beyond it are rejected. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Quantity>,
}

impl KVBucketSpec {
    /// `maxBytes` or `limits.maxBytes`.
    pub fn size_limit(&self) -> Option<Quantity> {
        self.max_bytes
            .or(self.limits.and_then(|limits| limits.max_bytes))
    }

    pub fn policies(&self) -> Policies {
        Policies {
            management: self.management_policy,
            deletion: self.deletion_policy,
            adoption: self.adoption_policy,
        }
    }
}

impl KVBucket {
    /// The bucket's name on the server.
    pub fn bucket_name(&self) -> String {
        self.spec.bucket.clone().unwrap_or_else(|| self.name_any())
    }

    /// The name of the stream that holds the bucket.
    pub fn stream_name(&self) -> String {
        format!("KV_{}", self.bucket_name())
    }
}

fn one() -> u8 {
    1
}
