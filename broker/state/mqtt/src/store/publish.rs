//! From a published message to the log and to its connected recipients. An absent recipient costs nothing.

use bytes::Bytes;

use super::Store;
use super::log::Log;
use super::record::{Entry, Key, NO_KEY, Position, Stored, seq_of};
use super::retained::forwarded_subject;
use crate::binary::pack;
use crate::frame::Push;
use crate::session::{Message, QoS};

/// A session with so much in its queue falls behind, and reads the later messages from the log.
const MAX_QUEUE_ENTRIES: usize = 65_536;
const MAX_QUEUE_BYTES: usize = 32 << 20;
/// So does one with this many entries, while all queues together take a quarter of the store's memory.
const MIN_QUEUE_ENTRIES: usize = 16;
/// The capacity for recipients that is kept between messages.
const SPARE_RECIPIENTS: usize = 1024;
/// The confirmations that wait until the absent sessions are indexed. Further ones count only the sessions known so far.
const MAX_POSTPONED: usize = 10_000;

/// The store is full; nothing was changed.
pub(super) struct Refused;

/// A message to publish.
#[derive(Clone, Copy)]
pub(super) struct Publication<'a> {
    pub message: &'a Message<&'a [u8]>,
    /// Its packed form, if that is at hand.
    pub packed: Option<&'a [u8]>,
    /// [`NO_KEY`] unless it comes from one of the store's own devices. Only their messages are retained.
    pub publisher: Key,
    /// Its publisher cannot try again, so no storage limit applies.
    pub is_admitted: bool,
    /// Other domains do not retain it.
    pub is_local: bool,
}

impl<'a> Publication<'a> {
    pub fn new(message: &'a Message<&'a [u8]>, publisher: Key) -> Publication<'a> {
        Publication {
            message,
            packed: None,
            publisher,
            is_admitted: false,
            is_local: false,
        }
    }

    fn is_retained(&self) -> bool {
        self.message.retain && self.publisher != NO_KEY
    }
}

/// Who gets a message.
#[derive(Default)]
pub(super) struct Audience {
    /// The present sessions and groups, and whether each is sent it without a flight.
    present: Vec<(Key, Entry, bool)>,
    /// How many absent ones there are.
    absent: usize,
    /// Some recipient reads it from the log.
    needs_record: bool,
    /// Some recipient is absent or does not keep up.
    has_backlog: bool,
}

/// A confirmation that waits for the number of absent sessions.
pub(super) struct Postponed {
    reply: Bytes,
    subject: Bytes,
    present: usize,
}

impl Store {
    /// Takes a message from routing.
    pub(super) fn receive_message(
        &mut self,
        log: &dyn Log,
        message: Message<Bytes>,
        confirm: Option<Bytes>,
    ) {
        let result = self.publish(log, Publication::new(&message.borrowed(), NO_KEY));
        let Some(reply) = confirm else {
            return;
        };
        let is_uncounted = self.rebuild.is_some() && message.qos > QoS::AtMostOnce;
        match result {
            Ok(sessions) if is_uncounted && self.postponed.len() < MAX_POSTPONED => {
                self.postponed.push(Postponed {
                    reply,
                    present: sessions - self.index.claims.backlogs(&message.subject),
                    subject: message.subject,
                });
            }
            Ok(sessions) => self.confirm(reply, sessions),
            Err(Refused) => self.round.confirmations.push((reply, None)),
        }
    }

    pub(super) fn confirm_postponed(&mut self) {
        for it in std::mem::take(&mut self.postponed) {
            self.confirm(
                it.reply,
                it.present + self.index.claims.backlogs(&it.subject),
            );
        }
    }

    fn confirm(&mut self, reply: Bytes, sessions: usize) {
        // A summarised interest also brings the messages that only another store wants.
        if sessions > 0 || self.index.claims.interest.is_exact() {
            self.round.confirmations.push((reply, Some(sessions)));
        }
    }

