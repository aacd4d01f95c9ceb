//! A view of a stream that remembers what has been delivered and acknowledged.

mod retry;
mod scheduling;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::same_target;
use crate::{
    AccountRef, AdoptionPolicy, Connection, DeletionPolicy, Duration, ManagementPolicy, Policies,
    Quantity, StreamRef, SyncStatus,
};
pub use retry::Retry;
pub(crate) use scheduling::rules;
pub use scheduling::{
    BlockedKey, OnMaxDeliver, OrderBy, PriorityClass, PriorityMode, Scheduling, SchedulingStatus,
};

/// Desired state of the consumer.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "Consumer",
    namespaced,
    cel,
    doc = "A durable JetStream consumer: it delivers a stream's messages and tracks their acknowledgements.",
    status = "ConsumerStatus",
    derive = "PartialEq",
    shortname = "wcon",
    category = "weir",
    validation = Rule::new("has(oldSelf.spec.name) ? (has(self.spec.name) ? self.spec.name : self.metadata.name) == oldSelf.spec.name : !has(self.spec.name) || self.spec.name == self.metadata.name || self.metadata.name.contains('.')").message(
        "name is immutable: consumers cannot be renamed; create a new Consumer with the new name"
    ).field_path(".spec"),
    printcolumn(name = "Stream", type_ = "string", json_path = ".status.stream"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Pending", type_ = "integer", json_path = ".status.pending"),
    printcolumn(name = "Unacked", type_ = "integer", json_path = ".status.ackPending"),
    printcolumn(
        name = "Blocked",
        type_ = "integer",
        json_path = ".status.scheduling.blockedKeys",
        priority = 1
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
#[x_kube(validation = Rule::new("has(self.streamRef) != has(self.streamName)").message(
    "set exactly one of streamRef (a Stream resource) and streamName (a stream on the server)"
))]
#[x_kube(validation = Rule::new(
    "!has(self.streamName) || !has(oldSelf.streamName) || self.streamName == oldSelf.streamName"
).message("streamName is immutable; create a new Consumer"))]
#[x_kube(validation = Rule::new("self.type == 'Push' ? has(self.push) && !has(self.pull) : !has(self.push)").message(
    "type: Push requires push.subject and does not allow pull; type: Pull does not allow push"
))]
#[x_kube(validation = Rule::new("self.ack.policy.lowerAscii() != 'flowcontrol' || self.type == 'Push'").message(
    "ack.policy: flowControl is for push consumers that feed a mirror or source; set type: Push or another \
     ack.policy"
))]
#[x_kube(validation = Rule::new("!has(self.deadLetter) || self.ack.policy.lowerAscii() == 'explicit'").message(
    "deadLetter requires ack.policy: explicit"
))]
#[x_kube(validation = Rule::new("!has(self.retry) || self.ack.policy.lowerAscii() == 'explicit'").message(
    "retry requires ack.policy: explicit"
))]
#[x_kube(validation = Rule::new("!has(self.scheduling) || self.ack.policy.lowerAscii() == 'explicit'").message(
    "scheduling requires ack.policy: explicit"
))]
#[x_kube(validation = Rule::new(
    "!has(self.scheduling) || (self.replayPolicy.lowerAscii() != 'original' && (!has(self.deliver) || self.deliver.policy.lowerAscii() != 'lastpersubject'))"
).message("scheduling does not allow replayPolicy: original or deliver.policy: lastPerSubject"))]
#[x_kube(validation = Rule::new(
    "!has(self.deadLetter) || !has(self.scheduling) || !has(self.scheduling.onMaxDeliver) || self.scheduling.onMaxDeliver.lowerAscii() != 'block'"
).message(
    "scheduling.onMaxDeliver: block contradicts deadLetter, with which a key continues after the copy; remove one of them"
))]
#[x_kube(validation = Rule::new(rules::filters_are_few()).message("scheduling allows at most 64 filterSubjects"))]
#[x_kube(validation = Rule::new(rules::key_tokens_exist()).message(
    "scheduling.orderBy.tokens has a position that no subject of filterSubjects has; positions count from 1"
))]
#[x_kube(validation = Rule::new(rules::tenant_token_exists()).message(
    "scheduling.fairBy is a position that no subject of filterSubjects has; positions count from 1"
))]
#[x_kube(validation = Rule::new(rules::priorities_overlap_filters()).message(
    "a filter of scheduling.priorities overlaps none of filterSubjects, so its class would have no messages"
))]
#[x_kube(validation = Rule::new(rules::unchanged(
    "orderBy",
    "has(NEW.tokens) ? has(OLD.tokens) && size(NEW.tokens) == size(OLD.tokens) && NEW.tokens.all(t, t in OLD.tokens) : !has(OLD.tokens)"
)).message("scheduling.orderBy is immutable; create a new Consumer with another name"))]
#[x_kube(validation = Rule::new(rules::unchanged("fairBy", "NEW == OLD")).message(
    "scheduling.fairBy is immutable; create a new Consumer with another name"
))]
#[x_kube(validation = Rule::new(rules::unchanged("priorities", "NEW.map(p, p.filter) == OLD.map(p, p.filter)")).message(
    "the filters of scheduling.priorities and their order are immutable; create a new Consumer with another name"
))]
#[x_kube(validation = Rule::new("!has(self.priority) || self.type == 'Pull'").message(
    "priority requires type: Pull; set it or remove priority"
))]
#[x_kube(validation = Rule::new(
    "(has(self.deliver) ? self.deliver.policy.lowerAscii() : 'all') == (has(oldSelf.deliver) ? oldSelf.deliver.policy.lowerAscii() : 'all') \
     && (!has(self.deliver) || ((!has(self.deliver.startSequence) || self.deliver.startSequence == oldSelf.deliver.startSequence) \
     && (!has(self.deliver.startTime) || self.deliver.startTime == oldSelf.deliver.startTime)))"
).message(
    "deliver is immutable; create a new Consumer with another name"
))]
#[x_kube(validation = Rule::new(
    "(has(self.pull) && has(self.pull.maxWaiting) ? self.pull.maxWaiting : 512) == (has(oldSelf.pull) && has(oldSelf.pull.maxWaiting) ? oldSelf.pull.maxWaiting : 512)"
).message(
    "pull.maxWaiting is immutable; create a new Consumer with another name"
))]
#[x_kube(validation = Rule::new("has(self.accountRef) ? !has(self.connection) : has(self.connection) || has(self.streamRef)").message(
    "set exactly one of accountRef (an Account) and connection (external NATS servers), or neither with streamRef"
))]
#[x_kube(validation = Rule::new(
    format!("has(self.accountRef) && has(oldSelf.accountRef) ? {} : has(self.accountRef) == has(oldSelf.accountRef) || (has(self.streamRef) && !has(self.connection) && !has(oldSelf.connection))", same_target(".accountRef"))
).message(
    "accountRef is immutable: a consumer cannot move between accounts; create a new Consumer"
))]
#[x_kube(validation = Rule::new("has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)").message(
    "domain is immutable: a consumer cannot move between domains; create a new Consumer"
))]
#[serde(rename_all = "camelCase")]
pub struct ConsumerSpec {
    /// The Account that owns the consumer. Immutable. Default: with `streamRef` and no `connection`, the Stream's
    /// `accountRef` or `connection`, and its `domain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_ref: Option<AccountRef>,
    /// External NATS servers that no Cluster manages, instead of `accountRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<Connection>,
    /// JetStream domain. Immutable. Default: the servers' own domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>]+$"))]
    pub domain: Option<String>,
    /// The Stream resource to consume from. It can change only to a Stream with the same name on the server.
    /// Set exactly one of `streamRef` and `streamName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream_ref: Option<StreamRef>,
    /// Name on the server of the stream to consume from, for streams without a Stream resource. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub stream_name: Option<String>,
    /// Durable name of the consumer on the server. Immutable. Default: `metadata.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: Option<String>,
    /// Description of the consumer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub description: Option<String>,
    /// `Pull`: clients fetch messages. `Push`: the server delivers them to `push.subject`. Immutable.
    #[serde(rename = "type", default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "type is immutable; create a new Consumer with another name"
    ))]
    pub type_: ConsumerType,
    /// Deliver only messages on these subjects. Default: all subjects of the stream.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1024),
        inner(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub filter_subjects: Vec<String>,
    /// Where in the stream delivery starts. Immutable. Default: the oldest message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliver: Option<Deliver>,
    /// Acknowledgement and redelivery settings.
    #[serde(default)]
    pub ack: Ack,
    /// Delay the redelivery after a NAK that names no delay, exponentially and with jitter. Default: redeliver at once.
    /// Not supported by nats-server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// Copy messages that reach `ack.maxDeliver`, or that a client terminates, to another stream. Not supported by
    /// nats-server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
    /// Order by key, fairness between tenants, and priorities of messages. With a server that
    /// ignores it, such as nats-server, the Consumer is not `Ready`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,
    /// `instant` delivers stored messages as fast as possible, `original` at the rate they were published. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.lowerAscii() == oldSelf.lowerAscii()").message(
        "replayPolicy is immutable; create a new Consumer with another name"
    ))]
    pub replay_policy: ReplayPolicy,
    /// Push delivery settings. Required for type `Push`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self.flowControl == oldSelf.flowControl && has(self.heartbeat) == has(oldSelf.heartbeat) && (!has(self.heartbeat) || self.heartbeat == oldSelf.heartbeat || (!self.heartbeat.contains('d') && !oldSelf.heartbeat.contains('d') && duration(self.heartbeat) == duration(oldSelf.heartbeat)))").message(
        "push.flowControl and push.heartbeat are immutable; create a new Consumer with another name"
    ))]
    pub push: Option<Push>,
    /// Pull request limits, for type `Pull`. Omitted limits are unlimited, except `maxWaiting`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull: Option<Pull>,
    /// Deliver only headers, without payloads.
    #[serde(default)]
    pub headers_only: bool,
    /// Percentage of acknowledgements that are sampled for metrics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub sample_frequency: Option<u8>,
    /// The server deletes the consumer after it has been inactive for this long. Default: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inactive_threshold: Option<Duration>,
    /// Number of replicas of the consumer's state. Default: the stream's replica count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 5))]
    pub replicas: Option<u8>,
    /// Keep the consumer's state in memory only. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "memoryStorage is immutable; create a new Consumer with another name"
    ))]
    pub memory_storage: bool,
    /// Priority groups, which control how messages are distributed among pull clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// Pause delivery until this time. Removing it resumes delivery. A longer pause that was requested on the server is
    /// left alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause_until: Option<Time>,
    /// Custom metadata stored on the server. Keys starting with `_nats` or `weir.dev/` are reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 256))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))").message(
        "keys starting with _nats or weir.dev/ are reserved; choose another key"
    ))]
    #[x_kube(validation = Rule::new(
        "self.all(key, key.startsWith('weir.dev/') || !key.matches('(?i)^weir[.]dev/(order.?by|on.?max.?deliver|fair.?by|max.?in.?flight.?per.?tenant|priorities|priority.?mode|max.?delayed|max.?deliveries.*)$'))"
    ).message("a key is a misspelled scheduling setting; set spec.scheduling instead"))]
    pub metadata: BTreeMap<String, String>,
    /// Which changes the operator makes on the server. `Full` creates, updates and corrects drift. `CreateOnly`
    /// creates, then only reports drift. `Observe` changes nothing and reports drift.
    #[serde(default)]
    pub management_policy: ManagementPolicy,
    /// What happens on the server when this resource is deleted. `Retain` keeps the object. `Delete` deletes it with
    /// all its data, once no other resource refers to it. `DeleteIfEmpty` also waits for approval if it has messages outstanding.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// What to do if an unmanaged consumer of this name exists. `IfIdentical` adopts it if its configuration matches
    /// the spec. `Always` adopts and updates it. `Never` reports a conflict.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}

