//! What an origin's stream info says about whether it can be copied.
//!
//! It is asked for only where the answer to a consumer request does not say enough: nats-server before 2.15 names no
//! stream identity, before 2.14 it cannot keep messages for a copy, a copy has to tell a restored origin from a
//! recreated one, and a gap from other missing sequences.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::gaps::Span;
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
    Unknown {
        /// When the origin was created, if it replaced the one that the mirror copied.
        replaced_ns: Option<i64>,
    },
    /// The origin is read from the earlier of two times, and must have nothing newer up to the sequence of each.
    Comparing([Bound; 2]),
}

/// In the history that a mirror copied, no message up to `seq` is newer than `time_ns`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bound {
    seq: u64,
    time_ns: i64,
}

impl History {
    /// What to compare for a mirror at `position`. `held` is the sequence of its last message, and `stored_ns` the time of
    /// the last one that it ever stored.
    pub(super) fn to_compare(self, position: u64, held: Option<u64>, stored_ns: i64) -> History {
        let History::Unknown { replaced_ns } = self else {
            return self;
        };
        // A restored mirror knows nothing of the messages that it had lost before its backup.
        let held = held.map(|seq| Bound {
            seq,
            time_ns: stored_ns,
        });
        let passed = replaced_ns.filter(|_| position > 0).map(|ns| Bound {
            seq: position,
            time_ns: stored_ns.max(ns),
        });
        match (held, passed) {
            (Some(held), Some(passed)) => History::Comparing([held, passed]),
            (Some(one), None) | (None, Some(one)) => History::Comparing([one; 2]),
            (None, None) => History::Same,
        }
    }

    pub(super) fn start_ns(self) -> Option<i64> {
        match self {
            History::Comparing([one, other]) => Some(one.time_ns.min(other.time_ns)),
            History::Same | History::Unknown { .. } => None,
        }
    }

    pub(super) fn is_contradicted_by(self, their_seq: u64, their_time_ns: i64) -> bool {
        let is_broken = |bound: &Bound| their_seq <= bound.seq && their_time_ns > bound.time_ns;
        matches!(self, History::Comparing(bounds) if bounds.iter().any(is_broken))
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
    #[serde(default)]
    first_seq: u64,
    #[serde(default)]
    max_msgs: i64,
    #[serde(default)]
    max_msgs_per_subject: i64,
    #[serde(default)]
    allow_rollup_hdrs: bool,
    mirror: Option<Mirror>,
}

#[derive(Deserialize)]
struct Mirror {
    #[serde(default)]
    filter_subject: String,
    #[serde(default)]
    subject_transforms: Vec<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
struct State {
    #[serde(default)]
    messages: u64,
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

    pub(super) fn created_ns(&self) -> i64 {
        self.created.0
    }

    pub(super) fn last_seq(&self) -> u64 {
        self.state.last_seq
    }

    /// Whether its first sequence can have moved on without a loss: newer messages of a subject replace older ones, as in
    /// a bucket, or it is a mirror that leaves sequences out.
    pub(super) fn may_have_replaced_its_first_messages(&self) -> bool {
        let (config, messages) = (&self.config, self.state.messages);
        let has_reached = |limit: i64| limit > 0 && messages >= limit.unsigned_abs();
        let replaces =
            has_reached(config.max_msgs_per_subject) || config.allow_rollup_hdrs && messages > 0;
        let is_partial = |mirror: &Mirror| {
            !mirror.filter_subject.is_empty() || !mirror.subject_transforms.is_empty()
        };
        replaces && !has_reached(config.max_msgs) || config.mirror.as_ref().is_some_and(is_partial)
    }

    /// The part of `span` that it once had, and that now lies before its first message.
    pub(super) fn removed_of(&self, span: Span) -> Option<Span> {
        // A mirror begins wherever its own origin does.
        if self.config.mirror.is_some() && span.after == 0 {
            return None;
        }
        let after = span.after.max(self.config.first_seq.saturating_sub(1));
        let up_to = span.up_to.min(self.state.first_seq.saturating_sub(1));
        (after < up_to).then_some(Span { after, up_to })
    }

    /// Whether a stream with a new identity continues the one that was copied up to `seq`, whose last known message is
    /// from `time_ns`. It does if it reuses no sequence, or if it holds messages from before: it was restored or migrated.
    pub(super) fn continues(&self, seq: u64, time_ns: i64) -> bool {
        let first = self.state.first_ts;
        let is_inherited = first.0 > 0 && (first < self.created || first.0 <= time_ns);
        self.state.last_seq >= seq && (self.state.first_seq > seq || is_inherited)
    }
}
