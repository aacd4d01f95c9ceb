//! What a store keeps durably, and the changes that its journal consists of.
//!
//! A change either replaces one entity whole or alters it. Replay ignores alterations of entities that it does not know, so it
//! may begin anywhere before a stretch of the journal that replaces every entity; see [`super::checkpoint`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::binary::{Binary, binary};
use crate::id_map::IdMap;
use crate::session::{Filter, NEVER, Outcome, QoS, SubscriptionOptions};

/// The first field of every record.
pub(super) const FORMAT: u16 = 1;
/// Replaces it once a store has issued [tickets](super::tickets).
const FORMAT_WITH_TICKETS: u16 = 2;
/// Marks a [piece](super::pieces) of a record in one of the other formats.
pub(super) const FORMAT_OF_PIECE: u16 = 3;

/// About what the stream adds to each record: a subject, headers and metadata.
const RECORD_OVERHEAD_BYTES: usize = 138;

/// Deliveries of a session take the packet identifiers in rotation.
const PACKET_IDS: u64 = u16::MAX as u64;

pub(super) type SessionKey = u64;
pub(super) type MessageId = u64;
/// Its delay in seconds, and the packed message.
pub(super) type PackedWill = (u32, Box<[u8]>);

/// The result of replaying a journal.
#[derive(Debug, Default, PartialEq)]
pub struct State {
    pub(super) sessions: IdMap<Box<Session>>,
    pub(super) messages: IdMap<Stored>,
    /// By subject.
    pub(super) retained: BTreeMap<Box<[u8]>, MessageId>,
    pub(super) edges: BTreeMap<u64, Progress>,
    /// Bytes of the records that were replayed.
    pub(super) journal_bytes: usize,
    pub(super) has_tickets: bool,
}

#[derive(Debug, PartialEq)]
pub(super) struct Stored {
    /// May be part of a frame; see [`super::pinned`].
    pub packed: Bytes,
    pub expires_ms: Option<u64>,
    /// Queue entries and retained subjects that name it. Not journaled.
    pub references: usize,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Session {
    pub client_id: Box<[u8]>,
    pub status: Status,
    pub subscriptions: Vec<(Arc<Filter>, SubscriptionOptions)>,
    /// QoS 2 publishes of the device that it has not released.
    pub unreleased: BTreeSet<u16>,
    /// The tickets of those that their stream may lack. Journaled as alterations.
    pub tickets: BTreeMap<u16, u64>,
    /// Those that their stream has. Journaled as alterations.
    pub committed: BTreeSet<u16>,
    pub queue: VecDeque<Entry>,
    /// Ordered by number.
    pub flights: VecDeque<Flight>,
    /// The number of the last flight.
    pub sent: u64,
    /// Message bytes of the queue and the flights, and of the flights alone.
    pub queued_bytes: usize,
    pub flight_bytes: usize,
    /// Entries with the retain flag, and their bytes.
    pub retained: (usize, usize),
    /// The sum of [`Entry::share_bytes`].
    pub share_bytes: usize,
    /// The size of the subscriptions' filters.
    pub filter_bytes: usize,
}
binary!(struct Session { client_id, status, subscriptions, unreleased, queue, flights, sent } ..Session::default());

/// What changes when a device connects or disconnects.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Status {
    pub owner: Option<Owner>,
    pub expiry_seconds: u32,
    pub detached_ms: u64,
    pub will: Option<PackedWill>,
}
binary!(struct Status { owner, expiry_seconds, detached_ms, will });

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Owner {
    pub edge: u64,
    pub connection: u64,
    pub window: u16,
    pub resend_ms: u32,
    /// The session existed before this connection.
    pub is_present: bool,
}
binary!(struct Owner { edge, connection, window, resend_ms, is_present });

/// A message for one session.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    pub message: MessageId,
    pub size: u32,
    pub qos: QoS,
    pub retain: bool,
    pub identifiers: Vec<u32>,
    /// The shared subscription that chose this session.
    pub share: Option<Arc<Filter>>,
}
binary!(struct Entry { message, size, qos, retain, identifiers, share });

impl Entry {
    /// The journal repeats the filter with each entry.
    pub fn share_bytes(&self) -> usize {
        self.share.as_ref().map_or(0, |it| it.size())
    }
}

