//! Which member of a shared subscription gets a message, at first and when that member leaves or declines it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::Store;
use super::edges::Edge;
use super::publish::Recipient;
use super::state::{Entry, MessageId, Session, SessionKey, State};
use super::subscriptions::{Group, Members};
use crate::session::{QoS, SubscriptionOptions};

/// Connected members that are compared for one message.
const MAX_CANDIDATES: usize = 16;
/// Beyond this, the refusals of the newest messages are forgotten, and those members are asked again.
const MAX_DECLINES: usize = 100_000;

/// The sessions that have declined each message, sorted. Only a device's own broker knows its permissions.
#[derive(Default)]
pub(super) struct Declined {
    by_message: BTreeMap<MessageId, Vec<SessionKey>>,
    count: usize,
}

impl Declined {
    fn insert(&mut self, message: MessageId, key: SessionKey) {
        while self.count >= MAX_DECLINES
            && let Some((&newest, _)) = self.by_message.last_key_value()
            && self.by_message.len() > 1
        {
            self.forget(newest);
        }
        let keys = self.by_message.entry(message).or_default();
        if let Err(at) = keys.binary_search(&key) {
            keys.insert(at, key);
            self.count += 1;
        }
    }

    fn of(&self, message: MessageId) -> &[SessionKey] {
        self.by_message.get(&message).map_or(&[], Vec::as_slice)
    }

    pub fn forget(&mut self, message: MessageId) {
        self.count -= self
            .by_message
            .remove(&message)
            .map_or(0, |keys| keys.len());
    }
}

impl Store {
    /// Ends a delivery that did not reach the device, and offers a shared one to a member that has not declined it.
    pub(super) fn decline(&mut self, key: SessionKey, packet_id: u16) {
        let flight = self
            .state
            .sessions
            .get(&key)
            .and_then(|it| it.flight(packet_id));
        if let Some(entry) = flight
            .map(|it| it.entry.clone())
            .filter(|it| it.share.is_some())
        {
            self.declined.insert(entry.message, key);
            self.reassign(&entry);
        }
        self.settle(key, packet_id);
    }

    /// Passes what shared subscriptions have queued for a disconnected session to their other members.
    pub(super) fn reassign_shared(&mut self, key: SessionKey) {
        let session = self.state.sessions.get(&key);
        if session.is_some_and(|it| it.queue.iter().any(|entry| entry.share.is_some())) {
            for entry in self.withdraw(key, |_, entry| entry.share.is_some()) {
                if !self.reassign(&entry) && entry.qos > QoS::AtMostOnce {
                    // The session has left the group since, and was its last member.
                    self.stats.dropped_messages += 1;
                }
                self.discard(&entry);
            }
        }
    }

    /// Discards the entries of a session that has ended. Other members get the shared ones, unless that could deliver a QoS 2
    /// message twice.
    pub(super) fn abandon_entries(&mut self, session: &Session) {
        for (position, entry) in session.entries().enumerate() {
            if position >= session.flights.len() || entry.qos != QoS::ExactlyOnce {
                self.reassign(entry);
            }
            self.discard(entry);
        }
    }

    /// False if the entry belongs to no shared subscription that has members.
    fn reassign(&mut self, entry: &Entry) -> bool {
        let share = entry.share.as_ref();
        let group = share.and_then(|filter| self.subscriptions.group_mut(filter));
        let (state, edges) = (&self.state, &self.edges);
        let declined = self.declined.of(entry.message);
        let chosen =
            group.and_then(|it| choose(it, entry.qos, entry.retain, state, edges, declined));
        chosen.map(|it| self.enqueue(entry.message, it)).is_some()
    }
}

/// The next member in rotation that is connected and has no backlog. Failing that, the connected one with the least backlog;
/// failing that, the next one that is offline.
pub(super) fn choose(
    group: &mut Group,
    qos: QoS,
    retain: bool,
    state: &State,
    edges: &BTreeMap<u64, Edge>,
    declined: &[SessionKey],
) -> Option<Recipient> {
    let last = group.last_chosen;
    let backlog = |key: &SessionKey| {
        let session = state.sessions.get(key)?;
        let owner = session.status.owner?;
        let waiting = session.queue.len() + session.flights.len() + 1;
        let is_reachable = edges.get(&owner.edge)?.channel != 0;
        is_reachable.then(|| waiting.saturating_sub(owner.window.into()))
    };
    let connected = rotation(&group.connected, last, declined)
        .filter_map(|member| Some((backlog(member.0)?, member)));
    let mut best: Option<(usize, _)> = None;
    for candidate in connected.take(MAX_CANDIDATES) {
        if best.is_none_or(|(least, _)| candidate.0 < least) {
            best = Some(candidate);
        }
        if candidate.0 == 0 {
            break;
        }
    }
    // A member whose edge has no channel counts as offline.
    let offline = || {
        let next = [&group.connected, &group.offline].map(|members| {
            rotation(members, last, declined).find(|(_, options)| options.qos > QoS::AtMostOnce)
        });
        next.into_iter()
            .flatten()
            .min_by_key(|(key, _)| (**key <= last, **key))
    };
    let (key, options) = best.map(|(_, member)| member).or_else(offline)?;
    let recipient = Recipient {
        share: Some(group.filter.clone()),
        ..Recipient::new(*key, options, qos, retain)
    };
    group.last_chosen = recipient.session;
    Some(recipient)
}

/// The members that have not declined, beginning after `last`.
fn rotation<'a>(
    members: &'a Members,
    last: SessionKey,
    declined: &[SessionKey],
) -> impl Iterator<Item = (&'a SessionKey, &'a SubscriptionOptions)> {
    let later = members.range((Excluded(last), Unbounded));
    later.chain(members.range(..=last)).filter(|(key, _)| {
        subject::work::add(1);
        declined.binary_search(key).is_err()
    })
}
