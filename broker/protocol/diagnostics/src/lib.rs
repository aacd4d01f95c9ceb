//! The facts that a broker reports for diagnosis, at `/diagz` and `$SYS.REQ.SERVER.PING.DIAGZ`.
//!
//! A report has no diagnoses, no payloads and no secrets. Every list is bounded. Times are in seconds, and counters run from
//! the broker's start. Any field may be missing in the report of another release.

pub mod access;
pub mod health;
pub mod set_aside;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A consumer whose messages have waited this long without any ack is reported.
pub const STALL_SECONDS_MIN: f64 = 30.0;
/// A consumer whose oldest unacknowledged message was delivered this often is reported.
pub const POISON_DELIVERIES_MIN: u64 = 10;
/// Older events are not reported.
pub const EVENT_SECONDS_MAX: f64 = 600.0;
/// The `resource` of the quota that limits the storage of an account's MQTT sessions.
pub const MQTT_BACKLOG: &str = "mqtt_backlog_bytes";

/// Whether a stream is at one of its limits, or too close for a usual message. A limit of zero or less is none.
pub fn is_stream_full((messages, max_msgs): (u64, i64), (bytes, max_bytes): (u64, i64)) -> bool {
    let exceeds = |used: u64, limit: i64| limit > 0 && used > limit.unsigned_abs();
    let mean_bytes = bytes.checked_div(messages).unwrap_or(0);
    exceeds(messages.saturating_add(1), max_msgs)
        || exceeds(bytes.saturating_add(mean_bytes), max_bytes)
}

/// An account that asks gets the fields before `problems`, and its own entries of the lists from `quotas` on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub server: String,
    pub uptime: f64,
    /// False if it is about one account.
    pub covers_server: bool,
    pub has_jetstream: bool,
    /// The servers that it knows, itself included. Each of them answers.
    pub servers: usize,
    /// Why it is unhealthy as a whole.
    pub problems: Vec<String>,
    /// Absent without clustered JetStream.
    pub cluster: Option<Cluster>,
    /// Whether its store may serve, which only the broker can decide.
    pub store: Option<health::StoreVerdict>,
    pub disk: Option<Disk>,
    /// Present while it may not change its archive.
    pub archive_suspension: Option<ArchiveSuspension>,
    /// The streams whose replicas here differ from another, as `ACCOUNT/STREAM`, or `_meta_` for the meta group.
    pub differing: Vec<String>,
    pub set_aside: Vec<set_aside::Item>,
    /// Of `file_store`, `memory_store`, `memory` and `open_files`.
    pub capacities: Vec<Usage>,
    pub links_down: Vec<Link>,
    /// The fullest ones.
    pub quotas: Vec<Usage>,
    pub expiries: Vec<Expiry>,
    pub events: Vec<Event>,
    /// Of the accounts with the most traffic or waiting.
    pub loads: Vec<Load>,
    pub slow_subscribers: Vec<Subscriber>,
    pub shared_inboxes: Vec<SharedInboxes>,
    /// The unhealthy replicas on this server, and the streams that have none on a server that is online.
    pub replicas: Vec<Replica>,
    /// The streams that it leads and that are full, or have a replica or an origin that is not current.
    pub streams: Vec<Stream>,
    /// The streams that it leads and that have lost archived objects.
    pub archive_losses: Vec<ArchiveLoss>,
    /// The consumers that it leads and that show any sign of trouble.
    pub consumers: Vec<Consumer>,
    /// Entries that the limits on the lists have left out.
    pub omitted: usize,
    /// The names of the accounts above, where they differ from the keys.
    pub account_names: BTreeMap<String, String>,
    /// The page `/metrics`, if it was asked for.
    pub metrics: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    pub has_meta_leader: bool,
    pub members: Vec<Member>,
    pub under_replicated: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub name: String,
    pub is_online: bool,
    /// The time since it announced a shutdown, unless it has run since.
    pub shutdown_age: Option<f64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// `hung`, `full`, `failing` or `slow`.
    pub fault: Option<String>,
    pub problem: String,
    pub free_bytes: Option<u64>,
    pub size_bytes: Option<u64>,
    pub oldest_operation: f64,
    pub syncs: u64,
    pub sync_time: f64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub account: String,
    pub resource: String,
    pub used: u64,
    pub limit: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveSuspension {
    pub reason: String,
    /// The broker has no verdict on the archive's owner, as after its start.
    pub is_undecided: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveLoss {
    pub account: String,
    pub stream: String,
    pub objects: u64,
    pub first_seq: u64,
    pub last_seq: u64,
    /// The value that gives the messages up.
    pub approval: String,
}

/// A leafnode remote or a gateway.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    pub is_gateway: bool,
    pub name: String,
    pub error: String,
}

/// A certificate or a JWT that expires.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Expiry {
    pub account: String,
    pub what: String,
    pub is_certificate: bool,
    pub left: f64,
    pub lifetime: Option<f64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A limit acted.
    Refusal,
    Login,
    Permission,
    #[default]
    #[serde(other)]
    Unknown,
}

/// All occurrences of one reason in one account.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    pub kind: EventKind,
    pub account: String,
    pub reason: String,
    pub count: u64,
    /// Since the last one.
    pub age: f64,
    /// The cause, or the latest example.
    pub detail: String,
    pub remedy: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    pub account: String,
    /// Received from its clients.
    pub messages: u64,
    pub bytes: u64,
    /// The time that its connections have waited for full queues, and for rate limits.
    pub paused: f64,
    pub throttled: f64,
}

/// A connected user whose subscriptions are restricted, but who may read the replies to other users.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct SharedInboxes {
    pub account: String,
    pub user: String,
}

/// A client that is far behind, or was disconnected for that.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Subscriber {
    pub account: String,
    pub client: String,
    pub pending_bytes: u64,
    pub closed_age: Option<f64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Replica {
    pub account: String,
    pub stream: String,
    pub has_leader: bool,
    pub is_catching_up: bool,
    /// All replicas of the stream are on servers that are offline.
    pub is_elsewhere: bool,
    pub problem: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stream {
    pub account: String,
    /// As in the JetStream API, with only the name and the limits of its configuration.
    pub info: Value,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Consumer {
    pub account: String,
    /// As in the JetStream API, with only the limits of its configuration.
    pub info: Value,
    pub stalled: f64,
    pub abandoned: u64,
    pub abandoned_age: Option<f64>,
    /// The stream sequence of its oldest message in flight, and how often that was delivered.
    pub oldest_seq: u64,
    pub oldest_deliveries: u64,
}
