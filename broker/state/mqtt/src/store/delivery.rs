//! From a session's backlog to its device, within its window, and the device's acknowledgements.

use std::collections::BTreeSet;

use super::backlog::{Next, Reader};
use super::loaded::{ENCODED_ENTRY_BYTES, Loaded};
use super::log::Log;
use super::record::{Entry, Flight, Key, NO_KEY, Owner, seq_of};
use super::{ROUND_BYTES, ROUND_STEPS, Store, TICK_MS};
use crate::frame::Push;
use crate::session::{Outcome, QoS};

/// No further delivery is begun while so many bytes are in flight to a device.
const WINDOW_BYTES: usize = 4 << 20;
/// What each subscription identifier of a flight counts towards that, beyond the first. Every note repeats all flights, so
/// this keeps the notes small.
const IDENTIFIER_WINDOW_BYTES: usize = 64;
/// A round stops delivering when its pushes have so many bytes,
const DELIVERY_BYTES: usize = 2 * ROUND_BYTES;
/// or when it has read so many.
pub(super) const READ_BYTES: usize = 4 * ROUND_BYTES;
/// Deliveries to one session in a round.
const MAX_BURST: usize = 1024;
/// Deliveries of a session take the packet identifiers in rotation.
const PACKET_IDS: u64 = u16::MAX as u64;

/// Sessions and groups that may have something to send.
#[derive(Default)]
pub(super) struct Ready {
    keys: BTreeSet<Key>,
    /// Saves the search when a device sends or is sent several packets in a row.
    last_inserted: Option<Key>,
    last_served: Key,
}

impl Ready {
    #[inline]
    pub fn insert(&mut self, key: Key) {
        if self.last_inserted.replace(key) != Some(key) {
            self.keys.insert(key);
        }
    }

    pub fn extend(&mut self, keys: impl IntoIterator<Item = Key>) {
        self.keys.extend(keys);
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Takes the next in rotation.
    fn pop(&mut self) -> Option<Key> {
        let next = self.keys.range(self.last_served.wrapping_add(1)..).next();
        let key = *next.or(self.keys.first())?;
        self.last_served = key;
        self.last_inserted = None;
        self.keys.take(&key)
    }
}

/// How an attempt to send the next message has ended.
#[derive(PartialEq)]
pub(super) enum Step {
    Taken,
    /// There is more, but not in this round.
    Postponed,
    /// There is no message, or no window for it.
    Stopped,
}

/// Why a flight is pushed.
#[derive(Clone, Copy, PartialEq)]
enum Cause {
    New,
    /// The connection or the channel is new.
    Resumed,
    Overdue,
}

fn packet_id(number: u64) -> u16 {
    (number.saturating_sub(1) % PACKET_IDS + 1) as u16
}

impl Entry {
    /// What it takes of [`WINDOW_BYTES`] while it is in flight.
    #[inline]
    pub(super) fn window_bytes(&self) -> usize {
        self.size as usize + IDENTIFIER_WINDOW_BYTES * self.identifiers.len().saturating_sub(1)
    }
}

impl Loaded {
    /// The index of the flight with this packet identifier.
    #[inline]
    pub fn flight(&self, id: u16) -> Option<usize> {
        let flights = &self.session.progress.flights;
        let oldest = flights.front()?.number;
        // Most devices acknowledge in order.
        if packet_id(oldest) == id {
            return Some(0);
        }
        let ahead = (u64::from(id) + PACKET_IDS - u64::from(packet_id(oldest))) % PACKET_IDS;
        let number = oldest.saturating_add(ahead);
        let index = flights.binary_search_by_key(&number, |it| it.number);
        index.ok().filter(|_| packet_id(number) == id)
    }

    /// How many flights the current channel has carried.
    #[inline]
    fn pushed_flights(&self) -> usize {
        let flights = &self.session.progress.flights;
        match flights.back() {
            Some(last) if last.number > self.pushed => {
                flights.partition_point(|it| it.number <= self.pushed)
            }
            _ => flights.len(),
        }
    }