/// Whether clients ask for messages or get them sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ConsumerType {
    #[default]
    Pull,
    Push,
}

/// Which message comes first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.startSequence) == (self.policy.lowerAscii() == 'bystartsequence')").message(
    "startSequence and deliver.policy: byStartSequence must be set together"
))]
#[x_kube(validation = Rule::new("has(self.startTime) == (self.policy.lowerAscii() == 'bystarttime')").message(
    "startTime and deliver.policy: byStartTime must be set together"
))]
#[serde(rename_all = "camelCase")]
pub struct Deliver {
    /// First message to deliver: `all` (the oldest), `last` (the newest that matches), `new` (the first stored after
    /// the consumer is created), `byStartSequence`, `byStartTime`, or `lastPerSubject` (the newest of each subject,
    /// then all later ones).
    #[serde(default)]
    pub policy: DeliverPolicy,
    /// Stream sequence to start at, for policy `byStartSequence`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub start_sequence: Option<u64>,
    /// Time to start at, for policy `byStartTime`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
}

/// Which message comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum DeliverPolicy {
    /// The oldest.
    #[default]
    #[serde(alias = "All")]
    All,
    /// The newest that matches.
    #[serde(alias = "Last")]
    Last,
    /// The first that is kept after the consumer was created.
    #[serde(alias = "New")]
    New,
    #[serde(alias = "ByStartSequence")]
    ByStartSequence,
    #[serde(alias = "ByStartTime")]
    ByStartTime,
    /// The newest of each subject, then everything kept later.
    #[serde(alias = "LastPerSubject")]
    LastPerSubject,
}

