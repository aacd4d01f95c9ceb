//! Stores dead letters in their target stream.
//!
//! The stream records the number of each sender's last dead letter in its position table. So a repeated batch is always
//! ignored, even after the duplicate window has passed or the stored messages were removed.

use super::StreamMachine;
use super::copy::Position;
use super::effect::{Answer, Changes, Effect};
use super::manage::Outcome;
use super::publish::Origin;
use crate::command::{DeadLetterBatch, Publish};
use crate::dead_letter::refusal;
use crate::error::ApiError;

/// The prefix of a sender's key in the position table. It cannot clash with a source's key, which starts with a stream
/// name.
pub(super) const SENDER_PREFIX: &str = "*";
/// Most senders that are remembered. The one that stored nothing for the longest time is forgotten first.
const MAX_SENDERS: usize = 8192;

impl StreamMachine {
    /// Stores the letters that are new, in order, up to the first that is refused.
    pub(super) fn store_dead_letters(
        &mut self,
        batch: &DeadLetterBatch,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, messages::Error> {
        if let Err(error) = self.config.check_dead_letters_from(&batch.stream) {
            return Ok(Err(error));
        }
        let sender = format!(
            "{SENDER_PREFIX}{} {} {}",
            batch.stream, batch.consumer, batch.epoch
        );
        let before = self.copied.get(&sender).map_or(0, |position| position.seq);
        let (mut through, mut refused) = (before, None);
        for (number, message) in batch.letters.iter().filter(|(number, _)| *number > before) {
            let outcome = match self.check_keeps_all(message) {
                Ok(()) => self
                    .outcome(message, Origin::Source, changes, effects)?
                    .map(drop),
                refused => refused,
            };
            if let Err(error) = outcome {
                refused = Some(error);
                break;
            }
            through = *number;
        }
        if through > before {
            self.remember_sender(sender, through);
        }
        Ok(Ok(Answer::DeadLettersStored { through, refused }))
    }

    /// Refuses a dead letter that would displace another, whatever the discard policy, or that would not be kept.
    fn check_keeps_all(&self, message: &Publish) -> Result<(), ApiError> {
        let (subject, state) = (self.stored_subject(&message.subject), self.store.state());
        let config = &self.config;
        let limits = [
            ("max_msgs", config.max_msgs, state.messages + 1),
            (
                "max_bytes",
                config.max_bytes,
                state.bytes + self.size(&subject, message),
            ),
            (
                "max_msgs_per_subject",
                config.max_msgs_per_subject,
                self.store.subject_count(&subject) + 1,
            ),
        ];
        for (name, limit, needed) in limits {
            if limit > 0 && needed > limit.unsigned_abs() {
                return Err(refusal(format!("the stream is full ({name})")));
            }
        }
        match self.has_interest(&subject) {
            true => Ok(()),
            false => Err(refusal(
                "the stream has interest retention and no consumer for the dead letter",
            )),
        }
    }

    fn remember_sender(&mut self, sender: String, number: u64) {
        // A sender needs no identity, so that field holds the time of its last dead letter, zero-padded for sorting.
        let position = Position {
            seq: number,
            identity: format!("{:020}", self.now_ns()),
        };
        if self.copied.insert(sender, position).is_some() || self.copied.len() <= MAX_SENDERS {
            return;
        }
        let senders = self
            .copied
            .iter()
            .filter(|(key, _)| key.starts_with(SENDER_PREFIX));
        if senders.clone().count() > MAX_SENDERS
            && let Some((idlest, _)) = senders.min_by_key(|(_, position)| &position.identity)
        {
            self.copied.remove(&idlest.clone());
        }
    }
}