    /// Whether another flight may begin.
    #[inline]
    pub fn has_window(&self, owner: &Owner, qos: QoS) -> bool {
        let progress = &self.session.progress;
        let count = progress.flights.len();
        let oldest = progress.flights.front();
        // The edge itself settles QoS 0, once it is written. So the device's window does not apply, but its socket does.
        (count < owner.window.into() || qos == QoS::AtMostOnce && count < MAX_BURST)
            && self.pushed_flights() == count
            && self.flight_bytes < WINDOW_BYTES
            && oldest.is_none_or(|it| progress.sent.saturating_sub(it.number) + 1 < PACKET_IDS)
    }
}

impl Store {
    /// A session, and what it needs to read its backlog.
    #[inline]
    pub(super) fn reader<'a>(
        &'a mut self,
        log: &'a dyn Log,
        key: Key,
    ) -> Option<(&'a mut Loaded, Reader<'a>)> {
        let reader = Reader {
            log,
            writer: &mut self.writer,
            changes: &mut self.changes,
            retained_seq: self.retained_seq,
            steps: &mut self.steps,
            queued: &mut self.queued,
        };
        Some((self.sessions.get_mut(&key)?, reader))
    }

    pub(super) fn restart_delivery(&mut self, key: Key) {
        if let Some(loaded) = self.sessions.get_mut(&key) {
            loaded.pushed = 0;
            loaded.waited_ms = 0;
            self.ready.insert(key);
        }
    }

    #[inline]
    pub(super) fn end_flight(&mut self, key: Key, index: usize) -> Option<Entry> {
        let loaded = self.sessions.get_mut(&key)?;
        let Flight { number, entry, .. } = loaded.session.progress.flights.remove(index)?;
        loaded.excluded_flights.remove(&number);
        loaded.stalled.remove(&number);
        loaded.flight_bytes -= entry.window_bytes();
        loaded.waited_ms = 0;
        self.changes.note(loaded);
        self.ready.insert(key);
        Some(entry)
    }

    #[inline]
    pub(super) fn settle(&mut self, key: Key, packet_id: u16) {
        if let Some(index) = self.sessions.get(&key).and_then(|it| it.flight(packet_id)) {
            self.end_flight(key, index);
        }
    }

    /// Ends a flight that has reached the device.
    #[inline]
    pub(super) fn acknowledge(&mut self, log: &dyn Log, key: Key, packet_id: u16) {
        let Some(loaded) = self.sessions.get_mut(&key) else {
            return;
        };
        let Some(index) = loaded.flight(packet_id) else {
            return;
        };
        let flight = &loaded.session.progress.flights[index];
        let position = flight.entry.position;
        let is_excluded = loaded.excluded_flights.contains(&flight.number);
        let may_be_ahead = !loaded.session.withheld.is_empty() && flight.entry.group == NO_KEY;
        if (is_excluded || may_be_ahead)
            && let Some(stored) = self.writer.fetch(log, position)
            && let Some(message) = stored.message()
        {
            if is_excluded {
                loaded.lift_exclusions(message.subject);
                self.changes.save(loaded);
            }
            let from = loaded.session.withheld.get(message.subject);
            if may_be_ahead && from.is_some_and(|from| *from <= position) {
                loaded.note_sent_ahead(position);
                self.changes.save(loaded);
            }
        }
        self.end_flight(key, index);
    }

    pub(super) fn note_received(&mut self, key: Key, packet_id: u16) -> Outcome {
        let Some(loaded) = self.sessions.get_mut(&key) else {
            return Outcome::Detached;
        };
        let index = loaded.flight(packet_id);
        match index.map(|index| &mut loaded.session.progress.flights[index]) {
            Some(flight) if flight.entry.qos == QoS::ExactlyOnce => flight.is_received = true,
            _ => return Outcome::NotFound,
        }
        loaded.waited_ms = 0;
        self.changes.note(loaded);
        Outcome::Done
    }

    fn is_delivery_full(&self) -> bool {
        self.output_bytes >= DELIVERY_BYTES
            || self.writer.read_bytes >= READ_BYTES
            || self.steps >= 2 * ROUND_STEPS
    }

