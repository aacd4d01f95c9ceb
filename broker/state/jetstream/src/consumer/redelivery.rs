//! Tracks which pending messages must be redelivered, and when.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use crate::consumer::config::{AckPolicy, ConsumerConfig};
use crate::consumer::state::{Pending, State};

/// Most deadlines that one call of `expired` examines.
const MAX_EXPIRED: usize = 4096;
/// The number of stale entries that is tolerated without a cleanup.
const SLACK: usize = 64;

/// The deadlines of pending messages, and the queue of messages that are due for redelivery.
///
/// An ack does not remove the message's entries, because that would need a search. Entries that disagree with the state
/// are stale. They are dropped when they reach the front, or when there are too many.
#[derive(Debug, Default)]
pub(super) struct Redelivery {
    deadlines: BinaryHeap<Reverse<(i64, u64)>>,
    /// Tickets and stream sequences in the order of redelivery.
    queue: VecDeque<(u64, u64)>,
    /// Entries from the front of `queue` whose messages have given up their slots, and found none free.
    awaiting_slot: VecDeque<(u64, u64)>,
    /// The current ticket of each queued stream sequence. A queue entry with any other ticket is stale.
    tickets: BTreeMap<u64, u64>,
    last_ticket: u64,
    /// The queued messages whose last delivery was refused. The state cannot show that for a first delivery.
    refused: BTreeSet<u64>,
}

/// How long a message keeps its `max_ack_pending` slot after a delivery. With lanes, this is at most the first ack
/// wait; for the rest of a longer backoff, the message waits without a slot.
pub(super) fn slot_wait_ns(
    config: &ConsumerConfig,
    state: &State,
    stream_seq: u64,
    deliveries: u32,
) -> i64 {
    let wait_ns = config.ack_wait_of_ns(deliveries);
    match state.lanes().is_some() && state.hold(stream_seq).is_none() {
        true => wait_ns.min(config.ack_wait_of_ns(1)),
        false => wait_ns,
    }
}

fn slot_deadline_ns(
    config: &ConsumerConfig,
    state: &State,
    stream_seq: u64,
    pending: &Pending,
) -> i64 {
    let wait_ns = slot_wait_ns(config, state, stream_seq, pending.deliveries);
    pending.time_ns.saturating_add(wait_ns)
}

/// When a message is due for redelivery.
pub(super) fn deadline_ns(config: &ConsumerConfig, pending: &Pending) -> i64 {
    pending
        .time_ns
        .saturating_add(config.ack_wait_of_ns(pending.deliveries))
}

/// Drops the stale entries at the front of a queue, and returns the stream sequence of the first valid one.
fn valid_front(queue: &mut VecDeque<(u64, u64)>, tickets: &BTreeMap<u64, u64>) -> Option<u64> {
    while let Some(&(ticket, stream_seq)) = queue.front() {
        if tickets.get(&stream_seq) == Some(&ticket) {
            return Some(stream_seq);
        }
        queue.pop_front();
    }
    None
}

impl Redelivery {
    pub(super) fn new(config: &ConsumerConfig, state: &State) -> Redelivery {
        let mut redelivery = Redelivery::default();
        redelivery.reschedule(config, state);
        redelivery
    }

    /// Recomputes all deadlines, and drops messages that are no longer pending.
    pub(super) fn reschedule(&mut self, config: &ConsumerConfig, state: &State) {
        subject::work::add(state.pending().len());
        self.tickets
            .retain(|stream_seq, _| state.pending().contains_key(stream_seq));
        self.refused
            .retain(|stream_seq| self.tickets.contains_key(stream_seq));
        if config.ack_policy == AckPolicy::FlowControl {
            // This ack policy has no ack wait.
            return self.deadlines.clear();
        }
        let unqueued = state
            .pending()
            .iter()
            .filter(|(seq, _)| !self.tickets.contains_key(seq) && !state.is_parked(**seq));
        let entries = unqueued
            .map(|(&seq, pending)| Reverse((slot_deadline_ns(config, state, seq, pending), seq)));
        self.deadlines = entries.collect();
    }

    /// Adds a deadline by which the message must be acknowledged.
    pub(super) fn schedule(&mut self, stream_seq: u64, deadline_ns: i64) {
        self.deadlines.push(Reverse((deadline_ns, stream_seq)));
    }

    /// Drops the stale deadlines at the front of the heap, and then calls [`Redelivery::limit`].
    pub(super) fn tidy(&mut self, config: &ConsumerConfig, state: &State) {
        while let Some(&Reverse(entry)) = self.deadlines.peek() {
            if self.is_current(entry, config, state) {
                break;
            }
            self.deadlines.pop();
        }
        self.limit(config, state);
    }

