//! Messages kept by subject.

mod source;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::same_target;
use crate::status::{Moving, ReplicaStatus};
use crate::{
    AccountRef, AdoptionPolicy, Connection, DeletionPolicy, Duration, ManagementPolicy, Policies,
    Quantity, SyncStatus,
};

pub use source::{External, SourceConsumer, SourceGap, SourceStatus, StreamSource};

/// Desired state of the stream.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "Stream",
    namespaced,
    cel,
    doc = "A JetStream stream: stores and replicates the messages published to its subjects.",
    status = "StreamStatus",
    derive = "PartialEq",
    shortname = "wstr",
    category = "weir",
    validation = Rule::new("has(oldSelf.spec.name) ? (has(self.spec.name) ? self.spec.name : self.metadata.name) == oldSelf.spec.name : !has(self.spec.name) || self.spec.name == self.metadata.name || self.metadata.name.contains('.')").message(
        "name is immutable: streams cannot be renamed; create a new Stream with the new name"
    ).field_path(".spec"),
    printcolumn(name = "Stream", type_ = "string", json_path = ".status.stream"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicaCount"),
    printcolumn(name = "Messages", type_ = "integer", json_path = ".status.messages"),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.leader",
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
    )
)]
#[x_kube(validation = Rule::new(
    "!has(self.discard) || !self.discard.perSubject || (has(self.limits) && has(self.limits.maxMessagesPerSubject))"
).message(
    "discard.perSubject requires limits.maxMessagesPerSubject; set that limit or remove perSubject"
))]
#[x_kube(validation = Rule::new("!self.denyPurge || !has(self.allow) || !self.allow.rollup").message(
    "allow.rollup and denyPurge are mutually exclusive, because a rollup purges messages; remove one of them"
))]
#[x_kube(validation = Rule::new("!has(self.subjectDeleteMarkerTTL) || (has(self.allow) && self.allow.messageTTL && self.allow.rollup)").message(
    "subjectDeleteMarkerTTL requires allow.messageTTL and allow.rollup; set both to true or remove it"
))]
#[x_kube(validation = Rule::new("!has(oldSelf.allow) || !oldSelf.allow.messageTTL || (has(self.allow) && self.allow.messageTTL)").message(
    "allow.messageTTL cannot be disabled once enabled; create a new Stream with another name"
))]
#[x_kube(validation = Rule::new("(has(self.firstSequence) ? self.firstSequence : 1) == (has(oldSelf.firstSequence) ? oldSelf.firstSequence : 1)").message(
    "firstSequence is immutable; create a new Stream with another name"
))]
#[x_kube(validation = Rule::new("has(self.accountRef) != has(self.connection)").message(
    "set exactly one of accountRef (an Account) and connection (external NATS servers)"
))]
#[x_kube(validation = Rule::new(
    format!("has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || {})", same_target(".accountRef"))
).message(
    "accountRef is immutable: a stream cannot move between accounts; create a new Stream"
))]
#[x_kube(validation = Rule::new("has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)").message(
    "domain is immutable: a stream cannot move between domains; create a new Stream"
))]
#[x_kube(validation = Rule::new("has(oldSelf.mirror) ? !has(self.mirror) || self.mirror == oldSelf.mirror : !has(self.mirror)").message(
    "mirror cannot be added or changed, only removed, which promotes the mirror to a regular stream; create a \
     new Stream"
))]
#[x_kube(validation = Rule::new("!has(self.mirror) || (!has(self.subjects) && !has(self.sources))").message(
    "mirror cannot be combined with subjects or sources; remove them or remove mirror"
))]
#[x_kube(validation = Rule::new(
    "(has(self.allow) && self.allow.counters) == (has(oldSelf.allow) && oldSelf.allow.counters)"
).message(
    "allow.counters is immutable; create a new Stream with another name"
))]
#[x_kube(validation = Rule::new("!has(oldSelf.allow) || !oldSelf.allow.schedules || (has(self.allow) && self.allow.schedules)").message(
    "allow.schedules cannot be disabled once enabled; create a new Stream with another name"
))]
#[x_kube(validation = Rule::new("!has(self.allow) || !self.allow.schedules || self.allow.rollup").message(
    "allow.schedules requires allow.rollup; set it or remove schedules"
))]
#[x_kube(validation = Rule::new(
    "self.persistMode.lowerAscii() != 'async' || ((!has(self.replicas) || self.replicas == 1) && self.storage.lowerAscii() == 'file' && (!has(self.allow) || !self.allow.atomicPublish))"
).message(
    "persistMode: async requires replicas: 1, storage: file and no allow.atomicPublish; change these or \
     remove persistMode"
))]
#[serde(rename_all = "camelCase")]
pub struct StreamSpec {
    /// The Account that owns the stream. Immutable. Set exactly one of `accountRef` and `connection`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_ref: Option<AccountRef>,
    /// External NATS servers that no Cluster manages, instead of `accountRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<Connection>,
    /// JetStream domain. Immutable. Default: the servers' own domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>]+$"))]
    pub domain: Option<String>,
    /// Name of the stream on the server. Immutable. Default: `metadata.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: Option<String>,
    /// Description of the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub description: Option<String>,
    /// Subjects that the stream stores. Wildcards are allowed. Default: the stream's name, or none with `mirror` or
    /// `sources`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1024),
        inner(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub subjects: Vec<String>,
    /// Retention policy. `limits` keeps messages until a limit removes them, `interest` until all interested consumers
    /// have acknowledged them, `workqueue` until one consumer has. Cannot be changed to or from `workqueue`.
    #[serde(default)]
    #[x_kube(validation = Rule::new("(self.lowerAscii() == 'workqueue') == (oldSelf.lowerAscii() == 'workqueue')").message(
        "retention cannot be changed to or from workqueue; create a new Stream with another name and move the \
         messages"
    ))]
    pub retention: Retention,
    /// Storage type: `file` or `memory`. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.lowerAscii() == oldSelf.lowerAscii()").message(
        "storage is immutable; create a new Stream with another name and move the messages"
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
    /// Stream limits. Omitted limits are unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<StreamLimits>,
    /// What happens when a limit is reached. Default: the oldest messages are discarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discard: Option<Discard>,
    /// How long message IDs are tracked for deduplication. Default: `2m`, or `maxAge` if that is shorter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicate_window: Option<Duration>,
    /// Storage compression: `none` or `s2`.
    #[serde(default)]
    pub compression: Compression,
    /// `default` acknowledges messages once they are persisted. `async` acknowledges them on receipt, so a crash may
    /// lose the latest. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.lowerAscii() == oldSelf.lowerAscii()").message(
        "persistMode is immutable; create a new Stream with another name and move the messages"
    ))]
    pub persist_mode: PersistMode,
    /// Send publish acknowledgements (the inverse of the JetStream API's `no_ack`).
    #[serde(default = "yes")]
    pub acknowledge_publishes: bool,
    /// Sequence number of the first message of a new stream. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub first_sequence: Option<u64>,
    /// Seal the stream: messages can no longer be added or removed. Cannot be undone.
    #[serde(default)]
    #[x_kube(validation = Rule::new("!oldSelf || self").message(
        "sealed cannot be disabled once enabled; create a new Stream with another name"
    ))]
    pub sealed: bool,
    /// Prevent clients from deleting individual messages. Cannot be undone.
    #[serde(default)]
    #[x_kube(validation = Rule::new("!oldSelf || self").message(
        "denyDelete cannot be disabled once enabled; create a new Stream with another name"
    ))]
    pub deny_delete: bool,
    /// Prevent clients from purging the stream. Cannot be undone.
    #[serde(default)]
    #[x_kube(validation = Rule::new("!oldSelf || self").message(
        "denyPurge cannot be disabled once enabled; create a new Stream with another name"
    ))]
    pub deny_purge: bool,
    /// Optional stream features.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow: Option<Allow>,
    /// How long a delete marker is kept after the last message of a subject expires, at least `1s`. Requires
    /// `allow.messageTTL` and `allow.rollup`.
    #[serde(
        rename = "subjectDeleteMarkerTTL",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub subject_delete_marker_ttl: Option<Duration>,
    /// Transforms subjects before messages are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject_transform: Option<SubjectTransform>,
    /// Stream to mirror. Can be removed, but not added or changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<StreamSource>,
    /// Streams whose messages are sourced into this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub sources: Vec<StreamSource>,
    /// Republishes stored messages to another subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub republish: Option<Republish>,
    /// Let each replica answer direct gets without asking the leader, even while it is cut off. Answers may then miss
    /// acknowledged writes. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_reads: Option<bool>,
    /// Defaults and upper limits for the stream's consumers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_limits: Option<ConsumerLimits>,
    /// Rate limits on publishes. The excess is refused with status 429.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<crate::StreamRateLimits>,
    /// Names on the server of the streams whose consumers may use this stream as `deadLetter.stream`, or `*` for all
    /// streams of the account. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(min = 1, max = 255), regex(pattern = r"^(\*|[^\s.*>/\\,]+)$"))
    )]
    pub accept_dead_letters_from: Vec<String>,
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
    /// What to do if an unmanaged stream of this name exists. `IfIdentical` adopts it if its configuration matches the
    /// spec. `Always` adopts and updates it. `Never` reports a conflict.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}

