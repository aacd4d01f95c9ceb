//! A consumer's configuration and its JSON form.

mod copying;
pub mod dead_letter;
mod metadata;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::{Retention, StreamConfig};
use crate::json::is_default;
use crate::timestamp::Timestamp;

pub use copying::CopyingStream;

/// How long an unused ephemeral consumer lives: 5 s.
pub const DEFAULT_INACTIVE_THRESHOLD_NS: i64 = 5_000_000_000;

/// Which message a new consumer starts with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliverPolicy {
    #[default]
    #[serde(alias = "undefined")]
    All,
    /// The newest message that matches.
    Last,
    /// Messages stored after the consumer was created.
    New,
    ByStartSequence,
    ByStartTime,
    /// The newest message of each subject, then everything stored later.
    LastPerSubject,
}

/// What an acknowledgement means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AckPolicy {
    /// Messages need no ack, and count as acknowledged once they are delivered.
    #[default]
    None,
    /// An acknowledgement covers every earlier message too.
    All,
    /// Each message is acknowledged on its own.
    Explicit,
    /// Flow control replies serve as acks.
    FlowControl,
}

/// How fast stored messages are replayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplayPolicy {
    #[default]
    Instant,
    /// Messages are replayed at the intervals at which they were stored.
    Original,
}

/// How a consumer chooses among waiting pull requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PriorityPolicy {
    #[default]
    None,
    Overflow,
    PinnedClient,
    Prioritized,
}

/// A consumer's configuration.
///
/// Serialised with the API's field names. Durations are nanoseconds.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConsumerConfig {
    pub durable_name: String,
    pub name: String,
    pub description: String,
    #[serde_with(skip_apply)]
    pub deliver_policy: DeliverPolicy,
    pub opt_start_seq: u64,
    pub opt_start_time: Option<Timestamp>,
    #[serde_with(skip_apply)]
    pub ack_policy: AckPolicy,
    #[serde(rename = "ack_wait")]
    pub ack_wait_ns: i64,
    /// How often a message is delivered at most; -1 for no limit.
    pub max_deliver: i64,
    /// Ack waits of the first, second, … delivery; the last one repeats.
    #[serde(rename = "backoff")]
    pub backoff_ns: Vec<i64>,
    pub filter_subject: String,
    pub filter_subjects: Vec<String>,
    #[serde_with(skip_apply)]
    pub replay_policy: ReplayPolicy,
    /// Bits per second; 0 for no limit.
    pub rate_limit_bps: u64,
    /// Share of acknowledgements that are reported, as in `50%`.
    pub sample_freq: String,
    /// How many pull requests may wait.
    pub max_waiting: i64,
    /// How many messages may be unacknowledged; -1 for no limit.
    pub max_ack_pending: i64,
    pub flow_control: bool,
    pub headers_only: bool,
    /// Largest batch of one pull request; 0 for no limit.
    pub max_batch: i64,
    /// Longest expiry of one pull request; 0 for no limit.
    #[serde(rename = "max_expires")]
    pub max_expires_ns: i64,
    /// Largest `max_bytes` of one pull request; 0 for no limit.
    pub max_bytes: i64,
    /// Where messages are pushed to; empty for a pull consumer.
    pub deliver_subject: String,
    pub deliver_group: String,
    #[serde(rename = "idle_heartbeat")]
    pub idle_heartbeat_ns: i64,
    /// After this time without use the consumer is deleted; 0 for never (durables only).
    #[serde(rename = "inactive_threshold")]
    pub inactive_threshold_ns: i64,
    /// The number of replicas; 0 inherits the stream's number.
    #[serde_with(skip_apply)]
    pub num_replicas: i64,
    pub mem_storage: bool,
    pub direct: bool,
    pub sourcing: bool,
    pub metadata: BTreeMap<String, String>,
    pub pause_until: Option<Timestamp>,
    pub priority_groups: Vec<String>,
    pub priority_policy: PriorityPolicy,
    #[serde(rename = "priority_timeout")]
    pub priority_timeout_ns: i64,
}

impl ConsumerConfig {
    /// The durable name, else the name; empty if the server has to choose one.
    pub fn consumer_name(&self) -> &str {
        if self.durable_name.is_empty() {
            &self.name
        } else {
            &self.durable_name
        }
    }

    pub fn is_durable(&self) -> bool {
        !self.durable_name.is_empty()
    }

    /// The consumer's number of replicas, which selects the tier of the account's limits.
    pub fn replicas(&self, stream: &StreamConfig) -> u64 {
        let of_stream = stream.num_replicas.max(1);
        let replicas = match self.num_replicas {
            0 if !self.is_durable() && stream.retention == Retention::Limits => 1,
            0 => of_stream,
            replicas => replicas.min(of_stream),
        };
        u64::try_from(replicas).unwrap_or(1)
    }

    /// The configuration as clients and backups see it, with `num_replicas` adjusted to the stream. Updating a stream
    /// does not rewrite its consumers, so the stored value may no longer be valid.
    pub fn with_replicas_of(mut self, stream: &StreamConfig) -> ConsumerConfig {
        let of_stream = stream.num_replicas.max(1);
        let must_match = stream.retention != Retention::Limits;
        if self.num_replicas > of_stream || self.num_replicas > 0 && must_match {
            self.num_replicas = of_stream;
        }
        self
    }

    /// Whether the consumer has a wildcard filter or no filter at all.
    pub fn has_wildcards(&self) -> bool {
        self.filters().next().is_none()
            || self
                .filters()
                .any(|filter| !subject::is_literal(filter.as_bytes()))
    }

    pub fn is_push(&self) -> bool {
        !self.deliver_subject.is_empty()
    }

    /// All filters; empty if the consumer wants the whole stream.
    pub fn filters(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.filter_subject)
            .filter(|filter| !filter.is_empty())
            .chain(&self.filter_subjects)
            .map(String::as_str)
    }

    /// Ack wait of the given delivery (1 is the first) in nanoseconds.
    pub fn ack_wait_of_ns(&self, deliveries: u32) -> i64 {
        let index = (deliveries.max(1) as usize - 1).min(self.backoff_ns.len().saturating_sub(1));
        self.backoff_ns
            .get(index)
            .copied()
            .unwrap_or(self.ack_wait_ns)
    }

    /// Whether delivery is paused at this time.
    pub fn is_paused(&self, now_ns: i64) -> bool {
        self.pause_until.is_some_and(|until| now_ns < until.0)
    }

    /// How long the consumer may be unused before it is deleted; `None` if it never expires.
    pub fn expires_after_ns(&self) -> Option<i64> {
        match self.inactive_threshold_ns {
            0 if self.is_durable() => None,
            0 => Some(DEFAULT_INACTIVE_THRESHOLD_NS),
            threshold => Some(threshold),
        }
    }

    /// The share of acknowledgements to report in percent.
    pub fn sample_percent(&self) -> u32 {
        self.sample_freq.trim_end_matches('%').parse().unwrap_or(0)
    }
}