    /// Returns how many sessions get the message. One that must be acknowledged is taken whole or not at all.
    #[inline]
    pub(super) fn publish(
        &mut self,
        log: &dyn Log,
        publication: Publication<'_>,
    ) -> Result<usize, Refused> {
        let message = publication.message;
        if !subject::is_valid_publish(message.subject) {
            return Ok(0);
        }
        let mut audience = self.audience(message, publication.publisher);
        self.check(log, &publication, message.size(), &audience)?;
        let is_used =
            audience.needs_record || !audience.present.is_empty() || publication.is_retained();
        let owned = (is_used && publication.packed.is_none()).then(|| pack(message));
        let lifetime_ms = message.expiry_seconds.map(|it| u64::from(it) * 1000);
        let stored = Stored {
            publisher: publication.publisher,
            // Even with an interval of 0 it reaches who is connected.
            expires_ms: lifetime_ms.map(|ms| self.now_ms + ms.max(1)),
            packed: (publication.packed.or(owned.as_deref())).unwrap_or_default(),
        };
        if message.qos == QoS::AtMostOnce && self.lacks_space(&audience) {
            let recipients = audience.present.len();
            audience.present.retain(|(_, _, is_direct)| *is_direct);
            audience.needs_record = false;
            self.stats.dropped_messages += (recipients - audience.present.len()) as u64;
        }
        let sessions = audience.present.len() + audience.absent;
        self.distribute(message.subject, &stored, audience);
        if publication.is_retained() {
            self.retain(log, &publication, &stored);
        }
        Ok(sessions)
    }

    /// Whether a publish of this size would be taken. Its message needs no payload.
    pub(super) fn admit(
        &mut self,
        log: &dyn Log,
        publication: &Publication<'_>,
        size: usize,
    ) -> Result<(), Refused> {
        let audience = self.audience(publication.message, publication.publisher);
        self.check(log, publication, size, &audience)
    }

    #[inline]
    fn lacks_space(&self, audience: &Audience) -> bool {
        audience.needs_record
            && (self.resources.is_overdrawn
                || audience.has_backlog && self.is_full()
                || self.rebuild.is_some() && self.is_exhausted())
    }

    #[inline]
    fn check(
        &mut self,
        log: &dyn Log,
        publication: &Publication<'_>,
        size: usize,
        audience: &Audience,
    ) -> Result<(), Refused> {
        let message = publication.message;
        let is_refusable = message.qos > QoS::AtMostOnce && !publication.is_admitted;
        let mut copies = usize::from(audience.needs_record);
        let mut lacks_space = self.lacks_space(audience);
        if publication.is_retained() {
            let forwarded = Message {
                subject: &forwarded_subject(message.subject)[..],
                qos: QoS::AtLeastOnce,
                ..Message::default()
            };
            let peers = self.audience(&forwarded, publication.publisher);
            copies += 1 + usize::from(peers.needs_record);
            lacks_space |= peers.has_backlog && self.is_full();
            if is_refusable
                && !message.payload.is_empty()
                && self.retained_growth(log, message.subject, size).is_none()
            {
                self.stats.refused_retained += 1;
                return Err(Refused);
            }
        }
        if !self.fits(message.subject, size, copies) || is_refusable && lacks_space {
            self.stats.refused_publishes += 1;
            return Err(Refused);
        }
        Ok(())
    }

