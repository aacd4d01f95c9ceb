//! A tenant: users and streams of one account never see those of another.

mod authorization;
mod exchange;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::same_target;
use crate::user::Permissions;
use crate::{
    AdoptionPolicy, ClusterRef, DeletionPolicy, Duration, ManagementPolicy, Policies, Quantity,
    SecretKeyRef, SyncStatus,
};

pub use authorization::{ANY_ACCOUNT, Authorization};
pub use exchange::{
    Destination, ExchangeType, Export, Import, Importer, Latency, Mapping, ResponseType,
};

/// Desired state of the account.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "Account",
    namespaced,
    cel,
    doc = "A NATS account: a tenant whose subjects, users and streams are isolated from other accounts.",
    status = "AccountStatus",
    derive = "PartialEq",
    shortname = "wacc",
    category = "weir",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Connections",
        type_ = "integer",
        json_path = ".status.usage.connections"
    ),
    printcolumn(
        name = "Streams",
        type_ = "integer",
        json_path = ".status.usage.streams"
    ),
    printcolumn(
        name = "Stored",
        type_ = "string",
        json_path = ".status.usage.fileStore"
    ),
    printcolumn(
        name = "Limit",
        type_ = "string",
        json_path = ".spec.jetstreamLimits.fileStore"
    ),
    printcolumn(
        name = "Key",
        type_ = "string",
        json_path = ".status.publicKey",
        priority = "1"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    validation = Rule::new(
        "!has(self.spec.clusterRef) || has(oldSelf.spec.clusterRef) || !has(oldSelf.status) || !has(oldSelf.status.cluster) \
         || (has(self.spec.clusterRef.__namespace__) \
         ? oldSelf.status.cluster == self.spec.clusterRef.__namespace__ + '/' + self.spec.clusterRef.name \
         : oldSelf.status.cluster.endsWith('/' + self.spec.clusterRef.name))"
    ).message("clusterRef must name the Cluster in status.cluster: an account cannot move between clusters; create a new Account")
)]
#[x_kube(validation = Rule::new(
    format!("!has(oldSelf.clusterRef) || (has(self.clusterRef) && {})", same_target(".clusterRef"))
).message(
    "clusterRef is immutable once set: an account cannot move between clusters; create a new Account"
))]
#[x_kube(validation = Rule::new("!has(self.jetstreamLimits) || !has(self.jetstreamTiers)").message(
    "jetstreamTiers and jetstreamLimits are mutually exclusive; remove one of them"
))]
#[serde(rename_all = "camelCase")]
pub struct AccountSpec {
    /// The Cluster that hosts the account. Immutable once set. Default: the only Cluster in the namespace; an existing
    /// account stays on its Cluster when more are added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_ref: Option<ClusterRef>,
    /// Secret key that holds an existing account seed (`SA…`). It can change only to another copy of the same seed.
    /// Default: the operator generates and stores a seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_secret_ref: Option<SecretKeyRef>,
    /// Sign user JWTs with separate signing keys instead of the account's identity key. Default: the identity key signs
    /// them. If this field is removed later, the latest signing key stays in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing_keys: Option<SigningKeys>,
    /// Revokes all credentials issued before this time, whoever issued them. Users get new ones. A future time takes effect
    /// when it comes. Removing the field restores nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoke_issued_before: Option<Time>,
    /// Account name shown by the servers. Default: `metadata.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub display_name: Option<String>,
    /// Description of the account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub description: Option<String>,
    /// Connection, subscription and payload limits. Omitted limits are unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<AccountLimits>,
    /// Rate limits that the account's connections to one broker share. A connection that exceeds one is slowed down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<crate::RateLimits>,
    /// JetStream limits of the account. JetStream is disabled unless this or `jetstreamTiers` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jetstream_limits: Option<JetStreamLimits>,
    /// JetStream limits by stream replica count, keyed `R1` to `R5`. Mutually exclusive with `jetstreamLimits`. Streams
    /// whose replica count has no tier are rejected.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 5))]
    #[x_kube(validation = Rule::new("self.all(tier, tier in ['R1', 'R2', 'R3', 'R4', 'R5'])").message(
        "tier names must be R1 to R5, by replica count"
    ))]
    pub jetstream_tiers: BTreeMap<String, JetStreamLimits>,
    /// Permissions of users that define none of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_permissions: Option<Permissions>,
    /// Auth callout: delegates client authentication to a service that subscribes to `$SYS.REQ.USER.AUTH` in this
    /// account. Default: any credentials signed by the account are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<Authorization>,
    /// Streams and services that other accounts may import.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub exports: Vec<Export>,
    /// Streams and services imported from other accounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub imports: Vec<Import>,
    /// Subject mappings, which rewrite the subjects of published messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["subject"]))]
    pub mappings: Vec<Mapping>,
    /// Other namespaces whose resources may reference this account, and whose Accounts may import exports that have no
    /// `importers`. `*` matches all namespaces. Removing a namespace revokes the credentials of its Users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 63)))]
    pub allowed_namespaces: Vec<String>,
    /// Which changes the operator makes on the server. `Full` creates, updates and corrects drift. `CreateOnly`
    /// creates, then only reports drift. `Observe` changes nothing and reports drift.
    #[serde(default)]
    pub management_policy: ManagementPolicy,
    /// What happens on the server when this resource is deleted. `Retain` keeps the object. `Delete` deletes it with
    /// all its data, once no other resource refers to it. `DeleteIfEmpty` also waits for approval if it has messages.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

