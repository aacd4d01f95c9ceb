//! Shared subscriptions. A group has the backlog, and passes each message to a connected member whose window is open.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::Store;
use super::backlog::{Next, Source};
use super::delivery::Step;
use super::loaded::ENCODED_ENTRY_BYTES;
use super::log::Log;
use super::record::{Entry, Key, Owner, Position, Session, group_key};
use crate::session::{Filter, QoS, SubscriptionOptions};

/// Beyond this, a group forgets who refused its oldest messages, and offers them to those members again.
const MAX_REFUSED_MESSAGES: usize = 10_000;
/// A group passes on nothing new while so many messages wait that no connected member may receive.
const MAX_PARKED: usize = 10_000;

/// What a group has only in memory.
#[derive(Default)]
pub(super) struct Group {
    pub connected: BTreeMap<Key, SubscriptionOptions>,
    last_chosen: Key,
    /// Only a device's own broker knows its permissions.
    refusals: BTreeMap<Position, BTreeMap<Key, Refusal>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Refusal {
    /// The member lacks a permission.
    ForNow,
    /// It cannot take the message.
    ForGood,
}

impl Group {
    /// The connected members, beginning with the one whose turn it is.
    fn rotation(&self) -> impl Iterator<Item = (&Key, &SubscriptionOptions)> {
        let later = self
            .connected
            .range((Excluded(self.last_chosen), Unbounded));
        later.chain(self.connected.range(..=self.last_chosen))
    }
}

impl Store {
    /// Counts a session's subscription in place of its earlier one. The group lasts as long as it has a member.
    pub(super) fn count_member(
        &mut self,
        log: &dyn Log,
        filter: &Filter,
        old: Option<QoS>,
        new: Option<QoS>,
    ) {
        let key = group_key(filter);
        if self.load(log, key).is_none() {
            self.create(key, Session::group(filter));
        }
        let is_present = self.sessions.get(&key).is_some_and(|it| it.is_present);
        // The QoS of the group's own subscription may change.
        if is_present {
            self.unroute(key);
        }
        let members = self.update(key, |group| group.count_member(old, new));
        if is_present {
            self.route(key);
        } else if members == Some(0) {
            self.destroy(key);
        } else if let Some(loaded) = self.sessions.get_mut(&key) {
            loaded.unqueue(&mut self.writer, &mut self.queued);
            self.refresh(key);
        }
    }

    /// Adds a connected member, or updates it.
    pub(super) fn join(
        &mut self,
        log: &dyn Log,
        member: Key,
        filter: &Filter,
        options: SubscriptionOptions,
    ) {
        let key = group_key(filter);
        let Some(loaded) = self.load(log, key) else {
            return;
        };
        let is_present = loaded.is_present;
        if let Some(group) = &mut loaded.group
            && group.connected.insert(member, options).is_none()
            && let Some(member) = self.sessions.get_mut(&member)
        {
            member.groups.push(key);
        }
        if !is_present && let Some(loaded) = self.sessions.get_mut(&key) {
            loaded.session.status.attached = self.writer.end();
            self.activate(log, key);
        }
        self.reoffer_to_member(key, member);
    }

    /// Removes a connected member.
    pub(super) fn part(&mut self, member: Key, key: Key) {
        if let Some(member) = self.sessions.get_mut(&member) {
            member.groups.retain(|it| *it != key);
        }
        let loaded = self.sessions.get_mut(&key);
        if let Some(group) = loaded.and_then(|it| it.group.as_mut())
            && group.connected.remove(&member).is_some()
        {
            match group.connected.is_empty() {
                true => self.deactivate(key),
                false => self.ready.insert(key),
            }
        }
    }

    /// Forgets what a member has refused.
    pub(super) fn reoffer_to_member(&mut self, key: Key, member: Key) {
        if let Some(loaded) = self.sessions.get_mut(&key)
            && let Some(group) = &mut loaded.group
        {
            group
                .refusals
                .values_mut()
                .for_each(|it| _ = it.remove(&member));
            loaded.parked = 0;
            self.ready.insert(key);
        }
    }

