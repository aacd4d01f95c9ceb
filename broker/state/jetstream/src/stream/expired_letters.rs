//! Makes dead letters of the messages that expire before a consumer has finished them.
//!
//! Such a message expires on time for every rule and reader, but is [held](crate::deadlines::Held) in the store until all
//! its dead letters are copied. So expiry neither reads it nor waits for the dead-letter stream.

use std::ops::Range;

use messages::{Erase, StoredMessage};

use super::StreamMachine;
use super::consumer_set::Consumer;
use super::effect::Changes;
use crate::consumer::{Fact, Progress};
use crate::seq_runs::SeqRuns;

impl StreamMachine {
    /// The original for one of a consumer's ordinary dead letters. `None` if it is gone, or if the message expired before
    /// it failed and therefore has a dead letter already.
    pub fn original_for(
        &self,
        consumer: &Consumer,
        seq: u64,
    ) -> Result<Option<StoredMessage>, messages::Error> {
        let has_expired_first = self.held.seqs.contains(seq)
            && consumer.config.dead_letters_expired()
            && !consumer.state.expired_as_dead_letter(seq);
        match has_expired_first {
            true => Ok(None),
            false => self.store.get(seq),
        }
    }

    /// Adds the dead letters of an expiring message, and holds it for them. Returns false if it has none.
    pub(super) fn hold_expired(
        &mut self,
        seq: u64,
        changes: &mut Changes,
    ) -> Result<bool, messages::Error> {
        if !self.consumers.keeps_expired() || !self.store.contains(seq) {
            return Ok(false);
        }
        let number = u64::try_from(self.now_ns()).unwrap_or(0);
        let owners = self.owners_of(seq);
        // A restored consumer brings its dead letters along, and their originals expire again.
        if owners.is_empty() && !self.consumers.awaits_copy(seq) {
            return Ok(false);
        }
        for name in owners {
            self.consumers
                .change_expired(&name, |state| state.add_expired(seq, number));
            changes.dead_letter_added(name);
        }
        let bytes = self.size_to_decide(seq)?;
        self.held.add(seq, bytes);
        self.ttls.forget(seq);
        Ok(true)
    }

    /// The consumers with the setting that have not finished a message.
    fn owners_of(&self, seq: u64) -> Vec<String> {
        let subject = self.store.subject_of(seq);
        let consumers = self.consumers.keeping_expired(subject.unwrap_or_default());
        let unfinished = consumers
            .into_iter()
            .filter(|(_, it)| it.needs(seq, subject));
        unfinished.map(|(name, _)| name.clone()).collect()
    }

    /// The originals of the dead letters that a consumer's progress reports as copied. Call it before that is applied.
    pub(super) fn originals_copied_by(&self, name: &str, progress: &Progress) -> Vec<Range<u64>> {
        if self.held.seqs.is_empty() {
            return Vec::new();
        }
        let numbers = progress.facts().iter().filter_map(|fact| match fact {
            Fact::Detached(change) => change.copied_through(),
            _ => None,
        });
        let detached = self.consumers.get(name).and_then(|it| it.state.detached());
        match (detached, numbers.max()) {
            (Some(detached), Some(through)) => detached.originals_through(through),
            _ => Vec::new(),
        }
    }

    /// Removes the held messages among `seqs` whose dead letters are all copied.
    pub(super) fn release_held(
        &mut self,
        seqs: Range<u64>,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        let mut from_seq = seqs.start;
        while let Some(run) = self.held.seqs.run_from(from_seq)
            && run.start < seqs.end
        {
            if !self.consumers.awaits_copy(run.start) {
                self.remove(run.start, Erase::No, changes)?;
            }
            from_seq = run.start + 1;
        }
        Ok(())
    }

    /// Removes the messages that were held only for a consumer that has been deleted or changed.
    pub(super) fn release_held_for(
        &mut self,
        former: &Consumer,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        for seqs in former.state.awaited_originals() {
            self.release_held(seqs, changes)?;
        }
        Ok(())
    }

    /// Forgets the held messages that a removal in bulk has taken.
    pub(super) fn recount_held(&mut self) -> Result<(), messages::Error> {
        let mut seqs = SeqRuns::default();
        let mut bytes = 0;
        for seq in self.held.seqs.runs().flatten() {
            if self.store.contains(seq) {
                seqs.insert(seq..seq + 1);
                bytes += self.size_to_decide(seq)?;
            }
        }
        self.held.seqs = seqs;
        self.held.bytes = bytes;
        Ok(())
    }
}