/// An entry that has a packet identifier and may have reached the device.
#[derive(Debug, PartialEq)]
pub(super) struct Flight {
    pub number: u64,
    pub entry: Entry,
    /// The device has sent PUBREC.
    pub is_received: bool,
}
binary!(struct Flight { number, entry, is_received });

/// How far an edge's ops are applied.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Progress {
    /// It uses the tenant's account instead of the system account.
    pub is_remote: bool,
    /// The number of the next op.
    pub applied: u64,
    /// Of the last ops, as far as the edge has not confirmed them.
    pub outcomes: VecDeque<Outcome>,
}
binary!(struct Progress { is_remote, applied, outcomes });

#[derive(Debug)]
pub(super) enum Change {
    Session(SessionKey, Box<Session>),
    EndSession(SessionKey),
    Alter(SessionKey, Alteration),
    /// Its expiry and the packed message. It lives as long as something names it.
    Message(MessageId, Option<u64>, Box<[u8]>),
    Retained(Box<[u8]>, Option<MessageId>),
    Edge(u64, Option<Progress>),
}
binary!(enum Change {
    0 => Session(key, session),
    1 => EndSession(key),
    2 => Alter(key, alteration),
    3 => Message(id, expires_ms, packed),
    4 => Retained(subject, message),
    5 => Edge(edge, progress),
});

#[derive(Debug)]
pub(super) enum Alteration {
    Status(Status),
    Subscribe(Arc<Filter>, SubscriptionOptions),
    Unsubscribe(Arc<Filter>),
    Hold(u16),
    Release(u16),
    Enqueue(Entry),
    /// Removes the first entry of the queue.
    Dequeue,
    /// Makes it a flight.
    Send,
    /// Of the flight with this number.
    Received(u64),
    Settle(u64),
    /// `None` once the publish is committed.
    Ticket(u16, Option<u64>),
}
binary!(enum Alteration {
    0 => Status(status),
    1 => Subscribe(filter, options),
    2 => Unsubscribe(filter),
    3 => Hold(packet_id),
    4 => Release(packet_id),
    5 => Enqueue(entry),
    6 => Dequeue,
    7 => Send,
    8 => Received(number),
    9 => Settle(number),
    10 => Ticket(packet_id, ticket),
});

/// What a record takes of a storage quota. An empty one is not stored.
pub(super) fn stored_size(record: &[u8]) -> usize {
    match record.len() {
        0 => 0,
        bytes => bytes + RECORD_OVERHEAD_BYTES,
    }
}

/// The changes of one round. The `put_` methods write a [`Change`] without owning its parts.
#[derive(Default)]
pub(super) struct Record(pub Vec<u8>);

impl Record {
    pub fn put(&mut self, change: &Change) {
        change.put(self.begin());
    }

    pub fn put_session(&mut self, key: SessionKey, session: &Session) {
        let out = self.begin_change(0, key);
        session.put(out);
        for packet_id in &session.committed {
            self.put_alteration(key, &Alteration::Ticket(*packet_id, None));
        }
        for (packet_id, ticket) in &session.tickets {
            self.put_alteration(key, &Alteration::Ticket(*packet_id, Some(*ticket)));
        }
    }

    pub fn take(&mut self, has_tickets: bool) -> Vec<u8> {
        if has_tickets && let Some(format) = self.0.first_mut() {
            *format = FORMAT_WITH_TICKETS as u8;
        }
        std::mem::take(&mut self.0)
    }

    #[inline]
    pub fn put_alteration(&mut self, key: SessionKey, alteration: &Alteration) {
        let out = self.begin_change(2, key);
        alteration.put(out);
    }

    pub fn put_message(&mut self, id: MessageId, stored: &Stored) {
        let out = self.begin_change(3, id);
        stored.expires_ms.put(out);
        (&stored.packed[..]).put(out);
    }

    #[inline]
    fn begin_change(&mut self, tag: u8, id: u64) -> &mut Vec<u8> {
        let out = self.begin();
        out.push(tag);
        id.put(out);
        out
    }

    #[inline]
    pub fn begin(&mut self) -> &mut Vec<u8> {
        if self.0.is_empty() {
            FORMAT.put(&mut self.0);
        }
        &mut self.0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("the record has format {0}, which needs a newer release")]
    Newer(u16),
    #[error("the record is malformed")]
    Malformed,
}

