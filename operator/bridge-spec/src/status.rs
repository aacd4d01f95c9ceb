//! What `weir-bridge` serves at `/status`.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Connecting for the first time.
    #[default]
    Starting,
    /// Both sides are connected, and messages move.
    Running,
    /// A side is unreachable or refuses the bridge. It tries again.
    Retrying,
    /// A message cannot be delivered and there is no dead-letter stream. It tries again.
    Blocked,
    /// Another instance holds the lease.
    Standby,
    Paused,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Report {
    pub phase: Phase,
    /// The last message that the sink confirmed, such as `ORDERS:42` or `orders/0:17, orders/1:23`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// Messages at the source that the sink has not confirmed. Absent if the source does not tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Messages that the sink confirmed since the process started.
    pub delivered: u64,
    pub dead_letters: u64,
    /// Messages of an at-most-once source that did not fit the buffer.
    pub dropped: u64,
    /// Kept after the bridge recovers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<LastError>,
    /// The latest [`MAX_GAPS`] gaps, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
}

pub const MAX_GAPS: usize = 16;

/// A range of the source whose messages may be missing at the sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gap {
    /// `SourceTrimmed`, `SourceReplaced`, `SourceRewound`, `SinkReplaced` or `SinkRewound`.
    pub reason: String,
    /// Such as `orders/0: 1000 to 2499`.
    pub range: String,
    /// When it was found, in RFC 3339.
    pub time: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastError {
    /// `SourceUnavailable`, `SinkUnavailable`, `DeadLetterUnavailable`, `StateUnavailable` or `MessageRefused`.
    pub reason: String,
    /// One line of at most 1,024 bytes.
    pub message: String,
    /// RFC 3339.
    pub time: String,
}
