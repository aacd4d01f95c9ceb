//! Keeps a message that kills or hangs its worker from taking the rest of its batch along.
//!
//! A message that has timed out twice is a *suspect*. It is sent to a pull that has received nothing, and that pull
//! then ends as if it had expired. Every response to a suspect admits one more message to such a pull, so the batches
//! double after an outage. The next timeout of a suspect returns them to one.
//!
//! The last delivery of a message that has timed out at all is always alone. It also avoids the subscriptions that still
//! work on other messages.
//!
//! Only the leader has this state.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Delivery, Mode};
use crate::consumer::ack::{AckToken, AckVerb};
use crate::consumer::action::Action;
use crate::consumer::config::{AckPolicy, ConsumerConfig};
use crate::consumer::source::MessageSource;

/// This many timeouts make a message a suspect.
const SUSPECT_TIMEOUTS: u32 = 2;
/// The longest time for which a subscription gets nothing more after a lone suspect: 5 s.
const MAX_RESERVATION_NS: i64 = 5_000_000_000;
/// Most subscriptions that are reserved. Further ones are served as soon as they pull again.
const MAX_RESERVATIONS: usize = 256;
/// Most new messages that are sent between two batches of suspects.
const MAX_NEW_BETWEEN_SUSPECTS: u64 = 1000;
/// Most deliveries without a response whose subscriptions are remembered.
const MAX_UNFINISHED: usize = 4096;
/// The number of stale entries that is tolerated without a cleanup.
const SLACK: usize = 64;

/// Exists once a message has timed out, or waits for a retry in its slot.
#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// By stream sequence. Entries of messages that are neither pending nor redriven are stale.
    failures: BTreeMap<u64, Failures>,
    /// The responses to suspects since a suspect last timed out.
    responses: u64,
    /// By reply subject.
    reservations: BTreeMap<Bytes, Reservation>,
    /// The recent deliveries without a response, by stream sequence, with their reply subjects. They are recorded only
    /// while a message that was redelivered may have a last delivery ahead.
    unfinished: BTreeMap<u64, (Bytes, Reservation)>,
    /// No reservation lasts beyond this time.
    reserved_until_ns: i64,
    /// How many new messages go before the next suspect. Otherwise messages that always time out could take every pull.
    new_messages_due: u64,
    turn: Turn,
}

/// Suspects that get responses share the workers' time equally with new messages.
#[derive(Clone, Copy, Debug, Default)]
enum Turn {
    #[default]
    Undecided,
    New {
        since_ns: i64,
    },
    Suspects {
        until_ns: i64,
    },
}

#[derive(Debug, Default)]
struct Failures {
    timeouts: u32,
    /// The count of the last delivery whose outcome is known.
    last_delivery: u32,
}

/// Keeps further messages from a subscription that has a lone suspect or would get one next, because some clients refill
/// their buffer while they work. It stays after it has lapsed, so that a worker that never responds to failed messages
/// waits only once.
#[derive(Clone, Copy, Debug)]
struct Reservation {
    stream_seq: u64,
    deliveries: u64,
    until_ns: i64,
}

impl Reservation {
    fn of(now_ns: i64, token: &AckToken, config: &ConsumerConfig) -> Reservation {
        let wait_ns = config.ack_wait_of_ns(1).min(MAX_RESERVATION_NS);
        Reservation {
            stream_seq: token.stream_seq,
            deliveries: token.deliveries,
            until_ns: now_ns.saturating_add(wait_ns),
        }
    }
}

impl Isolation {
    pub(super) fn is_reserved(&self, now_ns: i64, reply: &[u8]) -> bool {
        (self.reservations.get(reply)).is_some_and(|it| it.until_ns > now_ns)
    }

    pub(super) fn has_reservations(&self, now_ns: i64) -> bool {
        self.reserved_until_ns > now_ns
    }

    pub(super) fn prefers_new(&self) -> bool {
        self.new_messages_due > 0
    }

