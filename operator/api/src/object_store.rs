//! Files of any size, kept in parts.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kv_bucket::BucketLimits;
use crate::reference::same_target;
use crate::status::Moving;
use crate::stream::{Compression, Placement, Storage};
use crate::{
    AccountRef, AdoptionPolicy, Connection, DeletionPolicy, Duration, ManagementPolicy, Policies,
    Quantity, SyncStatus,
};

/// Desired state of the object store.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "ObjectStore",
    namespaced,
    cel,
    doc = "A JetStream object store.",
    status = "ObjectStoreStatus",
    derive = "PartialEq",
    shortname = "wobj",
    category = "weir",
    validation = Rule::new("has(oldSelf.spec.bucket) ? (has(self.spec.bucket) ? self.spec.bucket : self.metadata.name) == oldSelf.spec.bucket : !has(self.spec.bucket) || self.spec.bucket == self.metadata.name || self.metadata.name.contains('.')").message(
        "bucket is immutable: object stores cannot be renamed; create a new ObjectStore with the new name"
    ).field_path(".spec"),
    printcolumn(name = "Bucket", type_ = "string", json_path = ".status.bucket"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicaCount"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.bytes"),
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
#[x_kube(validation = Rule::new("has(self.accountRef) != has(self.connection)").message(
    "set exactly one of accountRef (an Account) and connection (external NATS servers)"
))]
#[x_kube(validation = Rule::new(
    format!("has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || {})", same_target(".accountRef"))
).message(
    "accountRef is immutable: an object store cannot move between accounts; create a new ObjectStore"
))]
#[x_kube(validation = Rule::new("has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)").message(
    "domain is immutable: an object store cannot move between domains; create a new ObjectStore"
))]
#[x_kube(validation = Rule::new("!has(self.maxBytes) || !has(self.limits) || !has(self.limits.maxBytes)").message(
    "maxBytes and limits.maxBytes are the same limit; set only one"
))]
#[serde(rename_all = "camelCase")]
pub struct ObjectStoreSpec {
    /// The Account that owns the object store. Immutable. Set exactly one of `accountRef` and `connection`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_ref: Option<AccountRef>,
    /// External NATS servers that no Cluster manages, instead of `accountRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<Connection>,
    /// JetStream domain. Immutable. Default: the servers' own domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>]+$"))]
    pub domain: Option<String>,
    /// Name of the object store on the server. Immutable. Default: `metadata.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 250), regex(pattern = r"^[a-zA-Z0-9_-]+$"))]
    pub bucket: Option<String>,
    /// Description of the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub description: Option<String>,
    /// Age at which objects expire. Default: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Duration>,
    /// Former name of `limits.maxBytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Quantity>,
    /// Limits, written as in a Stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<BucketLimits>,
    /// Storage type: `file` or `memory`. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.lowerAscii() == oldSelf.lowerAscii()").message(
        "storage is immutable; create a new ObjectStore with another name and copy the objects"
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
    /// What to do if an unmanaged object store of this name exists. `IfIdentical` adopts it if its configuration
    /// matches the spec. `Always` adopts and updates it. `Never` reports a conflict.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}

/// Observed state of the object store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ObjectStoreStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// Name of the bucket on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// Size in bytes per replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Number of replicas that the object store is configured with on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_count: Option<u64>,
    /// Server that is the object store's leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Set while the replicas are moving to other servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
}

impl ObjectStoreSpec {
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

impl ObjectStore {
    /// The store's name on the server.
    pub fn bucket_name(&self) -> String {
        self.spec.bucket.clone().unwrap_or_else(|| self.name_any())
    }

    /// The name of the stream that holds the store.
    pub fn stream_name(&self) -> String {
        format!("OBJ_{}", self.bucket_name())
    }
}