/// How long messages are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum Retention {
    /// Until a limit removes them.
    #[default]
    #[serde(alias = "Limits")]
    Limits,
    /// Until every consumer that wants them has acknowledged them.
    #[serde(alias = "Interest")]
    Interest,
    /// Until one consumer has acknowledged them.
    #[serde(alias = "Workqueue")]
    Workqueue,
}

/// Where messages are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum Storage {
    #[default]
    #[serde(alias = "File")]
    File,
    /// Lost when the servers that keep them stop.
    #[serde(alias = "Memory")]
    Memory,
}

/// How messages are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum Compression {
    /// As they came.
    #[default]
    #[serde(alias = "None")]
    None,
    /// Compressed.
    #[serde(alias = "S2")]
    S2,
}

/// When messages count as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum PersistMode {
    /// When the servers are sure to have them.
    #[default]
    #[serde(alias = "Default")]
    Default,
    /// When they are received: a crash may lose the latest.
    #[serde(alias = "Async")]
    Async,
}

/// What happens when a limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum DiscardPolicy {
    /// The oldest messages are removed.
    #[default]
    #[serde(alias = "Old")]
    Old,
    /// New messages are refused.
    #[serde(alias = "New")]
    New,
}

/// Which servers may keep copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// Name of the NATS cluster to place replicas in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub cluster: Option<String>,
    /// Server tags that every server with a replica must have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 255)))]
    pub tags: Vec<String>,
}

