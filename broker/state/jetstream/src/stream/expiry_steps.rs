//! Keeps many messages from reaching `max_age` in one command.
//!
//! A command first removes everything that has expired, so that no rule sees such a message. Its work can therefore be
//! limited only by how far the leader moves the cutoff from one command to the next.

use messages::Filters;

use super::StreamMachine;

impl StreamMachine {
    /// The stream time until which at most `messages_max` messages reach `max_age`. `None` if the stream has no more than
    /// that to expire.
    pub fn age_backlog_ns(&self, messages_max: u64) -> Option<i64> {
        if self.config.max_age_ns == 0 || self.store.state().messages <= messages_max {
            return None;
        }
        let everything = Filters::everything();
        let oldest_seq = self.store.next_matching(&everything, self.aged_below)?;
        let seq = self
            .store
            .next_matching(&everything, oldest_seq.saturating_add(messages_max))?;
        Some(self.stored_ns(seq)?.saturating_add(self.config.max_age_ns))
    }

    /// The stream time at which a message was stored; `None` if that cannot be read.
    fn stored_ns(&self, seq: u64) -> Option<i64> {
        let time_ns = self.store.time_of(seq).ok()??;
        Some(self.timeline.stored_at(seq, time_ns))
    }
}
