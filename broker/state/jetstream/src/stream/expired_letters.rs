//! Makes dead letters of the messages that expire before a consumer has finished them.
//!
//! The consumer gets a [detached](crate::consumer::detached) copy, so expiry never waits for the dead-letter stream.

use messages::StoredMessage;

use super::StreamMachine;
use super::consumer_set::Consumer;
use super::effect::Changes;
use super::prefetch::detached;
use crate::consumer::detached::{Letter, MAX_MESSAGE_BYTES, Reason, size_of_message};

/// A consumer that has not finished an expiring message.
struct Owner {
    name: String,
    deliveries: u32,
    has_space: bool,
}

impl StreamMachine {
    /// Call it before the message is removed.
    pub(super) fn keep_expired(
        &mut self,
        seq: u64,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        if !self.consumers.keeps_expired() || !self.store.contains(seq) {
            return Ok(());
        }
        let owners = self.owners_of(seq);
        let message = match owners.iter().any(|owner| owner.has_space) {
            true => self.copy_of(seq)?,
            false => None,
        };
        for owner in owners {
            let letter = message.clone().map(|message| Letter {
                number: u64::try_from(self.now_ns()).unwrap_or(0),
                reason: Reason::Expired,
                deliveries: owner.deliveries,
                message,
            });
            self.consumers.add_expired(&owner.name, letter);
            changes.dead_letter_added(owner.name);
        }
        Ok(())
    }

    fn owners_of(&self, seq: u64) -> Vec<Owner> {
        let subject = self.store.subject_of(seq);
        let consumers = self.consumers.keeping_expired(subject.unwrap_or_default());
        // The copy of a message that is a dead letter already may be in flight.
        let is_unfinished = |it: &Consumer| it.needs(seq, subject) && !it.state.is_dead(seq);
        let unfinished = consumers.into_iter().filter(|(_, it)| is_unfinished(it));
        let owners = unfinished.map(|(name, Consumer { state, .. })| {
            let pending = state.pending().get(&seq).map(|it| it.deliveries);
            let exhausted = state.exhausted().get(&seq).copied();
            Owner {
                name: name.clone(),
                deliveries: pending.or(exhausted).unwrap_or(0),
                has_space: state.detached().is_none_or(|it| it.has_space()),
            }
        });
        owners.collect()
    }

    /// `None` for a message that is too large, or that is archived: not every replica could read that one.
    fn copy_of(&self, seq: u64) -> Result<Option<StoredMessage>, messages::Error> {
        if self.archive.holding(seq).next().is_some() {
            return Ok(None);
        }
        let message = self.read_to_decide(seq)?;
        let fitting = message.filter(|it| size_of_message(it) <= MAX_MESSAGE_BYTES);
        Ok(fitting.as_ref().map(detached))
    }
}
