//! From a session's queue to its device, within its window, and the device's acknowledgements.

use std::collections::BTreeSet;

use super::state::{Alteration, Entry, Flight, Owner, SessionKey};
use super::{ROUND_BYTES, Store, TICK_MS};
use crate::binary::unpack;
use crate::frame::Push;
use crate::session::{Outcome, QoS};

/// No further delivery is begun while so many bytes are in flight to a device.
const WINDOW_BYTES: usize = 4 << 20;
/// A round stops delivering when its pushes have so many bytes.
const DELIVERY_BYTES: usize = 2 * ROUND_BYTES;
/// Deliveries to one session in a round.
const MAX_BURST: usize = 1024;

/// How a connection is getting on with its session's flights.
#[derive(Default)]
pub(super) struct Pace {
    /// The number of the last flight that the current channel has carried.
    pushed: u64,
    /// Time without an acknowledgement.
    waited_ms: u64,
}

/// Sessions that may have something to send.
#[derive(Default)]
pub(super) struct Ready {
    keys: BTreeSet<SessionKey>,
    /// Saves the search when a device sends or is sent several packets in a row.
    last_inserted: Option<SessionKey>,
    last_served: SessionKey,
}

impl Ready {
    #[inline]
    pub fn insert(&mut self, key: SessionKey) {
        if self.last_inserted.replace(key) != Some(key) {
            self.keys.insert(key);
        }
    }

    pub fn extend(&mut self, keys: impl IntoIterator<Item = SessionKey>) {
        self.keys.extend(keys);
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Takes the next in rotation.
    fn pop(&mut self) -> Option<SessionKey> {
        let next = self.keys.range(self.last_served + 1..).next();
        let key = *next.or(self.keys.first())?;
        (self.last_served, self.last_inserted) = (key, None);
        self.keys.take(&key)
    }
}

/// Why a flight is pushed.
#[derive(Clone, Copy, PartialEq)]
enum Cause {
    New,
    /// The connection or the channel is new.
    Resumed,
    Overdue,
}

impl Store {
    pub(super) fn restart_delivery(&mut self, key: SessionKey) {
        self.paces.remove(&key);
        self.ready.insert(key);
    }

    /// The connection is gone. No other may be sent its QoS 0 flights again.
    pub(super) fn end_delivery(&mut self, key: SessionKey) {
        self.paces.remove(&key);
        let flights = self
            .state
            .sessions
            .get(&key)
            .into_iter()
            .flat_map(|it| &it.flights);
        let once = flights.filter(|it| it.entry.qos == QoS::AtMostOnce);
        for number in once.map(|it| it.number).collect::<Vec<_>>() {
            self.alter(key, Alteration::Settle(number));
        }
    }

    pub(super) fn note_received(&mut self, key: SessionKey, packet_id: u16) -> Outcome {
        match self.acknowledged(key, packet_id) {
            Some((number, QoS::ExactlyOnce)) => {
                self.alter(key, Alteration::Received(number));
                Outcome::Done
            }
            _ => Outcome::NotFound,
        }
    }

    pub(super) fn settle(&mut self, key: SessionKey, packet_id: u16) {
        if let Some((number, _)) = self.acknowledged(key, packet_id) {
            self.alter(key, Alteration::Settle(number));
            self.ready.insert(key);
        }
    }

    /// The number and QoS of the flight that a device has answered.
    fn acknowledged(&mut self, key: SessionKey, packet_id: u16) -> Option<(u64, QoS)> {
        let flight = self.state.sessions.get(&key)?.flight(packet_id)?;
        if let Some(pace) = self.paces.get_mut(&key) {
            pace.waited_ms = 0;
        }
        Some((flight.number, flight.entry.qos))
    }

    /// Serves the ready sessions in rotation, so that a busy one cannot use up every round.
    pub(super) fn deliver(&mut self) {
        let mut unfinished = Vec::new();
        while self.output_bytes < DELIVERY_BYTES
            && let Some(key) = self.ready.pop()
        {
            if !self.deliver_to(key) {
                unfinished.push(key);
            }
        }
        self.ready.extend(unfinished);
    }

    /// False if it could send more.
    fn deliver_to(&mut self, key: SessionKey) -> bool {
        let Some(owner) = self.owner(key) else {
            return true;
        };
        match self.edges.get_mut(&owner.edge) {
            Some(edge) if edge.channel != 0 => {
                if let Some(held) = &mut edge.held {
                    held.insert(key);
                    return true;
                }
            }
            _ => return true,
        }
        if let Some(session) = self.state.sessions.get_mut(&key) {
            let open = usize::from(owner.window).saturating_sub(session.flights.len());
            (session.flights).reserve(session.queue.len().min(open).min(MAX_BURST));
        }
        let mut pace = self.paces.remove(&key).unwrap_or_default();
        let is_finished = (0..MAX_BURST)
            .take_while(|_| self.output_bytes < DELIVERY_BYTES && self.step(key, owner, &mut pace))
            .count()
            < MAX_BURST
            && self.output_bytes < DELIVERY_BYTES;
        if let Some(session) = self.state.sessions.get_mut(&key) {
            if !session.flights.is_empty() {
                self.paces.insert(key, pace);
            } else if session.queue.is_empty() {
                // An idle session keeps no buffers.
                session.queue.shrink_to_fit();
                session.flights.shrink_to_fit();
            }
        }
        is_finished
    }

