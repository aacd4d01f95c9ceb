//! Evaluates an origin's stream info to decide whether and how the origin can be copied.
//!
//! Stream info is requested only if the response to the consumer request is not enough. nats-server reports no stream
//! identity before 2.15, and cannot retain messages for a copy before 2.14. Stream info also distinguishes a restored
//! origin from a recreated one, and a gap from other missing sequences.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::Setup;
use super::doubt::{Doubt, Trace};
use super::gaps::Span;
use crate::config::Retention;
use crate::config::source::short_hash;
use crate::error::ApiError;
use crate::timestamp::Timestamp;

/// The API level that introduced sourcing consumers (nats-server 2.14).
pub(super) const SOURCING_LEVEL: u32 = 4;

/// The copier's knowledge of the origin's server.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// The origin's server does not support sourcing consumers.
    pub is_legacy: bool,
    /// Each attempt must first request the origin's stream info.
    pub needs_info: bool,
    /// The current attempt has already requested the stream info.
    pub has_info: bool,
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
    #[serde(default)]
    last_ts: Timestamp,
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
        let level = self.config.metadata.get(crate::level::SERVER_LEVEL);
        level.is_some_and(|level| level.parse().is_ok_and(|n: u32| n >= SOURCING_LEVEL))
    }

    pub(super) fn removes_what_is_read(&self) -> bool {
        self.config.retention != Retention::Limits
    }

    pub(super) fn created_ns(&self) -> i64 {
        self.created.0
    }

    pub(super) fn last_seq(&self) -> u64 {
        self.state.last_seq
    }

    /// Whether the origin's first sequence can have advanced without data loss. That happens if newer messages of a
    /// subject replace older ones, as in a key-value bucket, or if the origin is a filtered mirror.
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

    /// The part of `span` that the origin once held and that now lies before its first message. If the origin may be a
    /// restore of a replaced stream, the sequences up to `replaced_seq` were already copied and are excluded.
    pub(super) fn removed_of(&self, span: Span, replaced_seq: u64) -> Option<Span> {
        // An origin that is itself a mirror can begin at any sequence, so missing leading sequences are no gap.
        if self.config.mirror.is_some() && span.after == 0 {
            return None;
        }
        // A restored work queue no longer holds the copied messages, so its timestamps cannot show that it was restored.
        let may_be_restored =
            self.removes_what_is_read() || self.state.last_ts < self.created || self.inherits(0);
        let copied = if may_be_restored { replaced_seq } else { 0 };
        let after = span
            .after
            .max(copied)
            .max(self.config.first_seq.saturating_sub(1));
        let up_to = span.up_to.min(self.state.first_seq.saturating_sub(1));
        (after < up_to).then_some(Span { after, up_to })
    }

    /// Whether the origin's first message predates the origin's creation, or is no newer than `time_ns`. Either shows
    /// that the origin was restored or migrated.
    fn inherits(&self, time_ns: i64) -> bool {
        let first = self.state.first_ts;
        first.0 > 0 && (first < self.created || first.0 <= time_ns)
    }

    /// Whether a stream with a new identity continues the stream that was copied up to `seq`. `time_ns` is the time of
    /// the last copied message. It does if it has reached `seq`, and either reuses no copied sequence or holds messages
    /// of the old stream.
    pub(super) fn continues(&self, seq: u64, time_ns: i64) -> bool {
        self.state.last_seq >= seq && (self.config.first_seq > seq || self.inherits(time_ns))
    }

    /// Whether a stream with a new identity conflicts with the mirror: it ends before the mirror's position, or its
    /// first message is a new one at an already copied sequence.
    pub(super) fn contradicts(&self, trace: Trace) -> bool {
        self.state.last_seq < trace.position
            || self.state.first_seq <= trace.position && !self.inherits(trace.stored_ns)
    }

    /// Collects the evidence on whether this origin continues the replaced stream that a mirror copied. `forked_ns` is
    /// the time of a known divergence, if any.
    pub(super) fn doubt(&self, setup: &Setup, trace: Trace, forked_ns: Option<i64>) -> Doubt {
        let (state, created_ns) = (&self.state, self.created.0);
        let mut doubt = Doubt {
            replaced_ns: Some(created_ns),
            inherited_before_ns: match self.config.mirror {
                // If the origin is itself a mirror, its messages can predate its creation without any restore.
                Some(_) => 0,
                None => created_ns.min(forked_ns.unwrap_or(i64::MAX)),
            },
            is_credible: false,
        };
        let reuses_nothing = self.config.first_seq > trace.position;
        let has_never_stored = state.last_ts.0 <= 0 && state.first_ts.0 <= 0;
        let is_shown = doubt.is_answered_by(trace, state.first_seq, state.first_ts.0)
            || doubt.is_answered_by(trace, state.last_seq, state.last_ts.0);
        // In the following cases the origin cannot be expected to hold the mirror's last message.
        let is_drained = self.removes_what_is_read()
            && (state.first_seq <= trace.position + 1 || !setup.source.filters().is_empty());
        let was_migrated = created_ns < trace.stored_ns;
        let cannot_compare = setup.source.consumer.is_some() || trace.stored_ns == 0;
        let is_presumed =
            has_never_stored || is_drained || was_migrated || cannot_compare && self.inherits(0);
        let is_from_before_fork = forked_ns.is_none_or(|ns| state.last_ts.0 < ns);
        doubt.is_credible = reuses_nothing || is_shown || is_presumed && is_from_before_fork;
        doubt
    }
}