/// How messages are acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.backoff) || !has(self.wait)").message(
    "ack.backoff and ack.wait are mutually exclusive: the first backoff step is the ack wait; remove one of them"
))]
#[x_kube(validation = Rule::new("!has(self.backoff) || !has(self.maxDeliver) || self.maxDeliver >= size(self.backoff)").message(
    "ack.maxDeliver must be at least the number of steps in ack.backoff; raise it or remove steps"
))]
#[x_kube(validation = Rule::new("self.policy.lowerAscii() != 'none' || (!has(self.wait) && !has(self.maxDeliver) && !has(self.backoff) && !has(self.maxPending))").message(
    "ack.policy: none does not allow wait, maxPending, maxDeliver or backoff; remove them"
))]
#[x_kube(validation = Rule::new("self.policy.lowerAscii() != 'flowcontrol' || (!has(self.wait) && !has(self.maxDeliver) && !has(self.backoff))").message(
    "ack.policy: flowControl never redelivers and does not allow wait, maxDeliver or backoff; remove them"
))]
#[serde(rename_all = "camelCase")]
pub struct Ack {
    /// `explicit`: each message is acknowledged individually. `all`: an acknowledgement also covers all earlier
    /// messages. `none`: no acknowledgements. `flowControl`: a mirror or source acknowledges through flow control (see
    /// `consumer` in a Stream's `mirror` and `sources`); implies `push.flowControl` and a 1s heartbeat. Immutable.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self.lowerAscii() == oldSelf.lowerAscii()").message(
        "ack.policy is immutable; create a new Consumer with another name"
    ))]
    pub policy: AckPolicy,
    /// How long to wait for an acknowledgement before redelivering. Default: `30s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Duration>,
    /// Maximum number of unacknowledged messages. Default: 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_pending: Option<u32>,
    /// Maximum number of delivery attempts per message. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_deliver: Option<u32>,
    /// Redelivery delays after the first, second, … attempt; the last one repeats. Replaces `wait`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub backoff: Option<Vec<Duration>>,
}

