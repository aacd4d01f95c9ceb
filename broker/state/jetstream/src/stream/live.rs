//! The store as the stream's rules see it: without the expired messages that are [held](Held).

use bytes::Bytes;
use messages::Filters;

use super::StreamMachine;
use crate::deadlines::Held;

impl StreamMachine {
    pub fn held(&self) -> &Held {
        &self.held
    }

    /// The number of messages and their bytes.
    pub(super) fn live_totals(&self) -> (u64, u64) {
        let state = self.store.state();
        (
            state.messages.saturating_sub(self.held.seqs.len()),
            state.bytes.saturating_sub(self.held.bytes),
        )
    }

    /// The first matching message at or after `from_seq`.
    pub(super) fn next_live(&self, filters: &Filters, mut from_seq: u64) -> Option<u64> {
        loop {
            let seq = self.store.next_matching(filters, from_seq)?;
            match self.held.seqs.run_of(seq) {
                Some(run) => from_seq = run.end,
                None => return Some(seq),
            }
        }
    }

    /// The oldest message of a literal subject.
    pub(super) fn first_live(&self, subject: &[u8]) -> Option<u64> {
        let mut seq = self.store.first_for(subject)?;
        if !self.held.seqs.contains(seq) {
            return Some(seq);
        }
        let filters = filter(subject);
        loop {
            seq = self.next_live(&filters, seq + 1)?;
            // A stored subject can contain wildcards, and then matches others as a filter.
            if self.store.subject_of(seq) == Some(subject) {
                return Some(seq);
            }
        }
    }

    /// The newest message of a literal subject.
    pub(super) fn last_live(&self, subject: &[u8]) -> Option<u64> {
        let seq = self.store.last_for(subject)?;
        self.held.live_version(&*self.store, seq)
    }

    /// The number of messages of a literal subject.
    pub(super) fn live_count(&self, subject: &[u8]) -> u64 {
        let mut count = self.store.subject_count(subject);
        if self.held.seqs.is_empty() || count == 0 {
            return count;
        }
        let filters = filter(subject);
        let count_from = |seq| self.store.count_matching(&filters, seq);
        let mut from_seq = 0;
        while let Some(run) = self.held.seqs.run_from(from_seq)
            && let Some(seq) = self.store.next_matching(&filters, run.start)
        {
            if seq < run.end {
                count = count.saturating_sub(count_from(seq) - count_from(run.end));
            }
            from_seq = seq.max(run.end);
        }
        count
    }
}

fn filter(subject: &[u8]) -> Filters {
    Filters::one(Bytes::copy_from_slice(subject))
}
