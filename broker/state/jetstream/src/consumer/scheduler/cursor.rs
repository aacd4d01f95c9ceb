//! A consumer's position among its matching messages, and the count of those ahead of it.

use messages::{Error, SeqList};

use super::{Context, Wait};
use crate::consumer::feed::News;
use crate::consumer::progress::Fact;
use crate::consumer::source::MessageSource;
use crate::consumer::state::State;

/// The cursor's position is written to the log once it is this many sequences ahead of the recorded position.
const SKIP_REPORT_DISTANCE: u64 = 1024;

#[derive(Default)]
pub(super) struct Cursor {
    /// The search for the next message starts here.
    next_seq: u64,
    /// For `last_per_subject`: the newest message of each subject. These are delivered before all other messages.
    newest: SeqList,
    /// Up to this sequence, only the messages in `newest` are delivered.
    listed_until: u64,
    /// Matching messages at or after `next_seq`.
    remaining: u64,
    /// The consumer starts at a sequence that the stream has not reached, so not all new messages
    /// count.
    starts_beyond_end: bool,
    skipped_seq: u64,
}

impl Cursor {
    pub(super) fn at(next_seq: u64) -> Cursor {
        Cursor {
            next_seq,
            ..Cursor::default()
        }
    }

    pub(super) fn next_seq(&self) -> u64 {
        self.next_seq
    }

    pub(super) fn remaining(&self) -> u64 {
        self.remaining
    }

    pub(super) fn skipped_seq(&self) -> u64 {
        self.skipped_seq
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.newest.memory_bytes()
    }

    /// Moves the cursor forward to the state's position, which a purge may have advanced.
    pub(super) fn follow(&mut self, state: &State) {
        self.next_seq = self.next_seq.max(state.next_seq());
    }

    /// The next message. If there is none, the cursor moves to the end of the stream.
    #[inline]
    pub(super) fn peek(&mut self, cx: &mut Context<'_>) -> Result<u64, Wait> {
        let from_seq = self.next_seq.max(self.listed_until + 1);
        if let Some(newest) = self.newest.front() {
            return Ok(newest);
        }
        match cx.source.next_matching(from_seq) {
            Ok(Some(next)) => Ok(next),
            Ok(None) => {
                self.reach_end(cx);
                Err(Wait::Input)
            }
            Err(error) => {
                cx.search_error = Some(error);
                Err(Wait::Turn)
            }
        }
    }

    /// Moves past a message that is delivered, or waits in a lane.
    pub(super) fn take(&mut self, stream_seq: u64) {
        debug_assert!(self.remaining > 0, "a stored message went uncounted");
        self.remaining = self.remaining.saturating_sub(1);
        self.pass(stream_seq);
    }

    /// Moves past a message that is no longer counted.
    pub(super) fn pass(&mut self, stream_seq: u64) {
        if self.newest.front() == Some(stream_seq) {
            self.newest.pop_front();
        }
        self.next_seq = self.next_seq.max(stream_seq + 1);
    }

    fn reach_end(&mut self, cx: &mut Context<'_>) {
        let last_seq = cx.source.last_seq();
        debug_assert_eq!(self.remaining, 0, "a change of the stream went uncounted");
        self.remaining = 0;
        if last_seq > self.next_seq {
            self.skipped_seq = last_seq;
        }
        self.next_seq = self.next_seq.max(last_seq + 1);
        self.report(cx);
    }

    /// Records a long move, so that the next leader need not repeat the search.
    pub(super) fn report(&self, cx: &mut Context<'_>) {
        if self.next_seq - cx.state.next_seq() >= SKIP_REPORT_DISTANCE {
            cx.record(Fact::Skipped {
                stream_seq: self.next_seq - 1,
            });
        }
    }

    /// Counts the messages that were added or removed ahead of the cursor.
    pub(super) fn count(&mut self, news: &News<'_>, source: &dyn MessageSource) {
        let (lowest, highest) = (*news.removed_within.start(), *news.removed_within.end());
        let until = self.listed_until;
        let removed = if lowest >= self.next_seq.max(until + 1) {
            news.removed.len()
        } else if highest >= self.next_seq {
            subject::work::add(news.removed.len());
            let ahead = news.removed.iter().filter(|seq| **seq >= self.next_seq);
            let counted = ahead.filter(|seq| **seq > until || self.newest.contains(**seq));
            counted.count()
        } else {
            0
        };
        self.remaining = (self.remaining + news.added).saturating_sub(removed as u64);
        if self.starts_beyond_end {
            self.recount(source);
        }
    }

    /// Lists the newest message of each subject if the deliver policy needs that, and counts the remaining messages.
    pub(super) fn list_newest(&mut self, state: &State, source: &dyn MessageSource) {
        let until = state.last_per_subject_until();
        let newest = (self.next_seq <= until).then(|| source.last_per_subject(until));
        (self.newest, self.listed_until) = match newest.flatten() {
            Some(newest) => (newest, until),
            None => (SeqList::default(), 0),
        };
        while self.newest.front().is_some_and(|seq| seq < self.next_seq) {
            self.newest.pop_front();
        }
        self.count_remaining(source);
    }

    /// Recounts the remaining messages. If a subject's newest message was removed, no older message replaces it.
    pub(super) fn recount(&mut self, source: &dyn MessageSource) {
        let is_left = |seq: &u64| *seq >= self.next_seq && source.contains(*seq);
        self.newest = SeqList::from_iter(self.newest.iter().filter(is_left));
        self.count_remaining(source);
    }

    /// Moves past the held messages that come next.
    pub(super) fn skip_held(&mut self, source: &dyn MessageSource) {
        if source.held().is_none() || !self.newest.is_empty() {
            return;
        }
        let from_seq = self.next_seq.max(self.listed_until + 1);
        let next_seq = match next_live(source, from_seq) {
            Ok(Some(seq)) => seq,
            Ok(None) => from_seq.max(source.last_seq() + 1),
            // The delivery skips them later.
            Err(_) => return,
        };
        self.next_seq = next_seq;
        self.count_remaining(source);
    }

    /// The number of messages after the next one, `stream_seq`, if all of them are held. Otherwise 0.
    pub(super) fn held_rest(&self, stream_seq: u64, source: &dyn MessageSource) -> u64 {
        let rest = self.remaining.saturating_sub(1);
        let Some(held) = source.held().filter(|it| rest <= it.seqs.len()) else {
            return 0;
        };
        let from_seq = stream_seq.max(self.listed_until) + 1;
        let is_live =
            |seq: u64| seq > stream_seq && !held.seqs.contains(seq) && source.contains(seq);
        match !self.newest.iter().any(is_live) && matches!(next_live(source, from_seq), Ok(None)) {
            true => rest,
            false => 0,
        }
    }

    fn count_remaining(&mut self, source: &dyn MessageSource) {
        let from_seq = self.next_seq.max(self.listed_until + 1);
        self.starts_beyond_end = from_seq > source.last_seq() + 1;
        self.remaining = self.newest.len() + source.count_matching(from_seq);
    }
}

/// The first matching message at or after `from_seq` that is not held.
fn next_live(source: &dyn MessageSource, mut from_seq: u64) -> Result<Option<u64>, Error> {
    while let Some(seq) = source.next_matching(from_seq)? {
        match source.held().and_then(|it| it.seqs.run_of(seq)) {
            Some(run) => from_seq = run.end,
            None => return Ok(Some(seq)),
        }
    }
    Ok(None)
}
