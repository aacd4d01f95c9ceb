//! The API's info about a consumer.

use serde::{Deserialize, Serialize};

use crate::timestamp::Timestamp;

use super::config::ConsumerConfig;
use super::state::{SequencePair, State};

/// A position and when it last moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceInfo {
    pub consumer_seq: u64,
    pub stream_seq: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_active: Option<Timestamp>,
}

/// A consumer as `CONSUMER.INFO` shows it. `Cluster` is the engine's cluster information.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerInfo<Cluster = serde_json::Value> {
    pub stream_name: String,
    pub name: String,
    pub created: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<ConsumerConfig>,
    pub delivered: SequenceInfo,
    pub ack_floor: SequenceInfo,
    pub num_ack_pending: u64,
    pub num_redelivered: u64,
    pub num_waiting: u64,
    pub num_pending: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Cluster>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub push_bound: bool,
    #[serde(default, skip_serializing_if = "is_false")]
    pub paused: bool,
    /// The remaining duration of the pause, in nanoseconds.
    #[serde(rename = "pause_remaining", default, skip_serializing_if = "is_zero")]
    pub pause_remaining_ns: i64,
    /// When this info was collected.
    pub ts: Timestamp,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub priority_groups: Vec<PriorityGroupState>,
    /// A Weir extension, present only for a consumer with a dead-letter stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetterInfo>,
    /// A Weir extension, present only for a consumer that orders by key or has tenants or priorities. Only the leader
    /// reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<SchedulingInfo>,
    /// A Weir extension, present only for a consumer with a delivery rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delivery_rate: Option<DeliveryRateInfo>,
}

/// The [delivery rates](super::rate::DeliveryRates) that are in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeliveryRateInfo {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_deliveries: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_deliveries_per_tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst_per_tenant: Option<u64>,
    /// How long a rate has held messages back under this leader.
    #[serde(rename = "throttled")]
    pub throttled_ns: i64,
    /// The number of tenants whose messages are held back by the per-tenant rate.
    pub throttled_tenants: u64,
}

/// The [scheduling settings](super::Scheduling) that are in effect, and the state of the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SchedulingInfo {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_max_deliver: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fair_by: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_in_flight_per_tenant: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_delayed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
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
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

impl DeadLetterInfo {
    /// `None` if the consumer has no dead-letter stream. `error` is that of the last attempt to copy.
    pub fn of(config: &ConsumerConfig, state: &State, error: Option<String>) -> Option<Self> {
        let pending = state.dead_letters_waiting() as u64;
        Some(DeadLetterInfo {
            stream: config.dead_letter_stream()?.to_owned(),
            pending,
            copied: state.dead_letters().map_or(0, |dead| dead.copied),
            dropped: state.dead_letters().map_or(0, |dead| dead.dropped),
            error: error.filter(|_| pending > 0),
        })
    }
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

/// The state that only the leader's delivery has; all zero on other servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LiveInfo {
    pub num_waiting: u64,
    pub num_pending: u64,
    pub push_bound: bool,
    pub last_delivered_ns: Option<i64>,
    pub last_acked_ns: Option<i64>,
    /// The pinned client of the priority group, and since when, nanoseconds since 1970.
    pub pinned: Option<(String, i64)>,
    /// Why the last attempt to copy dead letters failed.
    pub dead_letter_error: Option<String>,
}

impl<Cluster> ConsumerInfo<Cluster> {
    pub fn new(
        names: (&str, &str),
        created: Timestamp,
        config: &ConsumerConfig,
        state: &State,
        live: LiveInfo,
        now_ns: i64,
    ) -> ConsumerInfo<Cluster> {
        let paused = config.is_paused(now_ns);
        let until_ns = config.pause_until.map_or(now_ns, |until| until.0);
        ConsumerInfo {
            stream_name: names.0.to_owned(),
            name: names.1.to_owned(),
            created,
            config: Some(config.clone()),
            delivered: sequence_info(state.delivered(), live.last_delivered_ns),
            ack_floor: sequence_info(state.ack_floor(), live.last_acked_ns),
            num_ack_pending: state.pending().len() as u64,
            // With `max_deliver` 1, exhausted messages were never redelivered, so they are not counted.
            num_redelivered: if config.max_deliver == 1 {
                0
            } else {
                state.redelivered() as u64
            },
            num_waiting: live.num_waiting,
            num_pending: live.num_pending,
            cluster: None,
            push_bound: live.push_bound,
            paused,
            pause_remaining_ns: if paused { until_ns - now_ns } else { 0 },
            ts: Timestamp(now_ns),
            priority_groups: priority_groups(config, live.pinned),
            dead_letter: DeadLetterInfo::of(config, state, live.dead_letter_error),
            scheduling: None,
            delivery_rate: None,
        }
    }
}

/// Only the first group has an effect.
fn priority_groups(
    config: &ConsumerConfig,
    pinned: Option<(String, i64)>,
) -> Vec<PriorityGroupState> {
    let (pinned_client_id, pinned_ts) = pinned
        .map(|(id, since_ns)| (id, Timestamp(since_ns)))
        .unwrap_or_default();
    let group = config
        .priority_groups
        .first()
        .map(|group| PriorityGroupState {
            group: group.clone(),
            pinned_client_id,
            pinned_ts,
        });
    group.into_iter().collect()
}

fn sequence_info(at: SequencePair, last_ns: Option<i64>) -> SequenceInfo {
    SequenceInfo {
        consumer_seq: at.consumer_seq,
        stream_seq: at.stream_seq,
        last_active: last_ns.map(Timestamp),
    }
}

fn is_false(value: &bool) -> bool {
    !value
}

fn is_zero(value: &i64) -> bool {
    *value == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_consumer_has_the_usual_json() {
        let config = ConsumerConfig {
            durable_name: "C".to_owned(),
            ..ConsumerConfig::default()
        };
        let info: ConsumerInfo = ConsumerInfo::new(
            ("S", "C"),
            Timestamp(0),
            &config,
            &State::starting_at(5),
            LiveInfo {
                num_pending: 3,
                ..LiveInfo::default()
            },
            1_500_000_000,
        );
        let expected = concat!(
            r#"{"stream_name":"S","name":"C","created":"1970-01-01T00:00:00Z","#,
            r#""config":{"durable_name":"C","deliver_policy":"all","ack_policy":"none","#,
            r#""replay_policy":"instant","num_replicas":0},"#,
            r#""delivered":{"consumer_seq":0,"stream_seq":4},"#,
            r#""ack_floor":{"consumer_seq":0,"stream_seq":4},"#,
            r#""num_ack_pending":0,"num_redelivered":0,"num_waiting":0,"num_pending":3,"#,
            r#""ts":"1970-01-01T00:00:01.5Z"}"#,
        );
        assert_eq!(serde_json::to_string(&info).unwrap(), expected);
    }

    #[test]
    fn a_paused_consumer_tells_how_long() {
        let config = ConsumerConfig {
            pause_until: Some(Timestamp(5)),
            ..ConsumerConfig::default()
        };
        let at = |now_ns| -> ConsumerInfo {
            let state = State::starting_at(1);
            let live = LiveInfo::default();
            ConsumerInfo::new(("S", "C"), Timestamp(0), &config, &state, live, now_ns)
        };
        assert_eq!((at(3).paused, at(3).pause_remaining_ns), (true, 2));
        assert_eq!((at(5).paused, at(5).pause_remaining_ns), (false, 0));
    }
}
