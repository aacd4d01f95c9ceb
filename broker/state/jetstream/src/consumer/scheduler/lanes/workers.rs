//! Prevents a second worker from getting a key while the first worker is within its ack wait.
//!
//! A pending message keeps its key busy. While a worker is processing the message, an earlier worker may settle it or
//! the stream may remove it. A [`Lease`] then keeps the key busy instead.

use super::{LaneScheduler, Status, first_place};
use crate::consumer::config::ConsumerConfig;
use crate::consumer::progress::{Fact, Hold, LaneKey, Lease};
use crate::consumer::redelivery::deadline_ns;
use crate::consumer::scheduler::Context;
use crate::consumer::source::MessageSource;
use crate::consumer::state::{Pending, State};

/// Whether a worker may still be processing the message, according to the replicated state. During a long backoff a
/// message gives up its slot before its ack wait ends.
pub(super) fn may_have_worker(stream_seq: u64, cx: &Context<'_>) -> bool {
    let has_long_wait =
        |it: &Pending| cx.config.ack_wait_of_ns(it.deliveries) > cx.config.ack_wait_of_ns(1);
    match cx.state.hold(stream_seq) {
        None => !cx.state.is_dead(stream_seq),
        Some(Hold::Delayed) => cx
            .state
            .pending()
            .get(&stream_seq)
            .is_some_and(has_long_wait),
        Some(Hold::Blocked | Hold::Released) => false,
    }
}

impl LaneScheduler {
    /// Records that a message's last delivery got a response, timed out, or reached no worker.
    pub(in crate::consumer) fn end_delivery(&mut self, stream_seq: u64) {
        if let Some(tracked) = self.tracked.get_mut(&stream_seq) {
            tracked.has_worker = false;
        }
    }

    /// The leases to record before `fact` is applied. If `fact` acknowledges or removes a message that a worker is
    /// still processing, a lease keeps the message's lane occupied.
    pub(in crate::consumer) fn leases_before(
        &self,
        fact: &Fact,
        config: &ConsumerConfig,
        state: &State,
    ) -> Vec<Fact> {
        let settled = match *fact {
            Fact::Acked { stream_seq, count } => stream_seq..stream_seq + count,
            Fact::Exhausted { stream_seq } | Fact::DeadLetterStored { stream_seq } => {
                stream_seq..stream_seq + 1
            }
            Fact::Purged { first_seq } => 0..first_seq,
            _ => return Vec::new(),
        };
        let leases = self
            .tracked
            .range(settled)
            .filter_map(|(&stream_seq, tracked)| {
                let lane = tracked.lane.as_ref().filter(|_| tracked.has_worker)?;
                let pending = state.pending().get(&stream_seq)?;
                let lease = Some(Lease {
                    lane: lane.clone(),
                    deliveries: pending.deliveries,
                    until_ns: deadline_ns(config, pending),
                });
                Some(Fact::Leased { stream_seq, lease })
            });
        leases.collect()
    }

    /// Whether a message with this subject can be sent without sharing its key with another.
    pub(in crate::consumer) fn is_key_free(&self, subject: &[u8]) -> bool {
        let lane = self.lanes.get(&*self.settings.lane_of(subject));
        self.rebuilt_at.is_none() && lane.is_none_or(|lane| lane.unsettled == 0)
    }

    /// With `order_by`: takes the next message of a free key out of its queue, and returns the key. The caller must lease
    /// it, because the end of the lease queues that message again.
    pub(in crate::consumer) fn withdraw_key(
        &mut self,
        subject: &[u8],
        source: &dyn MessageSource,
    ) -> Option<LaneKey> {
        self.settings.order_by.as_ref()?;
        let key = LaneKey::from(&*self.settings.lane_of(subject));
        if let Some(waiting) = self.lanes.get_mut(&key).and_then(|it| it.waiting.as_mut())
            && waiting.status == Status::Queued
        {
            waiting.status = Status::Idle;
            let subject = source.subject_of(waiting.head).unwrap_or_default();
            let place = first_place(&self.settings, waiting.head, subject);
            self.queues.remove(self.settings.tenant_of(subject), place);
            self.groups.head_left(subject);
        }
        Some(key)
    }

    pub(super) fn follow_lease(&mut self, stream_seq: u64, lease: Option<&Lease>) {
        match lease {
            Some(_) if self.leased.contains_key(&stream_seq) => {}
            Some(lease) => {
                let (key, lane) = self.lane(&lease.lane);
                lane.unsettled += 1;
                self.leased.insert(stream_seq, key);
            }
            None => {
                let key = self.leased.remove(&stream_seq);
                self.settling.extend(key.map(|key| (self.barrier + 1, key)));
            }
        }
    }
}
