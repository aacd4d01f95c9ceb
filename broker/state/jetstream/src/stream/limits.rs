//! The stream's limits on number and size of messages.

use messages::{Erase, Filters};

use super::StreamMachine;
use super::ahead::Ahead;
use super::effect::Changes;
use super::publish::Refusal;
use crate::config::Discard;
use crate::error::ApiError;

/// Converts a configured limit to an option. Values below 1 mean no limit.
pub(super) fn limit(value: i64) -> Option<u64> {
    u64::try_from(value).ok().filter(|limit| *limit > 0)
}

const MAX_MESSAGES: &str = "maximum messages exceeded";
const MAX_BYTES: &str = "maximum bytes exceeded";

/// Whether a publish was refused because its stream is at `max_msgs` or `max_bytes`.
pub fn is_full_error(error: &ApiError) -> bool {
    matches!(&*error.description, MAX_MESSAGES | MAX_BYTES)
}

impl StreamMachine {
    /// With the discard policy `new`, refuses a message that would exceed a limit.
    pub(super) fn check_room(
        &self,
        subject: &[u8],
        size: u64,
        rollup: bool,
        ahead: &Ahead,
    ) -> Result<(), Refusal> {
        let has_limit = self.config.discard_new_per_subject
            || self.config.max_msgs > 0
            || self.config.max_bytes > 0;
        if self.config.discard != Discard::New || !has_limit {
            return Ok(());
        }
        let full = |text: &str| Err(ApiError::stream_store_failed(text).into());
        let per_subject = limit(self.config.max_msgs_per_subject);
        let stored = per_subject.map_or(0, |_| self.live_count(subject));
        let replaces = per_subject.is_some_and(|limit| stored >= limit);
        let exceeds = per_subject.is_some_and(|limit| stored + ahead.count(subject) >= limit);
        if exceeds && self.config.discard_new_per_subject && !rollup {
            return full("maximum messages per subject exceeded");
        }
        let (messages, bytes) = self.live_totals();
        if !replaces
            && limit(self.config.max_msgs).is_some_and(|limit| messages + ahead.messages >= limit)
        {
            return full(MAX_MESSAGES);
        }
        if limit(self.config.max_bytes).is_some_and(|limit| bytes + ahead.bytes + size > limit)
            && !(replaces && self.oldest_size(subject)? >= size)
        {
            return full(MAX_BYTES);
        }
        Ok(())
    }

    fn oldest_size(&self, subject: &[u8]) -> Result<u64, messages::Error> {
        self.first_live(subject)
            .map_or(Ok(0), |seq| self.size_to_decide(seq))
    }

    /// Removes the oldest messages of a subject beyond `max_msgs_per_subject`.
    pub(super) fn trim_subject(
        &mut self,
        subject: &[u8],
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        let Some(limit) = limit(self.config.max_msgs_per_subject) else {
            return Ok(());
        };
        while self.live_count(subject) > limit
            && let Some(seq) = self.first_live(subject)
        {
            self.remove(seq, Erase::No, changes)?;
        }
        Ok(())
    }

    /// With the discard policy `old`, removes the oldest messages beyond `max_msgs` and `max_bytes`.
    pub(super) fn trim_stream(&mut self, changes: &mut Changes) -> Result<(), messages::Error> {
        if self.config.discard != Discard::Old {
            return Ok(());
        }
        let (max_msgs, max_bytes) =
            match (limit(self.config.max_msgs), limit(self.config.max_bytes)) {
                (None, None) => return Ok(()),
                (msgs, bytes) => (msgs.unwrap_or(u64::MAX), bytes.unwrap_or(u64::MAX)),
            };
        loop {
            let (messages, bytes) = self.live_totals();
            if messages == 0 || (messages <= max_msgs && bytes <= max_bytes) {
                return Ok(());
            }
            let oldest = match self.held.seqs.is_empty() {
                true => Some(self.store.state().first_seq),
                false => self.next_live(&Filters::everything(), 0),
            };
            let Some(seq) = oldest else {
                return Ok(());
            };
            self.store.remove(seq, Erase::No)?;
            changes.removed(seq, seq);
        }
    }

    /// Enforces all count and size limits on the existing messages, such as after an update lowered them.
    pub(super) fn trim_everything(&mut self, changes: &mut Changes) -> Result<(), messages::Error> {
        let state = self.store.state();
        // An upper bound on one subject's messages, because every other subject has at least one.
        let longest = state.messages - state.num_subjects + 1;
        if let Some(keep) = limit(self.config.max_msgs_per_subject).filter(|keep| *keep < longest) {
            let mut too_long = Vec::new();
            self.store
                .visit_subjects(0..usize::MAX, &mut |subject, count| {
                    if count > keep {
                        too_long.push(subject.to_vec());
                    }
                });
            // Every replica removes messages in the same order.
            too_long.sort_unstable();
            for subject in too_long {
                self.trim_subject(&subject, changes)?;
            }
        }
        self.trim_stream(changes)
    }
}