/// Where failed messages go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeadLetter {
    /// Name on the server of a stream in the same account. That stream must list this consumer's stream in
    /// `acceptDeadLettersFrom`.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub stream: String,
    /// Also make a dead letter of a message that reaches the stream's maximum age or its TTL before the consumer has
    /// finished it, delivered or not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
}

/// What became of the consumer's dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DeadLetterStatus {
    /// Number of dead letters waiting to be copied.
    pub pending: u64,
    /// Number of dead letters stored in the dead-letter stream.
    pub copied: u64,
    /// Number of dead letters whose original was removed by a limit, purge or deletion before it was copied.
    pub dropped: u64,
    /// Why the dead-letter stream cannot take dead letters now. The condition `DeadLetterReady` is then false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What an acknowledgement means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum AckPolicy {
    /// Each message is acknowledged on its own.
    #[default]
    #[serde(alias = "Explicit")]
    Explicit,
    /// An acknowledgement covers every earlier message too.
    #[serde(alias = "All")]
    All,
    /// Delivered is done.
    #[serde(alias = "None")]
    None,
    /// The stream that copies through the consumer acknowledges as it keeps pace; see `consumer` of a Stream's `mirror`
    /// and `sources`. Implies `push.flowControl` and a heartbeat of 1s.
    #[serde(alias = "FlowControl")]
    FlowControl,
}