    #[inline]
    fn audience(&mut self, message: &Message<&[u8]>, publisher: Key) -> Audience {
        let mut present = std::mem::take(&mut self.spare_recipients);
        let is_reserved = message.subject.starts_with(b"$");
        for route in self.routes.0.matches(message.subject).plain() {
            let is_own = route.options.no_local && route.key == publisher;
            if is_own && let Some(loaded) = self.sessions.get_mut(&route.key) {
                // Its claim has to pass the message.
                self.changes.outdate(loaded);
            } else if !(is_reserved && route.hides_reserved) {
                let entry = Entry::new(&route.options, message.qos, message.retain);
                present.push((route.key, entry, false));
            }
        }
        subject::work::add(present.len());
        self.steps += present.len() / 16 + self.index.claims.lookup_steps();
        present.sort_by_key(|(key, ..)| *key);
        present.dedup_by(|(key, next, _), (kept_key, kept, _)| {
            if key == kept_key {
                kept.merge(next);
            }
            key == kept_key
        });
        let is_queued = message.qos > QoS::AtMostOnce;
        let absent = match is_queued {
            true => self.index.claims.backlogs(message.subject),
            false => 0,
        };
        let mut needs_record = absent > 0 || is_queued && self.rebuild.is_some();
        let mut has_backlog = absent > 0;
        let lag_bytes = self.lag_bytes();
        present.retain_mut(|(key, entry, is_direct)| {
            let Some(loaded) = self.sessions.get_mut(key) else {
                return false;
            };
            self.changes.outdate(loaded);
            if loaded.session.is_peer && publisher == NO_KEY {
                return false;
            }
            // QoS 0 is queued only to keep its place behind others.
            *is_direct = entry.qos == QoS::AtMostOnce && loaded.is_caught_up();
            needs_record |= !*is_direct;
            has_backlog |= loaded.unread.is_some() || loaded.queue.bytes > lag_bytes;
            true
        });
        Audience {
            present,
            absent,
            needs_record,
            has_backlog,
        }
    }

    #[inline]
    fn distribute(&mut self, subject: &[u8], stored: &Stored<'_>, mut audience: Audience) {
        // An absent session's messages have a record each, so that the subject index can count them.
        let may_join = audience.absent == 0 && self.rebuild.is_none();
        let position =
            (audience.needs_record).then(|| self.writer.append(subject, stored, may_join));
        if let (Some(position), Some(expires_ms)) = (position, stored.expires_ms) {
            self.expiry.add(seq_of(position), expires_ms);
        }
        // Names the message in this round's frames if it has no position.
        self.last_unstored -= 1;
        let max_queued = self.max_memory_bytes() / (8 * size_of::<Entry>());
        for (key, entry, is_direct) in audience.present.drain(..) {
            let Some(loaded) = self.sessions.get_mut(&key) else {
                continue;
            };
            if is_direct {
                if let Some(position) = position {
                    loaded.session.progress.cursor = position + 1;
                    self.changes.note(loaded);
                }
                self.send_direct(key, entry, position.unwrap_or(self.last_unstored), stored);
                continue;
            }
            let Some(position) = position.filter(|_| loaded.unread.is_none()) else {
                continue;
            };
            let queue = &mut loaded.queue;
            let max_entries = match self.queued < max_queued {
                true => MAX_QUEUE_ENTRIES,
                false => MIN_QUEUE_ENTRIES,
            };
            if queue.entries.len() >= max_entries || queue.bytes >= MAX_QUEUE_BYTES {
                loaded.unread = Some(position);
                continue;
            }
            // Otherwise it is ready already, or waits for its window.
            if queue.entries.is_empty() {
                self.ready.insert(key);
            }
            queue.bytes += stored.packed.len();
            queue.entries.push_back(Entry {
                position,
                size: stored.packed.len() as u32,
                ..entry
            });
            self.queued += 1;
        }
        audience.present.shrink_to(SPARE_RECIPIENTS);
        self.spare_recipients = audience.present;
    }

    /// Sends a message with QoS 0, to a session or to a member of a group.
    fn send_direct(&mut self, key: Key, entry: Entry, name: Position, stored: &Stored<'_>) {
        let (owner, entry) = match self.owner(key) {
            Some(owner) => (owner, entry),
            None => match self.choose(key, entry.qos, None) {
                Some((_, owner, options)) => (owner, Entry::new(&options, entry.qos, entry.retain)),
                None => return,
            },
        };
        let Some(edge) = self.edges.get_mut(&owner.edge) else {
            return;
        };
        if !edge.may_receive(stored.packed) {
            self.stats.denied_messages += 1;
            return;
        }
        if !edge.has_pushes() {
            self.touched_edges.insert(owner.edge);
        }
        let (body, bytes) = edge.push_body(name, stored, self.now_ms);
        self.output_bytes += bytes;
        self.output_bytes += edge.push(&Push::Deliver {
            connection: owner.connection,
            body,
            number: 0,
            packet_id: 0,
            qos: entry.qos,
            retain: entry.retain,
            duplicate: false,
            identifiers: entry.identifiers,
        });
    }
}