    /// Serves the ready sessions in rotation, so that a busy one cannot use up every round.
    pub(super) fn deliver(&mut self, log: &dyn Log) {
        let mut unfinished = Vec::new();
        while !self.is_delivery_full()
            && self.changes.bytes < 2 * self.round_bytes()
            && let Some(key) = self.ready.pop()
        {
            if !self.deliver_to(log, key) {
                unfinished.push(key);
            }
        }
        self.ready.extend(unfinished);
    }

    /// False if it could send more.
    pub(super) fn deliver_to(&mut self, log: &dyn Log, key: Key) -> bool {
        let Some(loaded) = self.sessions.get(&key).filter(|it| it.is_present) else {
            return true;
        };
        let owner = loaded.session.status.owner;
        if let Some(owner) = owner {
            match self.edges.get_mut(&owner.edge) {
                Some(edge) if edge.is_open() => self.ready.extend(loaded.groups.iter().copied()),
                Some(edge) => {
                    edge.held.iter_mut().for_each(|held| _ = held.insert(key));
                    return true;
                }
                None => return true,
            }
        }
        for _ in 0..MAX_BURST {
            let step = match &owner {
                _ if self.is_delivery_full() => Step::Postponed,
                Some(owner) => self.step(log, key, owner),
                None => self.step_group(log, key),
            };
            if step != Step::Taken {
                return step == Step::Stopped;
            }
        }
        false
    }

    /// Pushes the next flight, or begins one.
    #[inline]
    fn step(&mut self, log: &dyn Log, key: Key, owner: &Owner) -> Step {
        let Some((loaded, mut reader)) = self.reader(log, key) else {
            return Step::Stopped;
        };
        let pushed = loaded.pushed_flights();
        if let Some(flight) = loaded.session.progress.flights.get(pushed) {
            if pushed >= owner.window.into() {
                return Step::Stopped;
            }
            loaded.pushed = flight.number;
            self.awaited.extend((owner.resend_ms > 0).then_some(key));
            self.push_flight(log, key, owner, pushed, Cause::Resumed);
            return Step::Taken;
        }
        let source = match loaded.next(&mut reader) {
            Next::From(source) => source,
            Next::Again => return Step::Taken,
            Next::Later => return Step::Postponed,
            Next::Nothing => return Step::Stopped,
        };
        if !(loaded.peek(source)).is_some_and(|it| loaded.has_window(owner, it.qos)) {
            return Step::Stopped;
        }
        if let Some(entry) = loaded.take(source, &mut reader) {
            self.launch(log, key, owner, entry);
        }
        Step::Taken
    }

    /// Begins a flight, unless the message has expired.
    #[inline]
    pub(super) fn launch(&mut self, log: &dyn Log, key: Key, owner: &Owner, entry: Entry) {
        let stored = self.writer.fetch(log, entry.position);
        let (Some(stored), Some(loaded)) = (stored, self.sessions.get_mut(&key)) else {
            return;
        };
        if stored.is_expired(self.now_ms) {
            self.stats.expired_messages += 1;
            return;
        }
        let seq = seq_of(entry.position);
        // The group's claim may pass the message before this session is refreshed, or the message may expire.
        let needs_pin = entry.group != NO_KEY || stored.expires_ms.is_some();
        if needs_pin && loaded.footprint.pins.last() != Some(&seq) {
            loaded.footprint.pins.push(seq);
            self.index.claims.pin(seq);
        }
        self.changes.note(loaded);
        self.changes.bytes += ENCODED_ENTRY_BYTES;
        let progress = &mut loaded.session.progress;
        let index = progress.flights.len();
        if index == 0 && owner.resend_ms > 0 {
            loaded.waited_ms = 0;
            self.awaited.insert(key);
        }
        progress.sent = progress.sent.saturating_add(1);
        loaded.pushed = progress.sent;
        loaded.flight_bytes += entry.window_bytes();
        progress.flights.push_back(Flight {
            number: progress.sent,
            entry,
            is_received: false,
        });
        self.push_flight(log, key, owner, index, Cause::New);
    }