    /// After a response to a suspect, lets suspects go first for as long as the last batch of new messages took.
    fn share_time(&mut self, now_ns: i64) {
        if let Turn::New { since_ns } = self.turn {
            let until_ns = now_ns.saturating_add(now_ns.saturating_sub(since_ns));
            self.turn = Turn::Suspects { until_ns };
        }
        match self.turn {
            Turn::Suspects { until_ns } if now_ns < until_ns => self.new_messages_due = 0,
            _ => self.turn = Turn::New { since_ns: now_ns },
        }
    }

    fn reserve(&mut self, reply: &[u8], reservation: Reservation, source: &dyn MessageSource) {
        if self.reservations.contains_key(reply) {
            return;
        }
        self.reservations
            .retain(|reply, _| source.has_interest(reply));
        if self.reservations.len() < MAX_RESERVATIONS {
            self.reserved_until_ns = self.reserved_until_ns.max(reservation.until_ns);
            // A copy does not keep the connection's read buffer alive.
            let reply = Bytes::copy_from_slice(reply);
            self.reservations.insert(reply, reservation);
        }
    }
}

impl Delivery {
    /// Notes that the ack wait of a pending or redriven message has ended. The end of a NAK's delay is no timeout.
    pub(super) fn note_timeout(&mut self, stream_seq: u64, deliveries: u32) {
        let Some(isolation) = self.isolation_for(stream_seq) else {
            return;
        };
        let failures = isolation.failures.entry(stream_seq).or_default();
        if failures.last_delivery == deliveries {
            return;
        }
        failures.last_delivery = deliveries;
        failures.timeouts = (failures.timeouts + 1).min(SUSPECT_TIMEOUTS);
        if failures.timeouts == SUSPECT_TIMEOUTS {
            isolation.responses = 0;
            isolation.turn = Turn::Undecided;
        }
    }

    /// Notes that a pending message waits for the end of a NAK's delay.
    pub(super) fn note_delayed_nak(&mut self, stream_seq: u64) {
        if let Some(pending) = self.state.pending().get(&stream_seq).copied()
            && let Some(isolation) = self.isolation_for(stream_seq)
        {
            let failures = isolation.failures.entry(stream_seq).or_default();
            failures.last_delivery = pending.deliveries;
        }
    }

    /// The state in which to record a message's failure. `None` if the consumer isolates nothing, or if the message has
    /// a hold, which shows that the outcome of its delivery is known.
    fn isolation_for(&mut self, stream_seq: u64) -> Option<&mut Isolation> {
        let isolates =
            matches!(self.mode, Mode::Pull(_)) && self.config.ack_policy == AckPolicy::Explicit;
        if !isolates || self.state.hold(stream_seq).is_some() {
            return None;
        }
        let pending = self.state.pending();
        let redriven = self.state.detached().map(|it| it.redriven());
        let unfinished = pending.len() + redriven.map_or(0, |it| it.len());
        let isolation: &mut Isolation = self.isolation.get_or_insert_default();
        if isolation.failures.len() > 2 * unfinished + SLACK {
            isolation.failures.retain(|seq, _| {
                pending.contains_key(seq) || redriven.is_some_and(|it| it.contains_key(seq))
            });
        }
        Some(isolation)
    }

    /// Notes that a worker has survived a message.
    #[inline]
    pub(super) fn note_response(&mut self, now_ns: i64, token: &AckToken, verb: &AckVerb<'_>) {
        let Some(isolation) = &mut self.isolation else {
            return;
        };
        if matches!(verb, AckVerb::InProgress | AckVerb::Unknown) {
            return;
        }
        let delivery = (token.stream_seq, token.deliveries);
        isolation.unfinished.remove(&token.stream_seq);
        if !isolation.reservations.is_empty() {
            (isolation.reservations).retain(|_, it| (it.stream_seq, it.deliveries) != delivery);
        }
        let Some(failures) = isolation.failures.get(&token.stream_seq) else {
            return;
        };
        if failures.timeouts == SUSPECT_TIMEOUTS {
            isolation.responses += 1;
            isolation.share_time(now_ns);
        }
        if !matches!(verb, AckVerb::Nak { .. }) {
            isolation.failures.remove(&token.stream_seq);
        }
    }

    fn is_last_delivery(&self, deliveries: u32) -> bool {
        self.config.max_deliver > 0 && i64::from(deliveries) >= self.config.max_deliver
    }

