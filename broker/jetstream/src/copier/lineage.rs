//! Follows an origin by its [`Lineage`], through leader changes, restores and rewinds.
//!
//! Messages carry no epoch. A new leader of the origin delivers nothing until the copier has asked again, and so has
//! learned its epoch. Origins without a related lineage are judged by their identity and their messages instead.

use super::gaps::Span;
use super::predecessor::Owed;
use super::{Copier, Phase, RETRY_NS};
use crate::command::OriginNote;
use crate::error::ApiError;
use crate::lineage::Lineage;
use crate::stream::{Position, StreamMachine};

/// What is known of the origin's lineage.
#[derive(Debug, Default)]
pub(super) struct Tracking {
    /// The log can store lineages.
    is_enabled: bool,
    /// That of the messages which are handed out.
    lineage: Option<Lineage>,
    logging: Logging,
    /// Where a source was in the origin's predecessor, until it copies from the new origin. An empty stream is often
    /// created in the place of a lost one before that is restored.
    predecessor: Option<(Position, Lineage)>,
    /// The origin has had at least this sequence.
    pub known_seq: u64,
}

/// How far the lineage is on its way into the log.
#[derive(Debug, Default, PartialEq)]
enum Logging {
    Due,
    Proposed,
    #[default]
    Applied,
}

/// What to do with an answer of the origin.
#[derive(PartialEq)]
pub(super) enum Verdict {
    Read,
    /// It was asked for another position than the copier has now.
    AskAgain,
}

impl Tracking {
    fn set(&mut self, lineage: Option<Lineage>) {
        if lineage != self.lineage {
            (self.lineage, self.logging) = (lineage, Logging::Due);
        }
    }

    /// A source begins again with an unrelated origin.
    pub(super) fn leave(&mut self, position: &Position) {
        if let Some(lineage) = self.lineage.clone().filter(|it| position.is_in(it))
            && position.seq > 0
        {
            self.predecessor = Some((position.clone(), lineage));
        }
        self.set(None);
        self.known_seq = 0;
    }

    /// The copier returns to the position that the log has.
    pub(super) fn revert(&mut self) {
        if let Some((_, lineage)) = self.predecessor.take() {
            self.set(Some(lineage));
        }
    }

    /// The note that has to precede the next stretch.
    pub(super) fn take_note(&mut self, has_stretch: bool) -> Option<OriginNote> {
        self.predecessor.take_if(|_| has_stretch);
        let is_due = self.is_enabled && self.logging == Logging::Due && self.predecessor.is_none();
        is_due.then(|| {
            self.logging = Logging::Proposed;
            OriginNote::Lineage(self.lineage.clone())
        })
    }
}

impl Copier {
    /// Takes over [`StreamMachine::origin_lineage`].
    #[must_use]
    pub fn with_lineage(mut self, lineage: Option<Lineage>) -> Copier {
        if let Some(lineage) = lineage.as_ref().filter(|_| self.handed.identity.is_empty()) {
            self.handed.identity.clone_from(&lineage.identity);
        }
        self.tracking.lineage = lineage;
        self
    }

    /// The log can store lineages from now on.
    pub fn enable_lineage(&mut self, now_ns: i64) {
        let was_enabled = std::mem::replace(&mut self.tracking.is_enabled, true);
        if !was_enabled && !matches!(self.phase, Phase::Waiting { .. }) {
            self.retry(now_ns);
        }
    }

    /// The position that the log has, in the history that is read now.
    pub fn logged_position(&mut self, machine: &StreamMachine) -> Position {
        let mut position = machine.position(&self.key);
        let tracking = &mut self.tracking;
        if tracking.logging == Logging::Applied || self.setup.is_mirror {
            return position;
        }
        let logged = machine.origin_lineage(&self.key);
        if tracking.logging == Logging::Proposed && logged == tracking.lineage {
            tracking.logging = Logging::Applied;
        } else if let (Some(logged), Some(origin)) = (&logged, &tracking.lineage) {
            position.follow(&self.setup.source, logged, origin);
        }
        position
    }

    /// The sequence up to which the origin must have the history that was copied, and the lineage of that.
    pub(super) fn claim(&self) -> Option<(u64, Option<&Lineage>)> {
        let lineage = self.tracking.lineage.as_ref();
        let lineage = lineage.filter(|it| self.setup.is_mirror || self.handed.is_in(it));
        // Heartbeats move the position up to the start, which the origin may not have reached.
        let has_started = self.handed.seq >= self.setup.source.opt_start_seq;
        let seq = if has_started { self.handed.seq } else { 0 };
        self.tracking.is_enabled.then_some((seq, lineage))
    }

    /// Continues in the history of an origin that is related to the one that was copied.
    pub(super) fn follow_lineage(&mut self, origin: &Lineage) -> Result<Verdict, ApiError> {
        let mut verdict = Verdict::Read;
        let is_back = |(_, it): &mut (Position, Lineage)| it.shared_with(origin).is_some();
        if let Some((position, lineage)) = self.tracking.predecessor.take_if(is_back) {
            (self.handed, self.earlier, self.replaced_seq) = (position, None, 0);
            self.tracking.set(Some(lineage));
            self.tracking.known_seq = 0;
            verdict = Verdict::AskAgain;
        }
        let Some((claimed_seq, Some(copied))) = self.claim() else {
            return Ok(verdict);
        };
        let Some(shared_seq) = copied.shared_with(origin) else {
            return Ok(verdict);
        };
        let (copied, has_forked) = (copied.clone(), shared_seq < claimed_seq);
        if self.setup.is_mirror && has_forked {
            self.fork(self.trace.stored_ns);
            return Err(self.forked_at(shared_seq));
        }
        if self.setup.is_mirror {
            self.is_mark_due |= self.mark.take().is_some();
        } else {
            self.report_lost_tail(shared_seq);
        }
        if self.doubt.take().is_some() || has_forked {
            verdict = Verdict::AskAgain;
        }
        self.has_restarted |= has_forked;
        self.handed.follow(&self.setup.source, &copied, origin);
        (self.seen_seq, self.origin) = (self.handed.seq, super::Knowledge::default());
        self.tracking.set(Some(origin.clone()));
        Ok(verdict)
    }

    /// Reports what the origin was known to have after the position, and has no more.
    fn report_lost_tail(&mut self, shared_seq: u64) {
        let before_start = self.setup.source.opt_start_seq.saturating_sub(1);
        let after = shared_seq.max(self.handed.seq).max(before_start);
        let up_to = self.tracking.known_seq;
        self.tracking.known_seq = up_to.min(shared_seq);
        let owed = Owed {
            identity: self.handed.identity.clone(),
            span: Span { after, up_to },
        };
        self.lost = owed.into_note().or(self.lost.take());
    }

    /// The origin has agreed to deliver. Its lineage counts once its history is not in doubt.
    pub(super) fn accept_lineage(&mut self, origin: Option<Lineage>) {
        if self.doubt.is_none() {
            self.tracking.set(origin);
        }
    }

    /// The origin has a new leader, which waits to be asked.
    pub(super) fn ask_new_leader(&mut self, now_ns: i64) {
        self.retry(now_ns);
        (self.phase, self.retry_ns) = (Phase::Waiting { until_ns: now_ns }, RETRY_NS.0);
    }
}