    pub(super) fn resend_overdue(&mut self, log: &dyn Log) {
        let mut overdue = Vec::new();
        self.awaited.retain(|key| {
            let Some(loaded) = self.sessions.get_mut(key) else {
                return false;
            };
            loaded.waited_ms += TICK_MS;
            let owner = loaded.session.status.owner;
            let is_overdue = |it: &Owner| (1..loaded.waited_ms).contains(&it.resend_ms.into());
            overdue.extend(owner.filter(is_overdue).map(|owner| (*key, owner)));
            owner.is_some() && !loaded.session.progress.flights.is_empty()
        });
        for (key, owner) in overdue {
            if self.is_delivery_full() {
                break;
            }
            let Some(loaded) = self.sessions.get_mut(&key) else {
                continue;
            };
            loaded.waited_ms = 0;
            let flights = loaded.session.progress.flights.iter();
            let pushed = flights.take(loaded.pushed_flights());
            for id in Vec::from_iter(pushed.map(|it| packet_id(it.number))) {
                if let Some(index) = self.sessions.get(&key).and_then(|it| it.flight(id)) {
                    self.push_flight(log, key, &owner, index, Cause::Overdue);
                }
            }
        }
    }

    /// Pushes the stalled flights again.
    pub(super) fn resend_stalled(&mut self, log: &dyn Log, key: Key) {
        let (Some(owner), Some(loaded)) = (self.owner(key), self.sessions.get_mut(&key)) else {
            return;
        };
        for id in std::mem::take(&mut loaded.stalled)
            .into_iter()
            .map(packet_id)
        {
            if let Some(index) = self.sessions.get(&key).and_then(|it| it.flight(id)) {
                self.push_flight(log, key, &owner, index, Cause::Overdue);
            }
        }
    }

    /// Gives up the stalled flights. One with QoS 2 is released, because the device may hold its identifier.
    pub(super) fn drop_stalled(&mut self, log: &dyn Log, key: Key) {
        let stalled = self.sessions.get(&key).map(|it| it.stalled.clone());
        for id in stalled.into_iter().flatten().map(packet_id) {
            if self.note_received(key, id) == Outcome::NotFound {
                self.settle(key, id);
            }
        }
        self.resend_stalled(log, key);
    }

    #[inline]
    fn push_flight(&mut self, log: &dyn Log, key: Key, owner: &Owner, index: usize, cause: Cause) {
        let (Some(loaded), Some(edge)) =
            (self.sessions.get_mut(&key), self.edges.get_mut(&owner.edge))
        else {
            return;
        };
        let flight = &loaded.session.progress.flights[index];
        let qos = flight.entry.qos;
        if qos == QoS::AtMostOnce && cause == Cause::Overdue {
            return;
        }
        if cause != Cause::New {
            loaded.repeated = loaded.repeated.max(flight.number);
        }
        let packet_id = packet_id(flight.number);
        let number = match cause {
            Cause::Overdue => 0,
            _ => flight.number,
        };
        let stored = match flight.is_received {
            true => None,
            false => self.writer.fetch(log, flight.entry.position),
        };
        let Some(stored) = stored else {
            // A retained message has expired or was replaced. With QoS 2 the device may still hold the identifier.
            if qos != QoS::ExactlyOnce {
                return drop(self.end_flight(key, index));
            }
            let release = Push::Release {
                connection: owner.connection,
                number,
                packet_id,
            };
            return self.push(owner.edge, &release);
        };
        if !edge.may_receive(stored.packed) {
            self.stats.denied_messages += 1;
            return self.withhold(log, key, packet_id);
        }
        if !loaded.session.exclusions.is_empty()
            && (stored.message()).is_some_and(|it| loaded.session.has_exclusion(it.subject))
        {
            loaded.excluded_flights.insert(flight.number);
        }
        if !edge.has_pushes() {
            self.touched_edges.insert(owner.edge);
        }
        let duplicate = cause != Cause::New && qos != QoS::AtMostOnce;
        self.has_repeats |= duplicate;
        let (body, bytes) = edge.push_body(flight.entry.position, &stored, self.now_ms);
        self.output_bytes += bytes;
        self.output_bytes += edge.push(&Push::Deliver {
            connection: owner.connection,
            body,
            number,
            packet_id,
            qos,
            retain: flight.entry.retain,
            duplicate,
            identifiers: flight.entry.identifiers.clone(),
        });
    }
}