    /// Returns a member's flight to its group. If the group has ended, the member keeps it.
    pub(super) fn give_back(
        &mut self,
        log: &dyn Log,
        member: Key,
        index: usize,
        refusal: Option<Refusal>,
    ) {
        let flights = self
            .sessions
            .get(&member)
            .map(|it| &it.session.progress.flights);
        let Some(flown) = flights.and_then(|it| Some(it.get(index)?.entry.clone())) else {
            return;
        };
        if self.load(log, flown.group).is_none() {
            return;
        }
        self.end_flight(member, index);
        let stored = self.writer.fetch(log, flown.position);
        let (Some(message), Some(loaded)) = (
            stored.and_then(|it| it.message()),
            self.sessions.get_mut(&flown.group),
        ) else {
            return;
        };
        let entry = Entry {
            position: flown.position,
            size: flown.size,
            qos: message.qos,
            retain: message.retain,
            ..Entry::default()
        };
        let listed = &mut loaded.session.listed;
        let index = listed.partition_point(|it| it.position < entry.position);
        listed.insert(index.max(loaded.parked), entry);
        if let (Some(group), Some(refusal)) = (&mut loaded.group, refusal) {
            if group.refusals.len() >= MAX_REFUSED_MESSAGES {
                group.refusals.pop_first();
            }
            let refusals = group.refusals.entry(flown.position).or_default();
            refusals.insert(member, refusal);
        }
        self.changes.save(loaded);
        self.ready.insert(flown.group);
    }

    /// The next member in rotation that can be sent a message now. Without a position, the message needs no window.
    pub(super) fn choose(
        &mut self,
        key: Key,
        qos: QoS,
        position: Option<Position>,
    ) -> Option<(Key, Owner, SubscriptionOptions)> {
        let group = self.sessions.get(&key)?.group.as_ref()?;
        let refusals = position.and_then(|it| group.refusals.get(&it));
        let chosen = group.rotation().find_map(|(key, options)| {
            subject::work::add(1);
            let member = self.sessions.get(key)?;
            let owner = member.session.status.owner?;
            let is_free = self.edges.get(&owner.edge)?.is_open()
                && (position.is_none() || member.has_window(&owner, qos.min(options.qos)))
                && refusals.is_none_or(|it| !it.contains_key(key));
            is_free.then_some((*key, owner, *options))
        })?;
        self.sessions.get_mut(&key)?.group.as_mut()?.last_chosen = chosen.0;
        Some(chosen)
    }

    pub(super) fn step_group(&mut self, log: &dyn Log, key: Key) -> Step {
        let max_parked = MAX_PARKED.min(self.max_record_bytes() / ENCODED_ENTRY_BYTES);
        let now_ms = self.now_ms;
        let max_absence_ms = self.limits.max_absence_ms;
        let Some((loaded, mut reader)) = self.reader(log, key) else {
            return Step::Stopped;
        };
        let source = match loaded.next(&mut reader) {
            Next::From(Source::Queue) if loaded.parked >= max_parked => return Step::Stopped,
            Next::From(source) => source,
            Next::Again => return Step::Taken,
            Next::Later | Next::Nothing => return Step::Stopped,
        };
        let (Some(entry), Some(group)) = (loaded.peek(source), &loaded.group) else {
            return Step::Stopped;
        };
        let qos = entry.qos;
        let position = entry.position;
        if source == Source::Listed
            && let Some(refusals) = group.refusals.get(&position)
            && group.connected.keys().all(|it| refusals.contains_key(it))
        {
            let unable = refusals.values().filter(|it| **it == Refusal::ForGood);
            let members = loaded.session.members.unwrap_or_default();
            if qos == QoS::AtMostOnce || unable.count() as u64 >= members.all {
                loaded.take(source, &mut reader);
            } else {
                loaded.note_denial(position, now_ms, max_absence_ms);
                reader.changes.save(loaded);
                loaded.parked += 1;
            }
            return Step::Taken;
        }
        let Some((member, owner, options)) = self.choose(key, qos, Some(position)) else {
            return Step::Stopped;
        };
        let reader = self.reader(log, key);
        if let Some(taken) =
            reader.and_then(|(loaded, mut reader)| loaded.take(source, &mut reader))
        {
            let entry = Entry {
                position,
                size: taken.size,
                group: key,
                ..Entry::new(&options, qos, taken.retain)
            };
            self.launch(log, member, &owner, entry);
        }
        Step::Taken
    }

    /// False if there is no such group.
    pub(super) fn discard_backlog(&mut self, log: &dyn Log, filter: &Filter) -> bool {
        let key = group_key(filter);
        let end = self.writer.end();
        let Some(loaded) = self.load(log, key) else {
            return false;
        };
        loaded.session.listed.clear();
        loaded.session.progress.cursor = end;
        loaded.parked = 0;
        if let Some(loaded) = self.sessions.get_mut(&key) {
            loaded.unqueue(&mut self.writer, &mut self.queued);
        }
        self.ready.insert(key);
        // An imported group may have no members.
        self.count_member(log, filter, None, None);
        true
    }
}
