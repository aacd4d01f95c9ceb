//! Handles messages that have reached `max_deliver`, and releases the keys that such messages block.

use crate::consumer::action::{Action, Advisory};
use crate::consumer::config::dead_letter::refusal;
use crate::consumer::progress::{Fact, Hold};
use crate::consumer::source::MessageSource;
use crate::error::ApiError;

use super::Delivery;

/// With this many keys blocked, no new messages are delivered.
pub const MAX_BLOCKED_KEYS: usize = 100_000;

impl Delivery {
    /// Whether a pending message may not be delivered again.
    pub(super) fn is_exhausted(&self, stream_seq: u64) -> bool {
        let limit = self.config.max_deliver;
        let reaches_limit = |deliveries| u64::from(deliveries) >= limit.unsigned_abs();
        limit > 0
            && (self.state.pending().get(&stream_seq))
                .is_some_and(|it| reaches_limit(it.deliveries))
            && self.state.hold(stream_seq) != Some(Hold::Released)
            && !self.redelivery.is_refused(stream_seq)
    }

    /// Whether a message is given up as soon as its last delivery fails. nats-server waits until the message is next to
    /// be sent, but a dead letter or a key should not depend on a pull request, and no retry delay is due.
    pub(super) fn gives_up_at_once(&self) -> bool {
        self.has_dead_letter_stream()
            || self.scheduler.lanes().is_some()
            || self.retry_delays.is_some()
    }

    /// Gives up on an exhausted message. Depending on the settings, it becomes a dead letter, blocks its key, or is
    /// skipped.
    pub(super) fn give_up(&mut self, now_ns: i64, stream_seq: u64, out: &mut Vec<Action>) {
        let pending = self.state.pending().get(&stream_seq);
        let deliveries = pending.map_or(1, |pending| pending.deliveries);
        self.redelivery.take(stream_seq);
        if self.has_dead_letter_stream() {
            self.add_dead_letter(now_ns, stream_seq, None);
        } else {
            self.block_or_leave(now_ns, stream_seq);
        }
        out.push(Action::Advisory(Advisory::MaxDeliveries {
            stream_seq,
            deliveries: u64::from(deliveries),
        }));
    }

    fn blocks_keys(&self) -> bool {
        (self.scheduler.lanes()).is_some_and(|lanes| lanes.settings().blocks)
    }

    pub(super) fn block_or_leave(&mut self, now_ns: i64, stream_seq: u64) {
        if !self.blocks_keys() {
            return self.abandon(now_ns, stream_seq);
        }
        // A blocked message has no ack wait, so its timestamp records when it began to block.
        let (time_ns, hold) = (now_ns, Some(Hold::Blocked));
        self.record(Fact::Rescheduled {
            stream_seq,
            time_ns,
        });
        self.record(Fact::Held { stream_seq, hold });
    }

    /// The messages that block their keys, in stream order.
    pub(super) fn blocked(&self) -> impl Iterator<Item = u64> {
        let holds = self.state.lanes().into_iter().flat_map(|it| it.holds());
        let blocked = holds.filter_map(|(seq, hold)| (*hold == Hold::Blocked).then_some(*seq));
        blocked.take(self.state.hold_count(Hold::Blocked))
    }

    /// Applies a configuration change. If the consumer no longer blocks keys, the blocking messages become dead letters
    /// or are skipped.
    pub(super) fn follow_blocking(&mut self, now_ns: i64) {
        if self.state.hold_count(Hold::Blocked) == 0 || self.blocks_keys() {
            return;
        }
        for stream_seq in Vec::from_iter(self.blocked()) {
            let hold = None;
            self.record(Fact::Held { stream_seq, hold });
            self.set_due(stream_seq, now_ns);
        }
    }

    /// Releases one blocked key, or all, and returns how many. With `retry` the message is delivered once more;
    /// otherwise the key continues with its next message.
    pub fn release(
        &mut self,
        now_ns: i64,
        key: Option<&str>,
        retry: bool,
        source: &dyn MessageSource,
    ) -> Result<u64, ApiError> {
        let settings = self.scheduler.lanes().map(|lanes| lanes.settings());
        let Some(settings) = settings.filter(|settings| settings.order_by.is_some()) else {
            return Err(refusal("the consumer does not order by key"));
        };
        let is_asked = |seq: &u64| {
            let lane = source
                .subject_of(*seq)
                .map(|subject| settings.lane_of(subject));
            key.is_none_or(|key| lane.is_some_and(|lane| String::from_utf8_lossy(&lane) == key))
        };
        let released = Vec::from_iter(self.blocked().filter(is_asked));
        if let Some(key) = key.filter(|_| released.is_empty()) {
            return Err(refusal(format!("key {key:?} is not blocked")));
        }
        for &stream_seq in &released {
            if retry {
                let hold = Some(Hold::Released);
                self.record(Fact::Held { stream_seq, hold });
                self.set_due(stream_seq, now_ns);
            } else {
                self.record(Fact::Exhausted { stream_seq });
            }
        }
        Ok(released.len() as u64)
    }
}
