//! From a published message to the queues of its subscribers. A message is kept once, however many wait for it.

use std::sync::Arc;

use bytes::Bytes;

use super::retained::retained_bytes;
use super::shared::choose;
use super::state::{Alteration, Entry, MessageId, Session, SessionKey, State, Stored};
use super::subscriptions::Members;
use super::token_index::TokenIndex;
use super::{ENTRY_BYTES, MAX_MESSAGE_BYTES, MESSAGE_BYTES, RetainedUpdate, Store};
use crate::binary::pack;
use crate::session::{Filter, Message, Outcome, QoS, SubscriptionOptions};

/// Of the shared subscriptions' filters in one session's entries, so that the session fits one record.
const MAX_SHARE_BYTES: usize = 16 << 20;
/// The capacity for recipients that is kept between messages.
const SPARE_RECIPIENTS: usize = 64;

/// The store is full; nothing was changed.
pub(super) struct Refused;

pub(super) struct Recipient {
    pub session: SessionKey,
    pub qos: QoS,
    pub retain: bool,
    pub identifiers: Vec<u32>,
    pub share: Option<Arc<Filter>>,
    /// It is sent a retained message because it has just subscribed.
    pub is_new_subscriber: bool,
}

impl Recipient {
    #[inline]
    pub fn new(session: SessionKey, options: &SubscriptionOptions, qos: QoS, retain: bool) -> Self {
        Recipient {
            session,
            qos: qos.min(options.qos),
            retain: retain && options.retain_as_published,
            identifiers: match options.identifier {
                0 => Vec::new(),
                identifier => vec![identifier],
            },
            share: None,
            is_new_subscriber: false,
        }
    }
}

fn entry_bytes(entry: &Entry) -> usize {
    ENTRY_BYTES + size_of_val(&*entry.identifiers) + entry.share_bytes()
}

impl Store {
    pub(super) fn index_messages(&mut self) {
        let State {
            sessions,
            messages,
            retained,
            ..
        } = &self.state;
        let mut bytes: usize = (messages.values().map(|it| MESSAGE_BYTES + it.packed.len())).sum();
        self.sweep
            .schedule(messages.values().filter_map(|it| it.expires_ms).min());
        for entry in sessions.values().flat_map(|session| session.entries()) {
            self.stats.queued_messages += 1;
            bytes += entry_bytes(entry);
        }
        for (subject, id) in retained {
            bytes += retained_bytes(subject);
            self.retained_message_bytes += self.packed_size(*id);
            self.retained_token_bytes += TokenIndex::bytes_for(subject);
            self.retained_deadlines.extend(self.deadline_of(*id));
        }
        self.charge(bytes);
    }

    pub(super) fn publish_from(
        &mut self,
        key: SessionKey,
        message: &Message<&[u8]>,
        packed: Option<Bytes>,
        packet_id: u16,
    ) -> Outcome {
        let is_exactly_once = message.qos == QoS::ExactlyOnce;
        if is_exactly_once && self.holds(key, packet_id) {
            return Outcome::Duplicate;
        }
        let dropped = self.stats.dropped_messages;
        let Ok(sessions) = self.publish(message, packed, Some(key)) else {
            return Outcome::QuotaExceeded;
        };
        if is_exactly_once {
            self.alter(key, Alteration::Hold(packet_id));
        }
        match sessions {
            0 if self.stats.dropped_messages == dropped => Outcome::NoSubscribers,
            _ => Outcome::Done,
        }
    }

    pub(super) fn release(&mut self, key: SessionKey, packet_id: u16) -> Outcome {
        if !self.holds(key, packet_id) {
            return Outcome::NotFound;
        }
        self.alter(key, Alteration::Release(packet_id));
        Outcome::Done
    }

    fn holds(&self, key: SessionKey, packet_id: u16) -> bool {
        let session = self.state.sessions.get(&key);
        session.is_some_and(|it| it.unreleased.contains(&packet_id))
    }

    /// Returns how many sessions got the message. One that must be acknowledged is taken whole or not at all.
    /// `packed` is its packed form, if that is at hand.
    pub(super) fn publish(
        &mut self,
        message: &Message<&[u8]>,
        packed: Option<Bytes>,
        from: Option<SessionKey>,
    ) -> Result<usize, Refused> {
        let mut recipients = self.recipients(message, from);
        let wants_retaining = is_retained(message, from) && !message.payload.is_empty();
        let mut queued = recipients.iter().filter(|it| it.qos > QoS::AtMostOnce);
        let lacks_space = self.is_full()
            && (wants_retaining && !self.may_retain(message)
                || queued.any(|it| self.is_overdrawn() || self.owner(it.session).is_none()));
        let is_acknowledged = message.qos > QoS::AtMostOnce;
        if message.size() > MAX_MESSAGE_BYTES || is_acknowledged && lacks_space {
            self.stats.refused_publishes += 1;
            return Err(Refused);
        }
        if is_acknowledged && wants_retaining && !self.may_retain(message) {
            self.stats.refused_retained += 1;
            return Err(Refused);
        }
        let sessions = self.accept(message, packed, from, &mut recipients);
        recipients.shrink_to(SPARE_RECIPIENTS);
        self.spare_recipients = recipients;
        Ok(sessions)
    }

