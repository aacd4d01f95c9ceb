//! Finds the sequences that an origin removed before they were copied.
//!
//! A consumer passes over them silently, as it does over deleted, replaced and unwanted messages. So a jump in the
//! sequences is only a suspicion, which the origin's stream info settles. The position waits in front of it meanwhile,
//! so that a new leader finds the same jump.

use std::collections::VecDeque;

use super::origin::Info;
use super::request::Agreement;

/// Requests for the stream info before the origin counts as not answering them.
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
    /// How many suspects are older than the request.
    covers: usize,
    attempts: u32,
    until_ns: i64,
}

/// Watches the messages of one consumer.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// Nothing up to here is expected. `None` until the consumer shows where it starts.
    floor: Option<u64>,
    is_filtered: bool,
    /// The consumer started after this sequence, because the origin had nothing earlier.
    start: u64,
    /// The origin's stream info is unavailable, or cannot tell a loss from a replacement.
    is_blind: bool,
    suspects: VecDeque<Span>,
    gaps: VecDeque<Span>,
    probe: Option<Probe>,
}

impl Watch {
    /// `expected_after` is `None` if the copy takes whatever the origin begins with.
    pub(super) fn new(expected_after: Option<u64>, agreement: &Agreement) -> Watch {
        // A kept consumer's position depends on its past, not only on the origin's first message.
        let start = (!agreement.is_acknowledging).then_some(agreement.delivered_seq);
        Watch {
            floor: expected_after.or(start),
            is_filtered: agreement.is_filtered,
            start: start.unwrap_or(0),
            ..Watch::default()
        }
    }

    /// The consumer skipped `span`, which may be empty. `has_lost_pending` means that messages it had counted are gone.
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

    /// Whether everything after this position is expected.
    pub(super) fn expects_all_after(&self, seq: u64) -> bool {
        self.floor.is_some_and(|floor| floor <= seq)
    }

    /// How far the position may go before the next gap or suspect.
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

    /// The token of a request that is due. A repeated one has the same token, so that a late answer counts.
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

    /// Suspects nothing more of this consumer.
    pub(super) fn give_up(&mut self) {
        (self.is_blind, self.probe) = (true, None);
        self.suspects.clear();
    }
}
