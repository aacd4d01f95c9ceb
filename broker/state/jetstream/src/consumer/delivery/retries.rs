//! Ack waits, and the messages that wait for a retry.
//!
//! With scheduling settings, a delivery rate or retry delays, such a message gives up its slot of `max_ack_pending`, so
//! that failing messages do not stop the others.

use crate::consumer::action::Action;
use crate::consumer::config::AckPolicy;
use crate::consumer::progress::{Fact, Hold};
use crate::consumer::redelivery::{deadline_ns, slot_wait_ns};

use super::{Delivery, Step};

/// With this many messages waiting for a retry, no new ones are delivered, unless `max-delayed` is set.
pub const MAX_DELAYED: usize = 200_000;
/// The same for a consumer with retry delays, where an outage makes every message wait.
pub const MAX_DELAYED_WITH_RETRY: usize = 1_000_000;

/// Spreads neighbouring numbers over the whole range, as the SplitMix64 generator does.
fn scatter(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    number ^ (number >> 31)
}

impl Delivery {
    /// The delay after a plain NAK of a message with this delivery count. `None` without retry delays.
    pub(super) fn retry_delay_ns(
        &self,
        now_ns: i64,
        stream_seq: u64,
        deliveries: u32,
    ) -> Option<i64> {
        let delays = self.retry_delays?;
        let random = scatter(scatter(stream_seq) ^ now_ns.unsigned_abs());
        Some(delays.delay_ns(deliveries, random))
    }

    /// The limit on messages that wait for a retry, if `max-delayed` is not set.
    fn default_max_delayed(&self) -> usize {
        match self.retry_delays {
            Some(_) => MAX_DELAYED_WITH_RETRY,
            None => MAX_DELAYED,
        }
    }

    /// Starts a message's ack wait. `deliveries` is its delivery count, which selects the backoff step.
    pub(super) fn start_ack_wait(&mut self, now_ns: i64, stream_seq: u64, deliveries: u32) {
        let wait_ns = slot_wait_ns(&self.config, &self.state, stream_seq, deliveries);
        self.redelivery
            .schedule(stream_seq, now_ns.saturating_add(wait_ns));
    }

    /// Schedules a pending message's redelivery for `due_ns`, and records that in the log for the next leader.
    pub(super) fn set_due(&mut self, stream_seq: u64, due_ns: i64) {
        let pending = self.state.pending().get(&stream_seq);
        let wait_ns = (self.config).ack_wait_of_ns(pending.map_or(1, |it| it.deliveries));
        self.record(Fact::Rescheduled {
            stream_seq,
            time_ns: due_ns.saturating_sub(wait_ns),
        });
        if !self.redelivery.is_queued(stream_seq) {
            self.redelivery.schedule(stream_seq, due_ns);
        }
    }

    /// Queues the messages whose ack wait is over. If `max_deliver` is 1, they are given up at once instead.
    pub(super) fn expire_acks(&mut self, now_ns: i64, out: &mut Vec<Action>) -> Step {
        let (expired, has_more) = self.redelivery.expired(now_ns, &self.config, &self.state);
        let gives_up = self.gives_up_at_once() || self.config.max_deliver == 1;
        for stream_seq in expired {
            if let Some(pending) = self.state.pending().get(&stream_seq).copied() {
                self.note_timeout(stream_seq, pending.deliveries);
            }
            let pending = self.state.pending().get(&stream_seq);
            let due_ns = pending.map_or(now_ns, |pending| deadline_ns(&self.config, pending));
            if due_ns > now_ns {
                self.free_slot(stream_seq);
                self.redelivery.schedule(stream_seq, due_ns);
                continue;
            }
            self.end_delivery(stream_seq);
            if gives_up && self.is_exhausted(stream_seq) {
                self.give_up(now_ns, stream_seq, out);
            } else {
                // Without lanes, `max_ack_pending` still bounds what unresponsive workers are sent.
                if self.scheduler.lanes().is_some() {
                    self.free_slot(stream_seq);
                }
                self.redelivery.queue(stream_seq);
            }
        }
        if has_more { Step::More } else { Step::Idle }
    }

    /// Frees the `max_ack_pending` slot of a message that waits for a retry, and takes the message out of the
    /// redelivery queue. Does nothing once `max-delayed` is reached.
    pub(super) fn free_slot(&mut self, stream_seq: u64) {
        let delayed = self.state.hold_count(Hold::Delayed);
        let has_room = match self.scheduler.lanes() {
            Some(lanes) => lanes
                .settings()
                .max_delayed
                .is_none_or(|max| (delayed as u64) < max),
            None => self.frees_slots_in_stream_order() && delayed < self.default_max_delayed(),
        };
        if has_room && !self.lacks_memory_for_retries() && self.state.hold(stream_seq).is_none() {
            self.redelivery.take(stream_seq);
            let hold = Some(Hold::Delayed);
            self.record(Fact::Held { stream_seq, hold });
        }
    }

    /// Whether a consumer without scheduling settings frees slots. A `max_ack_pending` of 1 is how clients ask for
    /// strict order, and a cumulative ack of a later message would settle the one that waits.
    fn frees_slots_in_stream_order(&self) -> bool {
        (self.throttle.is_some() || self.retry_delays.is_some())
            && self.config.max_ack_pending > 1
            && self.config.ack_policy == AckPolicy::Explicit
    }

    /// Whether so many messages are waiting for a retry that no new message may be delivered.
    pub(super) fn has_too_many_retries(&self) -> bool {
        let Some(lanes) = self.scheduler.lanes() else {
            return false;
        };
        let delayed = self.state.hold_count(Hold::Delayed);
        match lanes.settings().max_delayed {
            Some(max) => delayed as u64 >= max && !self.has_slot(),
            None => delayed >= self.default_max_delayed(),
        }
    }
}