    /// For wills, whose publisher cannot try again.
    pub(super) fn publish_always(&mut self, message: &Message<&[u8]>, from: Option<SessionKey>) {
        let mut recipients = self.recipients(message, from);
        self.accept(message, None, from, &mut recipients);
    }

    fn accept(
        &mut self,
        message: &Message<&[u8]>,
        mut packed: Option<Bytes>,
        from: Option<SessionKey>,
        recipients: &mut Vec<Recipient>,
    ) -> usize {
        let retains = is_retained(message, from);
        if retains {
            let packed = packed.get_or_insert_with(|| pack(message).into());
            self.round.retained.push(RetainedUpdate(packed.clone()));
        }
        self.distribute(message, packed, retains, recipients)
    }

    /// Leaves `recipients` empty.
    pub(super) fn distribute(
        &mut self,
        message: &Message<&[u8]>,
        packed: Option<Bytes>,
        retains: bool,
        recipients: &mut Vec<Recipient>,
    ) -> usize {
        let mut is_kept = false;
        if retains && message.payload.is_empty() {
            self.set_retained(message.subject, None);
        } else if retains {
            is_kept = self.may_retain(message);
            self.stats.refused_retained += u64::from(!is_kept);
        }
        if !is_kept && recipients.is_empty() {
            return 0;
        }
        let lifetime_ms = message.expiry_seconds.map(|it| u64::from(it) * 1000);
        let stored = Stored {
            packed: packed.unwrap_or_else(|| pack(message).into()),
            // Even with an interval of 0 it reaches who is connected.
            expires_ms: lifetime_ms.map(|ms| self.now_ms + ms.max(1)),
            // Until this function ends.
            references: 1,
        };
        self.last_message += 1;
        let id = self.last_message;
        if is_kept || recipients.iter().any(|it| !self.bypasses_queue(it)) {
            self.record.put_message(id, &stored);
        }
        self.charge(MESSAGE_BYTES + stored.packed.len());
        self.state.messages.insert(id, stored);
        if is_kept {
            self.set_retained(message.subject, Some(id));
        }
        // Before any queue grows, so that only a journaled message is queued.
        let direct = Vec::from_iter(recipients.extract_if(.., |it| self.bypasses_queue(it)));
        let mut sessions = direct.len();
        for recipient in direct {
            let key = recipient.session;
            if let Some(entry) = self.entry(id, recipient) {
                self.send_unqueued(key, &entry);
            }
        }
        for recipient in recipients.drain(..) {
            sessions += usize::from(self.enqueue(id, recipient));
        }
        self.dereference(id);
        sessions
    }

    /// QoS 0 is queued only to keep its place behind others.
    fn bypasses_queue(&self, recipient: &Recipient) -> bool {
        let session = || self.state.sessions.get(&recipient.session);
        recipient.qos == QoS::AtMostOnce && session().is_none_or(|it| it.queue.is_empty())
    }

    /// Each subscribing session once, and one member of each shared subscription.
    fn recipients(&mut self, message: &Message<&[u8]>, from: Option<SessionKey>) -> Vec<Recipient> {
        let (state, edges) = (&self.state, &self.edges);
        let (mut recipients, mut groups) = (std::mem::take(&mut self.spare_recipients), 0);
        self.subscriptions.for_each_match(message.subject, |group| {
            groups += 1;
            if !group.filter.share.is_empty() {
                return recipients.extend(choose(
                    group,
                    message.qos,
                    message.retain,
                    state,
                    edges,
                    &[],
                ));
            }
            let mut add = |members: &Members| {
                for (key, it) in members {
                    if !(it.no_local && from == Some(*key)) {
                        recipients.push(Recipient::new(*key, it, message.qos, message.retain));
                    }
                }
            };
            add(&group.connected);
            if message.qos > QoS::AtMostOnce {
                add(&group.offline);
            }
        });
        subject::work::add(recipients.len());
        if groups > 1 {
            recipients.sort_by_key(|it| (it.session, it.share.is_some()));
            recipients.dedup_by(|next, kept| {
                let is_same = next.session == kept.session && next.share.is_none();
                if is_same {
                    kept.qos = kept.qos.max(next.qos);
                    kept.retain |= next.retain;
                    kept.identifiers.append(&mut next.identifiers);
                }
                is_same
            });
        }
        recipients.retain(|it| it.qos > QoS::AtMostOnce || self.owner(it.session).is_some());
        recipients
    }

