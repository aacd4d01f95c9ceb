//! Per-key order, fairness, priorities and delivery rates of a consumer.

mod metadata;
pub(crate) mod rules;
#[cfg(test)]
mod tests;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the next message is chosen: by priority class, then by tenant, then the oldest whose key is free.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.onMaxDeliver) || has(self.orderBy)").message(
    "scheduling.onMaxDeliver requires scheduling.orderBy; set it or remove onMaxDeliver"
))]
#[x_kube(validation = Rule::new("!has(self.maxInFlightPerTenant) || has(self.fairBy)").message(
    "scheduling.maxInFlightPerTenant requires scheduling.fairBy; set it or remove maxInFlightPerTenant"
))]
#[x_kube(validation = Rule::new("!has(self.deliveryRatePerTenant) || has(self.fairBy)").message(
    "scheduling.deliveryRatePerTenant requires scheduling.fairBy; set it or use deliveryRate"
))]
#[x_kube(validation = Rule::new("!has(self.deliveryBurst) || has(self.deliveryRate)").message(
    "scheduling.deliveryBurst requires scheduling.deliveryRate; set it or remove deliveryBurst"
))]
#[x_kube(validation = Rule::new("!has(self.deliveryBurstPerTenant) || has(self.deliveryRatePerTenant)").message(
    "scheduling.deliveryBurstPerTenant requires scheduling.deliveryRatePerTenant; set it or remove deliveryBurstPerTenant"
))]
#[x_kube(validation = Rule::new("!has(self.priorityMode) || has(self.priorities)").message(
    "scheduling.priorityMode requires scheduling.priorities; set them or remove priorityMode"
))]
#[x_kube(validation = Rule::new(
    "!has(self.priorities) || self.priorities.all(p, has(p.weight) != (has(self.priorityMode) && self.priorityMode.lowerAscii() == 'strict'))"
).message(
    "give each of scheduling.priorities a weight, or none of them with priorityMode: strict"
))]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// The key. At most one message of a key is unacknowledged, in stream order. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_by: Option<OrderBy>,
    /// What a key does when a message reaches `ack.maxDeliver`: `block` until `weir release`, or `continue` with its
    /// next message. Default: `block`; with `deadLetter`, `continue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_max_deliver: Option<OnMaxDeliver>,
    /// Position of the subject token that names the tenant, from 1. The tenant with the fewest messages in flight is
    /// served first. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    pub fair_by: Option<u8>,
    /// Maximum number of messages in flight for one tenant. Default: only `ack.maxPending` applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub max_in_flight_per_tenant: Option<u32>,
    /// Priority classes of messages, highest first if strict. All other subjects form a last class of weight 1. The
    /// filters and their order are immutable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(validation = Rule::new(rules::priorities_are_disjoint()).message(
        "the filters of scheduling.priorities overlap; each subject may match only one of them"
    ))]
    pub priorities: Vec<PriorityClass>,
    /// `weighted` shares deliveries among the classes by weight. `strict` serves a class only when no higher one has
    /// a deliverable message. Default: `weighted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_mode: Option<PriorityMode>,
    /// Up to this many messages that wait for a retry count neither towards `ack.maxPending` nor as in flight for their
    /// tenant. Further ones do. Default: none counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub max_delayed: Option<u32>,
    /// Sustained rate of deliveries, such as `100/1m`, for all workers together. Redeliveries count. After a pause, one period can hold this count plus the burst.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new(rules::IS_RATE).message(rules::RATE_FORMAT))]
    pub delivery_rate: Option<String>,
    /// How many messages may be delivered at once after a pause, with `deliveryRate`. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub delivery_burst: Option<u32>,
    /// The same limit for each tenant of `fairBy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new(rules::IS_RATE).message(rules::RATE_FORMAT))]
    pub delivery_rate_per_tenant: Option<String>,
    /// How many messages may be delivered at once after a pause, with `deliveryRatePerTenant`. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub delivery_burst_per_tenant: Option<u32>,
}

/// The part of a subject that is the key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("(has(self.subject) && self.subject) != has(self.tokens)").message(
    "scheduling.orderBy requires exactly one of subject: true and tokens"
))]
pub struct OrderBy {
    /// The whole subject is the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<bool>,
    /// Positions of the subject tokens that form the key, from 1. Their order does not matter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16), inner(range(min = 1, max = 16)))]
    #[x_kube(validation = Rule::new("self.all(t, self.exists_one(u, u == t))").message(
        "scheduling.orderBy.tokens repeats a position; list each once"
    ))]
    pub tokens: Vec<u8>,
}

/// What a key does after a message's last delivery has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum OnMaxDeliver {
    #[serde(alias = "Block")]
    Block,
    #[serde(alias = "Continue")]
    Continue,
}

/// The messages on some subjects, and their share of deliveries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
pub struct PriorityClass {
    /// Subject filter of at most 16 tokens, without `,` and `=`. It must not overlap that of another class.
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(validation = Rule::new(
        "self.matches('^([^[:space:].,=>]+[.]){0,15}([^[:space:].,=>]+|>)$')"
    ).message(
        "a priority's filter must be a subject filter of at most 16 tokens, without spaces, commas and equals signs"
    ))]
    pub filter: String,
    /// The class's share of deliveries. Required unless `priorityMode` is `strict`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub weight: Option<u16>,
}

/// How deliveries are shared among priority classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum PriorityMode {
    #[serde(alias = "Weighted")]
    Weighted,
    #[serde(alias = "Strict")]
    Strict,
}

/// The state of a consumer's keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SchedulingStatus {
    /// Number of keys that have an unacknowledged message and are not blocked.
    pub active_keys: u64,
    /// Number of keys that wait for `weir release`.
    pub blocked_keys: u64,
    /// Number of messages that wait for a retry, outside `ack.maxPending`.
    pub delayed: u64,
    /// The keys that have been blocked longest, at most 10.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub oldest_blocked: Vec<BlockedKey>,
    /// Why delivery is held back: the memory budget or a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A key whose message has reached `ack.maxDeliver`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BlockedKey {
    /// The key, as `weir release` takes it.
    pub key: String,
    /// Stream sequence of the message.
    pub sequence: u64,
    /// When the key was blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
}
