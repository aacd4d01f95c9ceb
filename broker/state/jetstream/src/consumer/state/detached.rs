//! Connects a consumer's [detached](crate::consumer::detached) messages with the rest of its state.

use std::ops::Range;

use super::State;
use crate::consumer::detached::{Change, Detached};
use crate::consumer::progress::{Fact, Progress};

impl State {
    /// `None` until the consumer's first detached message.
    pub fn detached(&self) -> Option<&Detached> {
        self.detached.as_deref()
    }

    /// The number of redriven messages that await a delivery.
    pub fn redriven_waiting(&self) -> usize {
        self.detached().map_or(0, |it| it.waiting().len())
    }

    pub fn redriven_in_flight(&self) -> usize {
        self.detached().map_or(0, |it| it.in_flight().len())
    }

    /// The number of dead letters that wait to be copied, including the detached ones.
    pub fn uncopied(&self) -> usize {
        self.dead_letters_waiting() + self.detached().map_or(0, Detached::letter_count)
    }

    pub(crate) fn change_detached(&mut self, change: &Change) {
        if let Change::Attempt { attempt, .. } = change
            && attempt.is_in_flight
        {
            self.delivered.consumer_seq = self.delivered.consumer_seq.max(attempt.consumer_seq);
            // The floor rises only when the delivery that follows it is acknowledged, and this one is not pending.
            if self.pending.is_empty() {
                self.ack_floor.consumer_seq = self.consumer_floor();
            }
        }
        self.detached.get_or_insert_default().apply(change);
    }

    /// Makes a dead letter of an unfinished message that expires, unless it is one already. Only the replicated state
    /// gets these dead letters, not a leader's working copy.
    pub(crate) fn add_expired(&mut self, stream_seq: u64, number: u64) {
        let is_dead = self.is_dead(stream_seq);
        let pending = self.pending.get(&stream_seq).map(|it| it.deliveries);
        let exhausted = self.exhausted.get(&stream_seq).copied();
        let detached = self.detached.get_or_insert_default();
        match is_dead {
            true => detached.expired.dead.insert(stream_seq..stream_seq + 1),
            false => detached.add_expired(stream_seq, number, pending.or(exhausted).unwrap_or(0)),
        }
    }

    /// Gives up the dead letters of expired messages, because the consumer no longer has a target for them.
    pub(crate) fn drop_expired(&mut self) {
        if let Some(detached) = &mut self.detached {
            detached.dropped += std::mem::take(&mut detached.expired).seqs.len();
        }
    }

    /// Whether a waiting ordinary dead letter was one already when its original expired.
    pub(crate) fn expired_as_dead_letter(&self, stream_seq: u64) -> bool {
        self.detached()
            .is_some_and(|it| it.expired.dead.contains(stream_seq))
            && self.is_dead(stream_seq)
    }

    /// Whether a dead letter that is not copied yet needs this expired message.
    pub(crate) fn awaits_original(&self, stream_seq: u64) -> bool {
        self.detached()
            .is_some_and(|it| it.expired.seqs.contains(stream_seq))
            || self.expired_as_dead_letter(stream_seq)
    }

    pub(crate) fn awaits_originals(&self) -> bool {
        self.detached()
            .is_some_and(|it| !it.expired.seqs.is_empty() || !it.expired.dead.is_empty())
    }

    /// The expired messages that dead letters may still need.
    pub(crate) fn awaited_originals(&self) -> Vec<Range<u64>> {
        let expired = self.detached().map(|it| &it.expired).into_iter();
        Vec::from_iter(expired.flat_map(|it| it.seqs.runs().chain(it.dead.runs())))
    }

    /// Forgets the ordinary dead letters with an expired original that are `done`, or have left otherwise.
    pub(crate) fn forget_finished_originals(&mut self, done: &[u64]) {
        let has_none = self.dead_letters_waiting() == 0;
        let Some(detached) = &mut self.detached else {
            return;
        };
        let dead = &mut detached.expired.dead;
        match has_none {
            true => dead.remove(0..u64::MAX),
            false => done.iter().for_each(|seq| dead.remove(*seq..seq + 1)),
        }
    }

    /// Removes the detached messages, and returns the facts that restore them.
    pub(super) fn split_off_detached(&mut self) -> Progress {
        let mut progress = Progress::default();
        if let Some(detached) = self.detached.take() {
            for (_, change) in detached.contents() {
                progress.push(Fact::Detached(Box::new(change)));
            }
        }
        progress
    }
}