impl State {
    /// The first pass over a journal. It skips the messages, because most of them may be obsolete.
    pub fn replay(&mut self, record: &[u8]) -> Result<(), ReplayError> {
        self.journal_bytes += stored_size(record);
        self.decode(record, State::apply)
    }

    /// Ends the first pass: adds an empty message for each id in use, and counts its references.
    pub fn count_references(&mut self) {
        let entries = self.sessions.values().flat_map(|it| it.entries());
        let named = entries.map(|entry| &entry.message);
        for id in named.chain(self.retained.values()) {
            if let Some(stored) = self.messages.get_mut(id) {
                stored.references += 1;
            } else {
                let stored = Stored {
                    packed: Bytes::new(),
                    expires_ms: None,
                    references: 1,
                };
                self.messages.insert(*id, stored);
            }
        }
    }

    /// The second pass over a journal. It loads the messages that are in use.
    pub fn load_messages(&mut self, record: &[u8]) -> Result<(), ReplayError> {
        self.decode(record, |state, change| {
            if let Change::Message(id, expires_ms, packed) = change
                && let Some(stored) = state.messages.get_mut(&id)
            {
                (stored.packed, stored.expires_ms) = (packed.into(), expires_ms);
            }
        })
    }

    fn decode(
        &mut self,
        mut record: &[u8],
        apply: fn(&mut State, Change),
    ) -> Result<(), ReplayError> {
        match u16::take(&mut record) {
            Some(FORMAT) => {}
            Some(FORMAT_WITH_TICKETS) => self.has_tickets = true,
            Some(format) if format > FORMAT => return Err(ReplayError::Newer(format)),
            _ => return Err(ReplayError::Malformed),
        }
        while !record.is_empty() {
            apply(
                self,
                Change::take(&mut record).ok_or(ReplayError::Malformed)?,
            );
        }
        Ok(())
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Session(key, mut session) => {
                session.recount();
                self.sessions.insert(key, session);
            }
            Change::EndSession(key) => drop(self.sessions.remove(&key)),
            Change::Alter(key, alteration) => {
                if let Some(session) = self.sessions.get_mut(&key) {
                    session.alter(alteration);
                }
            }
            Change::Message(..) => {}
            Change::Retained(subject, Some(id)) => drop(self.retained.insert(subject, id)),
            Change::Retained(subject, None) => drop(self.retained.remove(&subject)),
            Change::Edge(edge, Some(progress)) => drop(self.edges.insert(edge, progress)),
            Change::Edge(edge, None) => drop(self.edges.remove(&edge)),
        }
    }
}

impl Session {
    /// Returns the entry that it removed, if any.
    #[inline]
    pub fn alter(&mut self, alteration: Alteration) -> Option<Entry> {
        match alteration {
            Alteration::Status(status) => self.status = status,
            Alteration::Subscribe(filter, options) => match self.find(&filter) {
                Ok(at) => self.subscriptions[at].1 = options,
                Err(at) => {
                    self.filter_bytes += filter.size();
                    self.subscriptions.insert(at, (filter, options));
                }
            },
            Alteration::Unsubscribe(filter) => {
                self.subscriptions.remove(self.find(&filter).ok()?);
                self.filter_bytes -= filter.size();
            }
            Alteration::Hold(packet_id) => drop(self.unreleased.insert(packet_id)),
            Alteration::Release(packet_id) => {
                self.unreleased.remove(&packet_id);
                self.committed.remove(&packet_id);
                self.tickets.remove(&packet_id);
            }
            Alteration::Ticket(packet_id, Some(ticket)) => {
                self.tickets.insert(packet_id, ticket);
            }
            Alteration::Ticket(packet_id, None) => {
                self.tickets.remove(&packet_id);
                self.committed.insert(packet_id);
            }
            Alteration::Enqueue(entry) => {
                self.count(&entry, usize::wrapping_add);
                self.queue.push_back(entry);
            }
            Alteration::Dequeue => {
                let entry = self.queue.pop_front()?;
                self.count(&entry, usize::wrapping_sub);
                return Some(entry);
            }
            Alteration::Send => {
                let entry = self.queue.pop_front()?;
                self.sent = self.sent.saturating_add(1);
                self.flight_bytes += entry.size as usize;
                self.flights.push_back(Flight {
                    number: self.sent,
                    entry,
                    is_received: false,
                });
            }
            Alteration::Received(number) => {
                let at = self.position(number)?;
                self.flights[at].is_received = true;
            }
            Alteration::Settle(number) => {
                let entry = self.flights.remove(self.position(number)?)?.entry;
                self.count(&entry, usize::wrapping_sub);
                self.flight_bytes -= entry.size as usize;
                return Some(entry);
            }
        }
        None
    }

