//! Which log each position belongs to.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_spec::Gap;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// [`Position::log`] of its messages.
    pub name: Arc<str>,
    /// Changes when the log is recreated. Empty if the system has no such value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// Nothing before this offset remains to be delivered.
    pub next: u128,
    pub last: Option<Mark>,
}

/// A message by which a log is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub offset: u128,
    pub time: i64,
    /// Without it, the mark comes from a sink's position, and `time` is the latest up to `offset`.
    pub fingerprint: Option<u64>,
}

/// The part of the lease's record that identifies logs.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    /// By the name that a person uses: a stream, `TOPIC/PARTITION`, or a Redis key and group.
    logs: BTreeMap<String, Log>,
    /// Logs that will not be read again. Their positions can be dropped.
    retired: Vec<Arc<str>>,
    /// The Kafka topic or Redis key that holds the position of a stream.
    sink: String,
    /// The last message that it confirmed, and the Unix time of that.
    confirmed: Option<(String, u128, i64)>,
    gaps: Vec<Gap>,
}
