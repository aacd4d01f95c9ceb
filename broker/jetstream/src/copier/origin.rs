//! What an origin's stream info says about whether it can be copied.
//!
//! It is asked for only where the answer to a consumer request does not say enough: nats-server before 2.15 names no
//! stream identity, before 2.14 it cannot keep messages for a copy, and a copy has to tell a restored origin from a
//! recreated one.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::config::Retention;
use crate::config::source::short_hash;
use crate::error::ApiError;
use crate::timestamp::Timestamp;

/// The API level that introduced sourcing consumers (nats-server 2.14).
pub(super) const SOURCING_LEVEL: u32 = 4;

/// What is known about the server of the origin.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// It does not know sourcing consumers.
    pub is_legacy: bool,
    /// Each attempt begins with its stream info.
    pub needs_info: bool,
    /// This attempt is past that step.
    pub has_info: bool,
    /// It said that the stream has another identity now.
    pub is_replaced: bool,
}

/// Whether a mirror's origin has the history that the mirror copied. That is in doubt when either was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    Same,
    Unknown,
    /// The origin is read from the time of the mirror's last message, and must have nothing newer up to its sequence.
    Comparing {
        seq: u64,
        time_ns: i64,
    },
}

impl History {
    pub(super) fn start_ns(self) -> Option<i64> {
        match self {
            History::Comparing { time_ns, .. } => Some(time_ns),
            History::Same | History::Unknown => None,
        }
    }

    pub(super) fn is_contradicted_by(self, their_seq: u64, their_time_ns: i64) -> bool {
        matches!(self, History::Comparing { seq, time_ns } if their_seq <= seq && their_time_ns > time_ns)
    }
}

/// The messages that were copied from the origin's predecessor, and that a restore may have brought back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Earlier {
    last_seq: u64,
    /// Only restored messages are older than their stream.
    created_ns: i64,
}

impl Earlier {
    pub(super) fn has(self, seq: u64, time_ns: i64) -> bool {
        seq <= self.last_seq && time_ns < self.created_ns
    }
}

#[derive(Deserialize)]
struct Answer {
    error: Option<ApiError>,
    #[serde(flatten)]
    info: Option<Info>,
}

#[derive(Deserialize)]
pub(super) struct Info {
    config: Config,
    created: Timestamp,
    state: State,
}

#[derive(Deserialize)]
struct Config {
    retention: Retention,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct State {
    first_seq: u64,
    first_ts: Timestamp,
    last_seq: u64,
}

impl Info {
    pub(super) fn read(payload: &[u8]) -> Result<Info, ApiError> {
        let answer: Answer =
            serde_json::from_slice(payload).map_err(ApiError::source_consumer_setup_failed)?;
        let invalid = || ApiError::source_consumer_setup_failed("invalid stream info response");
        answer
            .info
            .ok_or_else(|| answer.error.unwrap_or_else(invalid))
    }

    /// The identity that nats-server gives the stream once it is upgraded.
    pub(super) fn identity(&self) -> String {
        short_hash(self.created.to_string().as_bytes())
    }

    pub(super) fn supports_sourcing(&self) -> bool {
        let level = self.config.metadata.get("_nats.level");
        level.is_some_and(|level| level.parse().is_ok_and(|n: u32| n >= SOURCING_LEVEL))
    }

    pub(super) fn removes_what_is_read(&self) -> bool {
        self.config.retention != Retention::Limits
    }

    pub(super) fn earlier(&self, last_seq: u64) -> Earlier {
        let created_ns = self.created.0;
        Earlier {
            last_seq,
            created_ns,
        }
    }

    pub(super) fn last_seq(&self) -> u64 {
        self.state.last_seq
    }

    /// Whether a stream with a new identity continues the one that was copied up to `seq`, whose last known message is
    /// from `time_ns`. It does if it reuses no sequence, or if it holds messages from before: it was restored or migrated.
    pub(super) fn continues(&self, seq: u64, time_ns: i64) -> bool {
        let first = self.state.first_ts;
        let is_inherited = first.0 > 0 && (first < self.created || first.0 <= time_ns);
        self.state.last_seq >= seq && (self.state.first_seq > seq || is_inherited)
    }
}
