//! Connects a consumer's [detached](crate::consumer::detached) messages with the rest of its state.

use super::State;
use crate::consumer::detached::{Change, Detached, Letter};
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
        self.dead_letters_waiting() + self.detached().map_or(0, |it| it.letters().len())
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

    /// See [`Detached::add_expired`]. Only the replicated state gets these dead letters, not a leader's working copy.
    pub(crate) fn add_expired(&mut self, letter: Option<Letter>) {
        self.detached.get_or_insert_default().add_expired(letter);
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