    /// Drops stale entries only once they outnumber the valid ones. For a series of acks, this is cheaper than `tidy`.
    pub(super) fn limit(&mut self, config: &ConsumerConfig, state: &State) {
        if self.deadlines.len() > 2 * state.pending().len() + SLACK {
            self.reschedule(config, state);
        }
        for queue in [&mut self.queue, &mut self.awaiting_slot] {
            if queue.len() > 2 * self.tickets.len() + SLACK {
                queue.retain(|(ticket, seq)| self.tickets.get(seq) == Some(ticket));
            }
        }
    }

    /// Puts a message at the end of the queue, unless it is queued already.
    pub(super) fn queue(&mut self, stream_seq: u64) {
        if !self.tickets.contains_key(&stream_seq) {
            self.last_ticket += 1;
            self.tickets.insert(stream_seq, self.last_ticket);
            self.queue.push_back((self.last_ticket, stream_seq));
        }
    }

    /// Queues every pending message, if the consumer redelivers at all.
    pub(super) fn queue_all(&mut self, config: &ConsumerConfig, state: &State) {
        if config.ack_policy != AckPolicy::FlowControl {
            let alive = state.pending().keys().filter(|seq| !state.is_parked(**seq));
            alive.for_each(|seq| self.queue(*seq));
        }
    }

    /// The message to be sent again next. Without a free slot, only a message that still has its own is returned.
    pub(super) fn front(&mut self, has_slot: bool, state: &State) -> Option<u64> {
        if has_slot && let Some(stream_seq) = valid_front(&mut self.awaiting_slot, &self.tickets) {
            return Some(stream_seq);
        }
        loop {
            let stream_seq = valid_front(&mut self.queue, &self.tickets)?;
            if has_slot || state.hold(stream_seq).is_none() {
                return Some(stream_seq);
            }
            self.awaiting_slot.extend(self.queue.pop_front());
        }
    }

    /// Returns the next queued message that this method has not returned before. It is for a caller that orders
    /// redeliveries itself. The message counts as queued until it is [taken](Redelivery::take).
    pub(super) fn next_announced(&mut self) -> Option<u64> {
        let stream_seq = valid_front(&mut self.queue, &self.tickets)?;
        self.queue.pop_front();
        Some(stream_seq)
    }

    /// Makes [`Redelivery::next_announced`] return every queued message again.
    pub(super) fn announce_all(&mut self) {
        self.awaiting_slot.clear();
        self.queue = (self.tickets.iter().map(|(seq, ticket)| (*ticket, *seq))).collect();
        self.queue.make_contiguous().sort_unstable();
    }

    pub(super) fn is_queued(&self, stream_seq: u64) -> bool {
        self.tickets.contains_key(&stream_seq)
    }

    /// Exempts a queued message from `max_deliver` until it leaves the queue.
    pub(super) fn mark_refused(&mut self, stream_seq: u64) {
        if self.is_queued(stream_seq) {
            self.refused.insert(stream_seq);
        }
    }

    pub(super) fn is_refused(&self, stream_seq: u64) -> bool {
        self.refused.contains(&stream_seq)
    }

    /// Takes a message out of the queue.
    pub(super) fn take(&mut self, stream_seq: u64) {
        self.tickets.remove(&stream_seq);
        self.refused.remove(&stream_seq);
    }

    /// Takes all messages up to `stream_seq` out of the queue.
    pub(super) fn take_through(&mut self, stream_seq: u64) {
        self.tickets = self.tickets.split_off(&(stream_seq + 1));
        self.refused.retain(|refused| *refused > stream_seq);
    }

    /// How many messages are queued.
    pub(super) fn queued(&self) -> usize {
        self.tickets.len()
    }

    /// Removes and returns the messages whose ack wait or [`slot_wait_ns`] is over, in stream order, and whether there are more.
    pub(super) fn expired(
        &mut self,
        now_ns: i64,
        config: &ConsumerConfig,
        state: &State,
    ) -> (Vec<u64>, bool) {
        let mut expired = Vec::new();
        let mut has_more = false;
        for looked_at in 0.. {
            match self.deadlines.peek() {
                Some(&Reverse((deadline_ns, _))) if deadline_ns <= now_ns => {}
                _ => break,
            }
            if looked_at == MAX_EXPIRED {
                has_more = true;
                break;
            }
            if let Some(Reverse(entry)) = self.deadlines.pop()
                && self.is_current(entry, config, state)
            {
                expired.push(entry.1);
            }
        }
        self.tidy(config, state);
        expired.sort_unstable();
        expired.dedup();
        (expired, has_more)
    }

    /// The earliest deadline.
    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.deadlines
            .peek()
            .map(|&Reverse((deadline_ns, _))| deadline_ns)
    }

    fn is_current(&self, entry: (i64, u64), config: &ConsumerConfig, state: &State) -> bool {
        let (at_ns, stream_seq) = entry;
        match state.pending().get(&stream_seq) {
            Some(pending)
                if deadline_ns(config, pending) == at_ns
                    || slot_deadline_ns(config, state, stream_seq, pending) == at_ns =>
            {
                !self.tickets.contains_key(&stream_seq) && !state.is_parked(stream_seq)
            }
            _ => false,
        }
    }
}