    /// The most messages of a pull that gets this delivery. `None` if it needs no isolation.
    #[inline]
    pub(super) fn batch_limit(&self, stream_seq: u64, deliveries: u32) -> Option<u64> {
        let isolation = self
            .isolation
            .as_ref()
            .filter(|_| deliveries > SUSPECT_TIMEOUTS)?;
        let timeouts = isolation.failures.get(&stream_seq)?.timeouts;
        match self.is_last_delivery(deliveries) {
            // One timeout is enough, because those under earlier leaders are unknown.
            true => (timeouts > 0).then_some(1),
            false => (timeouts == SUSPECT_TIMEOUTS).then(|| isolation.responses + 1),
        }
    }

    /// Before an isolated last delivery, reserves the subscriptions that still work on other messages. One of those
    /// could kill the worker, and would take this message along.
    pub(super) fn reserve_busy(
        &mut self,
        now_ns: i64,
        deliveries: u32,
        source: &dyn MessageSource,
    ) {
        if !self.is_last_delivery(deliveries) {
            return;
        }
        let (Some(isolation), Mode::Pull(pulls)) = (&mut self.isolation, &self.mode) else {
            return;
        };
        let mut unfinished = std::mem::take(&mut isolation.unfinished);
        unfinished.retain(|_, (reply, it)| it.until_ns > now_ns && source.has_interest(reply));
        for (reply, reservation) in unfinished.values() {
            // A pull that has messages must end first, because its client may wait for that before it begins.
            if !isolation.reservations.contains_key(reply) && !pulls.is_filling(reply) {
                isolation.reserve(reply, *reservation, source);
            }
        }
        isolation.unfinished = unfinished;
    }

    /// Remembers where a message went, for [`Delivery::reserve_busy`].
    #[inline]
    pub(super) fn note_unfinished(&mut self, now_ns: i64, to: &Bytes, token: &AckToken) {
        let Some(isolation) = &mut self.isolation else {
            return;
        };
        let has_repeated = self.state.redelivered() > self.state.exhausted().len()
            || self.state.redriven_waiting() + self.state.redriven_in_flight() > 0;
        if self.config.max_deliver <= 0 || !has_repeated {
            return isolation.unfinished.clear();
        }
        if isolation.unfinished.len() >= MAX_UNFINISHED {
            isolation.unfinished.pop_first();
        }
        let reservation = Reservation::of(now_ns, token, &self.config);
        (isolation.unfinished).insert(token.stream_seq, (Bytes::copy_from_slice(to), reservation));
    }

    /// Counts a delivery towards the pull at the front of the queue, and ends that pull at `batch_limit`.
    #[inline]
    pub(super) fn count_pulled(
        &mut self,
        now_ns: i64,
        token: &AckToken,
        batch_limit: Option<u64>,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) {
        let Mode::Pull(pulls) = &mut self.mode else {
            return;
        };
        let Some(isolation) = &mut self.isolation else {
            return pulls.delivered(now_ns, out);
        };
        let is_waiting = self.redelivery.queued() > 0;
        let Some(ended) = batch_limit.and_then(|limit| pulls.end_at_limit(limit, out)) else {
            isolation.new_messages_due = match token.deliveries == 1 && is_waiting {
                true => isolation.new_messages_due.saturating_sub(1),
                false => 0,
            };
            return pulls.delivered(now_ns, out);
        };
        isolation.new_messages_due = match is_waiting {
            true => ended.remaining.min(MAX_NEW_BETWEEN_SUSPECTS),
            false => 0,
        };
        if batch_limit == Some(1) {
            self.liveness.isolated += 1;
            let reservation = Reservation::of(now_ns, token, &self.config);
            isolation.reserve(&ended.reply, reservation, source);
        }
    }

    /// When the next reservation lapses, if a pull may be waiting for that.
    pub(super) fn next_reservation_end_ns(&self) -> Option<i64> {
        let seen_ns = self.pace.seen_ns();
        let isolation = self.isolation.as_ref()?;
        if !isolation.has_reservations(seen_ns) || !self.is_wanted() {
            return None;
        }
        let ends = isolation.reservations.values().map(|it| it.until_ns);
        ends.filter(|until_ns| *until_ns > seen_ns).min()
    }
}