/// Keys that sign users, made and kept by the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SigningKeys {
    /// Periodic signing key rotation. Each rotation reissues the users' credentials. Default: no rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<KeyRotation>,
}

/// How keys take turns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyRotation {
    /// Rotation interval. At least `1m`.
    pub every: Duration,
    /// How long credentials signed by the previous key stay valid. Clients must reload their Secret within this time.
    /// At most `every`. Default: `1d`.
    #[serde(default = "one_day")]
    pub overlap: Duration,
}

/// Limits on connections and messages. What is left out is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccountLimits {
    /// Maximum number of client connections. Those of the operator and of backups do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    #[serde(alias = "maxConnections")]
    pub connections: Option<u32>,
    /// Maximum number of subscriptions per connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    #[serde(alias = "maxSubscriptions")]
    pub subscriptions: Option<u32>,
    /// Maximum message payload size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_payload: Option<Quantity>,
    /// Memory that the account's JetStream state may take on each broker: subject indexes, message ids, consumers and
    /// memory streams. Zero is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_state: Option<Quantity>,
}

/// JetStream limits, shared by all streams and consumers that they apply to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.fileStore) || has(self.memoryStore)").message(
    "set fileStore or memoryStore, such as fileStore: 1Gi; to disable JetStream for the account, omit the \
     whole block"
))]
#[serde(rename_all = "camelCase")]
pub struct JetStreamLimits {
    /// Maximum file storage in bytes, counting all replicas. In a tier, each stream counts once. Default: no file
    /// storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_store: Option<Quantity>,
    /// Maximum memory storage in bytes, counted like `fileStore`. Memory streams also use the volume. Default: no
    /// memory storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_store: Option<Quantity>,
    /// Maximum number of streams, including buckets. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub streams: Option<u32>,
    /// Maximum number of consumers. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub consumers: Option<u32>,
    /// Upper limit for a consumer's `ack.maxPending`. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_ack_pending: Option<u32>,
    /// Upper limit for a file stream's `limits.maxBytes`. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_max_stream_bytes: Option<Quantity>,
    /// Upper limit for a memory stream's `limits.maxBytes`. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_max_stream_bytes: Option<Quantity>,
    /// Require every stream to set `limits.maxBytes`.
    #[serde(default)]
    pub max_bytes_required: bool,
}

/// Observed state of the account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AccountStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// The account's public key, which identifies it on the servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// The Cluster that serves the account, as `namespace/name`. The account stays there.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 317))]
    pub cluster: Option<String>,
    /// Public key of the current signing key. Unset if the identity key signs user JWTs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_key: Option<String>,
    /// Hash of the account's desired JWT claims.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claims_hash: Option<String>,
    /// Approximate usage across all servers. Values are rounded up and updated in steps to limit status writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<AccountUsage>,
    /// The account's streams and durable consumers that have no resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unmanaged: Option<crate::UnmanagedList>,
}

/// About how much an account uses on all servers: rounded up, and followed in steps, so that what comes and goes is not
/// written each time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct AccountUsage {
    /// Number of client connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// Number of subscriptions across all connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriptions: Option<u64>,
    /// Number of streams, including buckets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams: Option<u64>,
    /// Number of consumers, including those created by clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumers: Option<u64>,
    /// File storage used in bytes, counting all replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_store: Option<Quantity>,
    /// Memory storage used in bytes, counting all replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_store: Option<Quantity>,
}

fn one_day() -> Duration {
    Duration::from_secs(86400)
}

impl Account {
    /// The public key in its status.
    pub fn public_key(&self) -> Option<&str> {
        self.status.as_ref()?.public_key.as_deref()
    }

    /// Whether resources of a namespace may refer to it.
    pub fn allows(&self, namespace: &str) -> bool {
        let own = self.metadata.namespace.as_deref();
        let mut allowed = self.spec.allowed_namespaces.iter();
        own.unwrap_or(crate::DEFAULT_NAMESPACE) == namespace
            || allowed.any(|name| name == "*" || name == namespace)
    }
}

impl AccountSpec {
    pub fn policies(&self) -> Policies {
        Policies {
            management: self.management_policy,
            deletion: self.deletion_policy,
            // Nobody else can sign for the account's key, so there is nothing to adopt.
            adoption: AdoptionPolicy::Always,
        }
    }
}
