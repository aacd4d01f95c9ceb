//! What an origin's stream info says about whether it can be copied.
//!
//! It is asked for only where the answer to a consumer request does not say enough: nats-server before 2.15 names no
//! stream identity, before 2.14 it cannot keep messages for a copy, a copy has to tell a restored origin from a
//! recreated one, and a gap from other missing sequences.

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

/// What is known about the server of the origin.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// The origin's server does not support sourcing consumers.
    pub is_legacy: bool,
    /// Each attempt begins with its stream info.
    pub needs_info: bool,
    /// This attempt is past that step.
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
        let level = self.config.metadata.get("_nats.level");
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

    /// The part of `span` that it once had, and that now lies before its first message. Its predecessor was copied up to
    /// `replaced_seq`, which counts only if it continues that one.
    pub(super) fn removed_of(&self, span: Span, replaced_seq: u64) -> Option<Span> {
        // A mirror begins wherever its own origin does.
        if self.config.mirror.is_some() && span.after == 0 {
            return None;
        }
        // A restored work queue has nothing left of what was copied.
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

    /// Whether it holds a message from before it was created, or from `time_ns` or earlier: it was restored or migrated.
    fn inherits(&self, time_ns: i64) -> bool {
        let first = self.state.first_ts;
        first.0 > 0 && (first < self.created || first.0 <= time_ns)
    }

    /// Whether a stream with a new identity continues the one that was copied up to `seq`, whose last known message is
    /// from `time_ns`. It does if it reuses no sequence, or if it holds messages from before.
    pub(super) fn continues(&self, seq: u64, time_ns: i64) -> bool {
        self.state.last_seq >= seq && (self.config.first_seq > seq || self.inherits(time_ns))
    }

    /// Whether a stream with a new identity lacks sequences that the mirror has, or begins with a new message among them.
    pub(super) fn contradicts(&self, trace: Trace) -> bool {
        self.state.last_seq < trace.position
            || self.state.first_seq <= trace.position && !self.inherits(trace.stored_ns)
    }

    /// The evidence of the origin's history, for a mirror that copied its predecessor. `forked_ns` is the time since
    /// which another history is known to exist.
    pub(super) fn doubt(&self, setup: &Setup, trace: Trace, forked_ns: Option<i64>) -> Doubt {
        let (state, created_ns) = (&self.state, self.created.0);
        let mut doubt = Doubt {
            replaced_ns: Some(created_ns),
            inherited_before_ns: match self.config.mirror {
                // A mirror's messages can be older than itself, whatever their history.
                Some(_) => 0,
                None => created_ns.min(forked_ns.unwrap_or(i64::MAX)),
            },
            is_credible: false,
        };
        let reuses_nothing = self.config.first_seq > trace.position;
        let has_never_stored = state.last_ts.0 <= 0 && state.first_ts.0 <= 0;
        let is_shown = doubt.is_answered_by(trace, state.first_seq, state.first_ts.0)
            || doubt.is_answered_by(trace, state.last_seq, state.last_ts.0);
        // These cannot be expected to show the mirror's last message.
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