/// How fast kept messages are delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum ReplayPolicy {
    #[default]
    #[serde(alias = "Instant")]
    Instant,
    /// With the pauses with which they were kept.
    #[serde(alias = "Original")]
    Original,
}

/// Where messages are sent to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!self.flowControl || has(self.heartbeat)").message(
    "push.flowControl requires push.heartbeat; set it, such as heartbeat: 5s"
))]
#[serde(rename_all = "camelCase")]
pub struct Push {
    /// Subject that messages are delivered to.
    #[schemars(
        length(min = 1, max = 1024),
        regex(pattern = r"^[^\s.*>]+(\.[^\s.*>]+)*$")
    )]
    pub subject: String,
    /// Queue group whose subscribers share the messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s]+$"))]
    pub group: Option<String>,
    /// Enable flow control, which slows delivery to the subscribers' pace. Requires `heartbeat`. Immutable.
    #[serde(default)]
    pub flow_control: bool,
    /// Idle heartbeat interval. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<Duration>,
    /// Maximum delivery rate in bits per second. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub rate_limit: Option<u64>,
}

/// What clients may ask for. What is left out is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Pull {
    /// Maximum number of waiting pull requests. Immutable. Default: 512.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_waiting: Option<u32>,
    /// Maximum number of messages per pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_batch: Option<u32>,
    /// Maximum expiry of a pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_expires: Option<Duration>,
    /// Maximum bytes per pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Quantity>,
}

/// How messages are shared among clients that ask for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.pinnedTTL) || self.policy.lowerAscii() == 'pinnedclient'").message(
    "priority.pinnedTTL requires policy: pinnedClient; set it or remove pinnedTTL"
))]
#[serde(rename_all = "camelCase")]
pub struct Priority {
    /// `overflow`: a client receives messages only above the backlog threshold in its request. `pinnedClient`: one
    /// client receives all messages until it stops pulling. `prioritized`: requests with the lowest priority number are
    /// served first.
    pub policy: PriorityPolicy,
    /// Priority group names. Each pull request must name one.
    #[schemars(
        length(min = 1, max = 1),
        inner(length(min = 1, max = 16), regex(pattern = r"^[A-Za-z0-9/_=-]+$"))
    )]
    pub groups: Vec<String>,
    /// A pinned client is unpinned after this long without a pull request. Default: `2m`.
    #[serde(rename = "pinnedTTL", default, skip_serializing_if = "Option::is_none")]
    pub pinned_ttl: Option<Duration>,
}

/// Which client gets the next message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum PriorityPolicy {
    /// Clients say from how many waiting messages on they help.
    #[default]
    #[serde(alias = "Overflow")]
    Overflow,
    /// One client gets all, until it stops asking.
    #[serde(alias = "PinnedClient")]
    PinnedClient,
    /// Those that ask with the lowest number first.
    #[serde(alias = "Prioritized")]
    Prioritized,
}

/// Observed state of the consumer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ConsumerStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// Name of the consumer's stream on the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// Number of messages not yet delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<u64>,
    /// Number of messages delivered but not acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_pending: Option<u64>,
    /// Number of redelivered messages not yet acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redelivered: Option<u64>,
    /// Number of waiting pull requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    /// Stream sequence up to which all messages are acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_floor: Option<u64>,
    /// Whether the consumer is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// End of a pause that was requested on the server, not by `spec.pauseUntil`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manually_paused_until: Option<String>,
    /// Dead letters, if `spec.deadLetter` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetterStatus>,
    /// Active and blocked keys, if the server applies `spec.scheduling`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<SchedulingStatus>,
    /// Server that is the consumer's leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
}

impl ConsumerSpec {
    pub fn policies(&self) -> Policies {
        Policies {
            management: self.management_policy,
            deletion: self.deletion_policy,
            adoption: self.adoption_policy,
        }
    }
}

impl Consumer {
    /// The consumer's name on the server.
    pub fn consumer_name(&self) -> String {
        self.spec.name.clone().unwrap_or_else(|| self.name_any())
    }
}
