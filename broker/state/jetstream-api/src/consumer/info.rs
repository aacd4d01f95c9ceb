//! The API's info about a consumer.

use serde::{Deserialize, Serialize};

use super::config::ConsumerConfig;
use crate::json::is_default;
use crate::timestamp::Timestamp;

/// A position and when it last moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceInfo {
    pub consumer_seq: u64,
    pub stream_seq: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_active: Option<Timestamp>,
}

/// A consumer as `CONSUMER.INFO` shows it. `Cluster` is the engine's cluster information.
#[serde_with::apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsumerInfo<Cluster = crate::cluster::ClusterInfo> {
    pub stream_name: String,
    pub name: String,
    pub created: Timestamp,
    pub config: Option<ConsumerConfig>,
    pub delivered: SequenceInfo,
    pub ack_floor: SequenceInfo,
    pub num_ack_pending: u64,
    pub num_redelivered: u64,
    pub num_waiting: u64,
    pub num_pending: u64,
    pub cluster: Option<Cluster>,
    #[serde(skip_serializing_if = "is_default")]
    pub push_bound: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub paused: bool,
    /// The remaining duration of the pause, in nanoseconds.
    #[serde(rename = "pause_remaining", skip_serializing_if = "is_default")]
    pub pause_remaining_ns: i64,
    /// When this info was collected.
    pub ts: Timestamp,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub priority_groups: Vec<PriorityGroupState>,
    /// A Weir extension, present only for a consumer with a dead-letter stream.
    pub dead_letter: Option<DeadLetterInfo>,
    /// A Weir extension, present only for a consumer that orders by key or has tenants or priorities. Only the leader
    /// reports it.
    pub scheduling: Option<SchedulingInfo>,
    /// A Weir extension, present only for a consumer with a delivery rate.
    pub delivery_rate: Option<DeliveryRateInfo>,
}

/// The [delivery rates](super::rate::DeliveryRates) that are in effect.
#[serde_with::apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeliveryRateInfo {
    pub max_deliveries: Option<String>,
    pub burst: Option<u64>,
    pub max_deliveries_per_tenant: Option<String>,
    pub burst_per_tenant: Option<u64>,
    /// How long a rate has held messages back under this leader.
    #[serde(rename = "throttled")]
    pub throttled_ns: i64,
    /// The number of tenants whose messages are held back by the per-tenant rate.
    pub throttled_tenants: u64,
}

/// The [scheduling settings](super::scheduling::Scheduling) that are in effect, and the state of the keys.
#[serde_with::apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SchedulingInfo {
    pub order_by: Option<String>,
    pub on_max_deliver: Option<String>,
    pub fair_by: Option<u64>,
    pub max_in_flight_per_tenant: Option<u64>,
    pub max_delayed: Option<u64>,
    pub priority_mode: Option<String>,
    /// The priority classes. The last class has an empty filter, and covers all remaining subjects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub priorities: Vec<PriorityInfo>,
    /// Keys that have an unacknowledged message and are not blocked.
    pub active_keys: u64,
    pub blocked_keys: u64,
    /// Keys or tenants with messages that wait behind the cursor.
    pub lanes: u64,
    /// Messages that wait for a retry without being in flight.
    pub delayed: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub oldest_blocked: Vec<BlockedKey>,
    /// Why new messages are held back.
    pub error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PriorityInfo {
    pub filter: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// How long this class has had a message ready while other classes were served.
    #[serde(rename = "passed_over")]
    pub passed_over_ns: i64,
}

/// A key, and the message that blocks it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockedKey {
    pub key: String,
    pub subject: String,
    pub stream_seq: u64,
    pub deliveries: u64,
    pub since: Timestamp,
    #[serde(rename = "age")]
    pub age_ns: i64,
}

/// The counts of a consumer's dead letters, by outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeadLetterInfo {
    pub stream: String,
    /// Dead letters that are waiting to be copied.
    pub pending: u64,
    pub copied: u64,
    /// Dead letters that were removed from the consumer's stream before they were copied.
    pub dropped: u64,
    /// Why the dead-letter stream currently refuses dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A priority group and the client pinned in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PriorityGroupState {
    pub group: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pinned_client_id: String,
    /// When the client was pinned.
    #[serde(default)]
    pub pinned_ts: Timestamp,
}
