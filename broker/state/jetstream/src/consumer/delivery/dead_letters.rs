//! Turns failed messages into dead letters, and settles them once the engine has copied them to the dead-letter stream.

use crate::consumer::action::Action;
use crate::consumer::config::dead_letter;
use crate::consumer::detached::Change;
use crate::consumer::progress::Fact;
use crate::consumer::source::MessageSource;

use super::Delivery;

/// With this many dead letters waiting, no new messages are delivered, and further ones keep no termination reason.
pub const MAX_DEAD_LETTERS_WAITING: usize = 10_000;

/// The leader's state for a consumer's dead letters.
#[derive(Debug, Default)]
pub(super) struct Copying {
    /// The consumer has a dead-letter stream.
    is_configured: bool,
    pub(super) error: Option<String>,
    /// The number of the last detached dead letter that the target has confirmed to this leader.
    detached_through: u64,
    /// The stream's count of held messages when this delivery last looked at them.
    held_additions: u64,
}

impl Delivery {
    /// Whether the consumer has a dead-letter stream.
    pub(super) fn has_dead_letter_stream(&self) -> bool {
        self.dead_letters.is_configured
    }

    /// Records that the dead-letter stream has committed the copy of this message.
    pub fn dead_letter_stored(&mut self, stream_seq: u64) {
        if self.state.is_dead(stream_seq) {
            self.record(Fact::DeadLetterStored { stream_seq });
        }
    }

    /// Records that the dead-letter stream has committed the detached dead letters up to this number, except for
    /// `dropped` whose originals are gone.
    pub fn detached_stored(&mut self, through: u64, dropped: u64) {
        self.dead_letters.detached_through = through;
        self.record_change(Change::Copied { through, dropped });
    }

    /// The last number that was passed to [`Delivery::detached_stored`]; 0 if there was none.
    pub fn detached_through(&self) -> u64 {
        self.dead_letters.detached_through
    }

    /// Records that the stream no longer has the message of a waiting dead letter.
    pub fn dead_letter_gone(&mut self, stream_seq: u64) {
        if self.state.is_dead(stream_seq) {
            self.forget(stream_seq, &mut Vec::new());
        }
    }

    /// Ends the wait for the acks of messages that have expired, as if the stream had removed them instead of holding them.
    pub(super) fn forget_held(&mut self, source: &dyn MessageSource, out: &mut Vec<Action>) {
        let seen = self.dead_letters.held_additions;
        let Some(held) = source.held().filter(|it| it.additions != seen) else {
            return;
        };
        self.dead_letters.held_additions = held.additions;
        let pending = self.state.pending().range(held.seqs.span());
        let exhausted = self.state.exhausted().range(held.seqs.span());
        let seqs = (pending.map(|(seq, _)| *seq)).chain(exhausted.map(|(seq, _)| *seq));
        let expired = seqs.filter(|seq| held.seqs.contains(*seq) && !self.state.is_dead(*seq));
        for stream_seq in Vec::from_iter(expired) {
            self.forget(stream_seq, out);
        }
    }

    /// Records the outcome of an attempt to copy dead letters. Returns true if it differs from the previous outcome.
    pub fn set_dead_letter_error(&mut self, error: Option<String>) -> bool {
        std::mem::replace(&mut self.dead_letters.error, error) != self.dead_letters.error
    }

    /// Applies a configuration change. If the dead-letter stream was unset, the waiting dead letters are treated like
    /// other exhausted messages.
    pub(super) fn follow_dead_letter_stream(&mut self, now_ns: i64) {
        self.dead_letters.is_configured = self.config.dead_letter_stream().is_some();
        if let Some(dead) = self.state.dead_letters()
            && !self.dead_letters.is_configured
        {
            let waiting = dead.waiting().iter();
            let waiting = waiting.map(|(seq, letter)| (*seq, letter.termination.is_some()));
            for (stream_seq, is_terminated) in Vec::from_iter(waiting) {
                match is_terminated {
                    true => self.record(Fact::Exhausted { stream_seq }),
                    false => self.block_or_leave(now_ns, stream_seq),
                }
            }
        }
    }

    /// Makes a dead letter of a pending message.
    pub(super) fn add_dead_letter(&mut self, now_ns: i64, stream_seq: u64, reason: Option<&[u8]>) {
        let keeps_reason =
            self.state.dead_letters_waiting() < MAX_DEAD_LETTERS_WAITING && self.freeze.is_none();
        let reason = reason.map(|reason| if keeps_reason { reason } else { &[] });
        // Dead letter numbers are based on the time. Otherwise a stream that was recovered from a lagging replica would
        // reuse numbers, and the target would drop the new dead letters as duplicates.
        let last = self
            .state
            .dead_letters()
            .map_or(0, |dead| dead.last_number());
        self.redelivery.take(stream_seq);
        self.record(Fact::Died {
            stream_seq,
            number: u64::try_from(now_ns).unwrap_or(0).max(last + 1),
            termination: reason.map(|reason| dead_letter::detail(reason).into()),
        });
    }
}
