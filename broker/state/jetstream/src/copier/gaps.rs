//! Finds the sequences that an origin removed before they were copied.
//!
//! A consumer skips such sequences silently, just as it skips deleted, replaced and filtered messages. So a jump in the
//! sequences is only a suspected gap, until the origin's stream info confirms or refutes it. Meanwhile the copy's
//! position stays before the jump, so that a new leader would detect it too.

use std::collections::VecDeque;

use super::origin::Info;
use super::request::Agreement;

/// The number of stream info requests without a response after which gap detection gives up.
const PROBE_ATTEMPTS: u32 = 3;

/// The sequences in `after + 1..=up_to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub after: u64,
    pub up_to: u64,
}

/// A request for the origin's stream info.
#[derive(Debug)]
struct Probe {
    token: String,
    /// The number of suspected gaps that existed when the request was first sent. Its response resolves only those.
    covers: usize,
    attempts: u32,
    until_ns: i64,
}

/// Detects gaps in the messages of one consumer.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// Missing sequences up to this one are not gaps. `None` until the consumer's start is known.
    floor: Option<u64>,
    is_filtered: bool,
    /// The consumer started after this sequence, because the origin had nothing earlier.
    start: u64,
    /// Gap detection is off, because the origin's stream info is unavailable or cannot distinguish lost from replaced
    /// messages.
    is_blind: bool,
    suspects: VecDeque<Span>,
    gaps: VecDeque<Span>,
    probe: Option<Probe>,
}

impl Watch {
    /// `expected_after` is the sequence after which a missing message is a gap. It is `None` if the copy starts at the
    /// origin's first message, whichever that is.
    pub(super) fn new(expected_after: Option<u64>, agreement: &Agreement) -> Watch {
        // A durable consumer's position depends on its earlier acks, so it does not show where the origin begins.
        let start = (!agreement.is_acknowledging).then_some(agreement.delivered_seq);
        Watch {
            floor: expected_after.or(start),
            is_filtered: agreement.is_filtered,
            start: start.unwrap_or(0),
            ..Watch::default()
        }
    }

    /// Records that the consumer skipped `span`, which may be empty. `has_lost_pending` is true if messages that the
    /// consumer had counted as pending were removed.
    pub(super) fn passed(&mut self, span: Span, has_lost_pending: bool) {
        let after = span.after.max(*self.floor.get_or_insert(span.up_to));
        let up_to = match self.is_filtered && !has_lost_pending {
            true => span.up_to.min(self.start),
            false => span.up_to,
        };
        if after < up_to && !self.is_blind {
            self.suspects.push_back(Span { after, up_to });
        }
    }

    /// Whether every missing sequence after `seq` would count as a suspected gap.
    pub(super) fn expects_all_after(&self, seq: u64) -> bool {
        self.floor.is_some_and(|floor| floor <= seq)
    }

    /// The highest sequence before the next confirmed or suspected gap. The copy's position must not pass it.
    pub(super) fn limit(&self) -> u64 {
        let next = self.gaps.front().or(self.suspects.front());
        next.map_or(u64::MAX, |span| span.after)
    }

    /// The gap that begins at this position.
    pub(super) fn gap_at(&self, seq: u64) -> Option<Span> {
        self.gaps.front().copied().filter(|gap| gap.after <= seq)
    }

    pub(super) fn forget_gap(&mut self) {
        self.gaps.pop_front();
    }

    pub(super) fn is_probing(&self) -> bool {
        self.probe.is_some()
    }

    pub(super) fn next_deadline(&self) -> i64 {
        self.probe.as_ref().map_or(i64::MAX, |probe| probe.until_ns)
    }

    /// The reply token for a stream info request, if one is due. A retry reuses the token, so that a late response
    /// still counts.
    pub(super) fn due_probe(
        &mut self,
        now_ns: i64,
        answer_ns: i64,
        token: impl FnOnce() -> String,
    ) -> Option<String> {
        if self.suspects.is_empty() {
            return None;
        }
        let probe = self.probe.get_or_insert_with(|| Probe {
            token: token(),
            covers: self.suspects.len(),
            attempts: 0,
            until_ns: now_ns,
        });
        if now_ns < probe.until_ns {
            return None;
        }
        if probe.attempts == PROBE_ATTEMPTS {
            self.give_up();
            return None;
        }
        probe.until_ns = now_ns.saturating_add(answer_ns << probe.attempts);
        probe.attempts += 1;
        Some(probe.token.clone())
    }

    pub(super) fn settle(&mut self, info: &Info, replaced_seq: u64) {
        let Some(probe) = self.probe.take() else {
            return;
        };
        if info.may_have_replaced_its_first_messages() {
            return self.give_up();
        }
        let settled = self.suspects.drain(..probe.covers);
        self.gaps
            .extend(settled.filter_map(|span| info.removed_of(span, replaced_seq)));
    }

    /// Turns gap detection off for this consumer.
    pub(super) fn give_up(&mut self) {
        (self.is_blind, self.probe) = (true, None);
        self.suspects.clear();
    }
}