    /// Pushes the next flight or entry; false if there is none, or the window is full.
    fn step(&mut self, key: SessionKey, owner: Owner, pace: &mut Pace) -> bool {
        let Some(session) = self.state.sessions.get(&key) else {
            return false;
        };
        let pushed = match session.flights.back() {
            Some(last) if last.number > pace.pushed => {
                (session.flights).partition_point(|it| it.number <= pace.pushed)
            }
            _ => session.flights.len(),
        };
        let is_open = pushed < owner.window.into();
        if let Some(flight) = session.flights.get(pushed) {
            if is_open {
                pace.pushed = flight.number;
                self.push_flight(key, owner, pushed, Cause::Resumed);
            }
            return is_open;
        }
        let Some(entry) = session.queue.front() else {
            return false;
        };
        if self.is_expired(entry) {
            return self.drop_expired_head(key);
        }
        // The edge itself settles QoS 0, once it is written. So the device's window does not apply, but its socket does.
        let is_open = is_open || entry.qos == QoS::AtMostOnce && pushed < MAX_BURST;
        if !is_open || session.flight_bytes >= WINDOW_BYTES || !session.has_packet_id() {
            return false;
        }
        pace.pushed = session.sent + 1;
        self.alter(key, Alteration::Send);
        self.push_flight(key, owner, pushed, Cause::New);
        true
    }

    pub(super) fn resend_overdue(&mut self) {
        let mut overdue = Vec::new();
        for (key, pace) in &mut self.paces {
            pace.waited_ms += TICK_MS;
            let owner = self.state.sessions.get(key).and_then(|it| it.status.owner);
            if let Some(owner) = owner
                && (1..pace.waited_ms).contains(&owner.resend_ms.into())
            {
                overdue.push((*key, owner, pace.pushed));
            }
        }
        for (key, owner, pushed) in overdue {
            if self.output_bytes >= DELIVERY_BYTES {
                break;
            }
            let flights = self.state.sessions.get(&key).map(|it| &it.flights);
            let count = flights.map_or(0, |it| it.partition_point(|it| it.number <= pushed));
            (0..count).for_each(|position| self.push_flight(key, owner, position, Cause::Overdue));
            self.paces.entry(key).or_default().waited_ms = 0;
        }
    }

    fn push_flight(&mut self, key: SessionKey, owner: Owner, position: usize, cause: Cause) {
        let flight = |session: &'_ super::state::Session| {
            let flight: &Flight = session.flights.get(position)?;
            let facts = (flight.number, flight.packet_id(), flight.is_received);
            Some((facts, flight.entry.clone()))
        };
        let Some(((number, packet_id, is_received), entry)) =
            self.state.sessions.get(&key).and_then(|it| flight(it))
        else {
            return;
        };
        let is_once = entry.qos == QoS::AtMostOnce;
        if is_once && cause == Cause::Overdue {
            return;
        }
        let number = if cause == Cause::Overdue { 0 } else { number };
        if is_received {
            let release = Push::Release {
                connection: owner.connection,
                number,
                packet_id,
            };
            return self.push(owner.edge, &release);
        }
        let duplicate = cause != Cause::New && !is_once;
        self.has_repeats |= duplicate;
        let may_repeat = !(duplicate && entry.qos == QoS::ExactlyOnce);
        match self.push_entry(owner, entry, number, packet_id, duplicate) {
            true => {}
            false if may_repeat => self.decline(key, packet_id),
            false => self.settle(key, packet_id),
        }
    }

    /// Sends a QoS 0 message, if the device is connected.
    pub(super) fn send_unqueued(&mut self, key: SessionKey, entry: &Entry) {
        if let Some(owner) = self.owner(key) {
            self.push_entry(owner, entry.clone(), 0, 0, false);
        }
    }

    /// False if the links to the device do not permit the message.
    fn push_entry(
        &mut self,
        to: Owner,
        entry: Entry,
        number: u64,
        packet_id: u16,
        duplicate: bool,
    ) -> bool {
        let stored = self.state.messages.get(&entry.message);
        let (Some(edge), Some(stored)) = (self.edges.get_mut(&to.edge), stored) else {
            return true;
        };
        let is_permitted =
            || unpack(&stored.packed).is_some_and(|it| edge.access.may_receive(it.subject));
        if !edge.access.0.is_empty() && !is_permitted() {
            self.stats.denied_messages += 1;
            return false;
        }
        if !edge.has_pushes() {
            self.touched_edges.insert(to.edge);
        }
        // A delivery without a packet id is not queued, and holds no reference.
        let is_only_delivery = packet_id != 0 && stored.references == 1;
        let (body, is_new) = edge.place_body(entry.message, is_only_delivery);
        if is_new {
            let left_ms = stored.expires_ms.map(|at| at.saturating_sub(self.now_ms));
            let left = left_ms.map(|ms| ms.div_ceil(1000) as u32);
            self.output_bytes += edge.push(&Push::Body(&stored.packed, left));
        }
        self.output_bytes += edge.push(&Push::Deliver {
            connection: to.connection,
            body,
            number,
            packet_id,
            qos: entry.qos,
            retain: entry.retain,
            duplicate,
            identifiers: entry.identifiers,
        });
        true
    }
}