    fn entry(&self, id: MessageId, recipient: Recipient) -> Option<Entry> {
        Some(Entry {
            message: id,
            size: self.state.messages.get(&id)?.packed.len() as u32,
            qos: recipient.qos,
            retain: recipient.retain,
            identifiers: recipient.identifiers,
            share: recipient.share,
        })
    }

    /// False if the session's queue is full.
    pub(super) fn enqueue(&mut self, id: MessageId, recipient: Recipient) -> bool {
        let (key, is_new_subscriber) = (recipient.session, recipient.is_new_subscriber);
        let Some(entry) = self.entry(id, recipient) else {
            return false;
        };
        let limits = self.limits;
        // What a new subscription is sent is in memory anyway. It has a limit of its own, and displaces no live message.
        // Entries do not tell it from live messages with the retain flag, so those get space for it besides their own.
        let (initial_count, initial_bytes) = match entry.retain {
            true => (
                2 * self.state.retained.len(),
                2 * self.retained_message_bytes,
            ),
            false => (0, 0),
        };
        let is_full = |session: &Session| {
            let (count, bytes) = match entry.retain {
                true => session.retained,
                false => (
                    session.queue.len() + session.flights.len() - session.retained.0,
                    session.queued_bytes - session.retained.1,
                ),
            };
            match is_new_subscriber {
                true => count >= limits.max_retained_messages.saturating_mul(2),
                false => {
                    count.saturating_sub(initial_count) >= limits.max_queued_messages
                        || bytes.saturating_sub(initial_bytes) >= limits.max_queued_bytes
                        || entry.share.is_some() && session.share_bytes >= MAX_SHARE_BYTES
                }
            }
        };
        while self.state.sessions.get(&key).is_none_or(|it| is_full(it)) {
            if !self.drop_expired_head(key) {
                self.stats.dropped_messages += 1;
                return false;
            }
        }
        self.stats.queued_messages += 1;
        self.charge(entry_bytes(&entry));
        self.reference(id);
        self.alter(key, Alteration::Enqueue(entry));
        if self.owner(key).is_some() {
            self.ready.insert(key);
        }
        true
    }

    pub(super) fn is_expired(&self, entry: &Entry) -> bool {
        let stored = self.state.messages.get(&entry.message);
        stored.is_none_or(|it| it.is_expired(self.now_ms))
    }

    pub(super) fn drop_expired_head(&mut self, key: SessionKey) -> bool {
        let head = self
            .state
            .sessions
            .get(&key)
            .and_then(|it| it.queue.front());
        let is_expired = head.is_some_and(|entry| self.is_expired(entry));
        if is_expired {
            self.stats.expired_messages += 1;
            self.alter(key, Alteration::Dequeue);
        }
        is_expired
    }

    /// Takes entries out of a session's queue, and journals the whole session. The caller discards them.
    pub(super) fn withdraw(
        &mut self,
        key: SessionKey,
        is_withdrawn: impl Fn(&Store, &Entry) -> bool,
    ) -> Vec<Entry> {
        let Some(mut session) = self.state.sessions.remove(&key) else {
            return Vec::new();
        };
        let queue = std::mem::take(&mut session.queue).into_iter();
        let (withdrawn, kept): (Vec<_>, Vec<_>) = queue.partition(|it| is_withdrawn(self, it));
        session.queue = kept.into();
        session.recount();
        self.record.put_session(key, &session);
        self.state.sessions.insert(key, session);
        withdrawn
    }

    /// Accounts for an entry that has left its session.
    pub(super) fn discard(&mut self, entry: &Entry) {
        self.stats.queued_messages -= 1;
        self.refund(entry_bytes(entry));
        self.dereference(entry.message);
    }

    pub(super) fn reference(&mut self, id: MessageId) {
        if let Some(stored) = self.state.messages.get_mut(&id) {
            stored.references += 1;
            self.sweep.schedule(stored.expires_ms);
        }
    }

    pub(super) fn dereference(&mut self, id: MessageId) {
        if let Some(stored) = self.state.messages.get_mut(&id) {
            stored.references -= 1;
            if stored.references == 0 {
                let bytes = MESSAGE_BYTES + stored.packed.len();
                self.state.messages.remove(&id);
                self.refund(bytes);
                self.declined.forget(id);
            }
        }
    }
}

/// Messages from routing are not retained: they reach the store only while somebody subscribes.
fn is_retained(message: &Message<&[u8]>, from: Option<SessionKey>) -> bool {
    message.retain && from.is_some()
}