/// How much is kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamLimits {
    /// Maximum number of consumers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_consumers: Option<u32>,
    /// Maximum number of messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_messages: Option<u64>,
    /// Maximum size of the stream per replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Quantity>,
    /// Maximum age of a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age: Option<Duration>,
    /// Maximum size of a message, including headers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_message_size: Option<Quantity>,
    /// Maximum number of messages per subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_messages_per_subject: Option<u64>,
}

/// What happens when a limit is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!self.perSubject || self.policy.lowerAscii() == 'new'").message(
    "discard.perSubject requires discard.policy: new; set it or remove perSubject"
))]
#[serde(rename_all = "camelCase")]
pub struct Discard {
    /// `old` removes the oldest messages. `new` rejects new messages.
    #[serde(default)]
    pub policy: DiscardPolicy,
    /// Also reject new messages when `limits.maxMessagesPerSubject` is reached. Requires `policy: new`.
    #[serde(default)]
    pub per_subject: bool,
}

/// What clients may do with the stream beyond publishing and consuming.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Allow {
    /// Allow Direct Get requests, which any replica can serve.
    #[serde(default)]
    pub direct: bool,
    /// Allow rollup messages (`Nats-Rollup` header), which replace all earlier messages.
    #[serde(default)]
    pub rollup: bool,
    /// Allow per-message TTLs (`Nats-TTL` header). Cannot be disabled once enabled.
    #[serde(rename = "messageTTL", default)]
    pub message_ttl: bool,
    /// Allow mirrors to serve Direct Get requests for the origin stream.
    #[serde(default)]
    pub mirror_direct: bool,
    /// Make this a counter stream: each message increments a per-subject counter. Immutable.
    #[serde(default)]
    pub counters: bool,
    /// Allow atomic batch publishing: a batch is stored completely or not at all.
    #[serde(default)]
    pub atomic_publish: bool,
    /// Allow fast batch publishing.
    #[serde(default)]
    pub batch_publish: bool,
    /// Allow scheduled messages. Requires `rollup`. Cannot be disabled once enabled.
    #[serde(default)]
    pub schedules: bool,
}

/// A subject transform.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SubjectTransform {
    /// Subjects to transform. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub source: Option<String>,
    /// Destination subject, such as `archive.{{wildcard(1)}}`.
    #[schemars(length(min = 1, max = 1024))]
    pub destination: String,
}

/// Publishing of kept messages under another subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Republish {
    /// Subjects to republish. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub source: Option<String>,
    /// Destination subject.
    #[schemars(length(min = 1, max = 1024))]
    pub destination: String,
    /// Republish only headers, without payloads.
    #[serde(default)]
    pub headers_only: bool,
}

/// Defaults and ceilings for the stream's consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConsumerLimits {
    /// A consumer is deleted after it has been inactive for this long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inactive_threshold: Option<Duration>,
    /// Maximum number of unacknowledged messages per consumer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_ack_pending: Option<u32>,
}

/// Observed state of the stream.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct StreamStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// Name of the stream on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// Number of messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    /// Size in bytes per replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Sequence of the oldest message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_sequence: Option<u64>,
    /// Sequence of the newest message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_sequence: Option<u64>,
    /// Number of consumers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumers: Option<u64>,
    /// Number of replicas that the stream is configured with on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_count: Option<u64>,
    /// Server that is the stream's leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The stream's follower replicas.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ReplicaStatus>,
    /// Set while the replicas are moving to other servers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
    /// Replication status of `mirror`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<SourceStatus>,
    /// Replication status of `sources`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<SourceStatus>,
    /// When the stream was created on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<Time>,
}

impl StreamSpec {
    pub fn policies(&self) -> Policies {
        Policies {
            management: self.management_policy,
            deletion: self.deletion_policy,
            adoption: self.adoption_policy,
        }
    }
}

impl Stream {
    /// The stream's name on the server.
    pub fn stream_name(&self) -> String {
        self.spec.name.clone().unwrap_or_else(|| self.name_any())
    }
}

fn yes() -> bool {
    true
}