    /// An invariant that does not hold, if there is one. Takes constant time.
    #[inline]
    pub fn violation(&self) -> Option<&'static str> {
        let entries = self.queue.len() + self.flights.len();
        let (retained, retained_bytes) = self.retained;
        if self.flight_bytes.max(retained_bytes) > self.queued_bytes || retained > entries {
            Some("a session's flights and retained entries are part of its queue")
        } else if (entries == 0 && self.queued_bytes > 0)
            || (self.flights.is_empty() && self.flight_bytes > 0)
        {
            Some("a session counts only the bytes of its messages")
        } else {
            None
        }
    }

    /// The position of a subscription, or where it belongs.
    pub fn find(&self, filter: &Filter) -> Result<usize, usize> {
        (self.subscriptions).binary_search_by(|(known, _)| (**known).cmp(filter))
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        let flights = self.flights.iter().map(|flight| &flight.entry);
        flights.chain(&self.queue)
    }

    #[inline]
    fn count(&mut self, entry: &Entry, step: fn(usize, usize) -> usize) {
        let size = entry.size as usize;
        self.queued_bytes = step(self.queued_bytes, size);
        self.share_bytes = step(self.share_bytes, entry.share_bytes());
        if entry.retain {
            self.retained = (step(self.retained.0, 1), step(self.retained.1, size));
        }
    }

    pub fn recount(&mut self) {
        self.filter_bytes = self.subscriptions.iter().map(|it| it.0.size()).sum();
        let retained = self.entries().filter(|entry| entry.retain);
        self.retained = retained.fold((0, 0), |sum, it| (sum.0 + 1, sum.1 + it.size as usize));
        self.queued_bytes = self.entries().map(|entry| entry.size as usize).sum();
        self.share_bytes = self.entries().map(Entry::share_bytes).sum();
        self.flight_bytes = self.flights.iter().map(|it| it.entry.size as usize).sum();
    }

    /// Whether the identifier of the next flight is free.
    pub fn has_packet_id(&self) -> bool {
        let oldest = self.flights.front();
        oldest.is_none_or(|it| self.sent.saturating_sub(it.number) + 1 < PACKET_IDS)
    }

    #[inline]
    pub fn flight(&self, packet_id: u16) -> Option<&Flight> {
        let oldest = self.flights.front()?;
        let ahead =
            (u64::from(packet_id) + PACKET_IDS - u64::from(oldest.packet_id())) % PACKET_IDS;
        let flight = &self.flights[self.position(oldest.number.saturating_add(ahead))?];
        (flight.packet_id() == packet_id).then_some(flight)
    }

    #[inline]
    fn position(&self, number: u64) -> Option<usize> {
        // Most devices acknowledge in order.
        if self.flights.front()?.number == number {
            return Some(0);
        }
        (self.flights.binary_search_by_key(&number, |it| it.number)).ok()
    }
}

impl Flight {
    pub fn packet_id(&self) -> u16 {
        (self.number.saturating_sub(1) % PACKET_IDS + 1) as u16
    }
}

impl Status {
    pub fn expires_ms(&self) -> Option<u64> {
        (self.expiry_seconds != NEVER).then(|| self.after(self.expiry_seconds))
    }

    /// When the will is due or the session ends, whichever comes first. `None` while a device is connected.
    pub fn deadline_ms(&self) -> Option<u64> {
        let will = self.will.as_ref().map(|(delay, _)| self.after(*delay));
        let first = will.into_iter().chain(self.expires_ms()).min();
        first.filter(|_| self.owner.is_none())
    }

    fn after(&self, seconds: u32) -> u64 {
        self.detached_ms.saturating_add(u64::from(seconds) * 1000)
    }
}

impl Stored {
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|at| at <= now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn miscounted_bytes_are_a_violation() {
        let mut session = Session::default();
        assert_eq!(session.violation(), None);
        session.queued_bytes = 1;
        assert!(session.violation().is_some());
        (session.queued_bytes, session.retained) = (0, (1, 0));
        assert!(session.violation().is_some());
    }
}
