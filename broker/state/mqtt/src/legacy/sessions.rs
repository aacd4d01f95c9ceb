//! The life of a session: connecting, takeover, disconnecting, its will, and its end.

use bytes::Bytes;

use super::state::{Alteration, Change, Owner, Session, SessionKey, Status};
use super::subscriptions::subscription_bytes;
use super::{SESSION_BYTES, Store};
use crate::binary::{pack, unpack};
use crate::frame::Push;
use crate::session::{Closure, Connect, Message};
use crate::sparkplug;

fn session_bytes(session: &Session) -> usize {
    SESSION_BYTES + 2 * session.client_id.len() + will_bytes(&session.status)
}

fn will_bytes(status: &Status) -> usize {
    status.will.as_ref().map_or(0, |(_, packed)| packed.len())
}

impl Store {
    pub(super) fn index_sessions(&mut self) {
        for (key, session) in self.state.sessions.iter() {
            self.by_client_id.insert(session.client_id.clone(), key);
            self.stats.state_bytes += session_bytes(session) as u64;
            for (filter, options) in &session.subscriptions {
                self.subscriptions
                    .insert(filter, key, *options, session.status.owner.is_some());
                self.stats.subscriptions += 1;
                self.stats.state_bytes += subscription_bytes(filter) as u64;
            }
            let deadline = match session.status.owner {
                None => session.status.deadline_ms(),
                Some(owner) => match self.edges.get_mut(&owner.edge) {
                    Some(edge) => edge.sessions.insert(owner.connection, key).and(None),
                    None => Some(0),
                },
            };
            (self.session_deadlines).extend(deadline.map(|at| (at, key)));
        }
        self.stats.connected_sessions =
            self.edges.values().map(|it| it.sessions.len() as u64).sum();
    }

    pub(super) fn connect(&mut self, edge: u64, connection: u64, connect: &Connect<'_>) {
        if let Some(&key) = self.by_client_id.get(connect.client_id) {
            if let Some(owner) = self.owner(key) {
                self.push(
                    owner.edge,
                    &Push::Closed(owner.connection, Closure::TakenOver),
                );
                self.detach(key, true, None);
            }
            self.expire_session(key);
            if connect.clean_start {
                self.end_session(key);
            }
        }
        let known = self.by_client_id.get(connect.client_id).copied();
        let Some(key) = known.or_else(|| self.create_session(connect.client_id)) else {
            self.stats.refused_sessions += 1;
            return self.push(edge, &Push::Closed(connection, Closure::QuotaExceeded));
        };
        let will = connect.will.as_ref();
        let status = Status {
            owner: Some(Owner {
                edge,
                connection,
                window: connect.window.max(1),
                resend_ms: connect.resend_ms,
                is_present: known.is_some(),
            }),
            expiry_seconds: connect.expiry_seconds,
            detached_ms: 0,
            will: will.map(|will| (will.delay_seconds, pack(&will.message))),
        };
        self.local_wills.remove(&key);
        self.update_status(key, |old| *old = status);
        self.announce(key);
        self.restart_delivery(key);
    }

    fn create_session(&mut self, client_id: &[u8]) -> Option<SessionKey> {
        if self.is_overdrawn() || self.state.sessions.len() >= self.limits.max_sessions {
            return None;
        }
        self.last_session += 1;
        let key = self.last_session;
        let session = Session {
            client_id: client_id.into(),
            ..Session::default()
        };
        self.charge(session_bytes(&session));
        self.record.put_session(key, &session);
        self.by_client_id.insert(client_id.into(), key);
        self.state.sessions.insert(key, Box::new(session));
        Some(key)
    }

    #[inline]
    pub(super) fn owner(&self, key: SessionKey) -> Option<Owner> {
        self.state.sessions.get(&key)?.status.owner
    }

    /// Tells a connection that it has its session.
    pub(super) fn announce(&mut self, key: SessionKey) {
        let (Some(session), Some(owner)) = (self.state.sessions.get(&key), self.owner(key)) else {
            return;
        };
        let subscriptions = session.subscriptions.iter();
        let attached = Push::Attached {
            connection: owner.connection,
            is_present: owner.is_present,
            subscriptions: (subscriptions.map(|(it, options)| ((**it).clone(), *options)))
                .collect(),
        };
        self.push(owner.edge, &attached);
    }

    /// Changes a session's status, and the indexes that follow from it.
    pub(super) fn update_status(&mut self, key: SessionKey, update: impl FnOnce(&mut Status)) {
        let Some(old) = self.state.sessions.get(&key).map(|it| it.status.clone()) else {
            return;
        };
        let mut new = old.clone();
        update(&mut new);
        self.unindex_status(key, &old);
        self.refund(will_bytes(&old));
        self.charge(will_bytes(&new));
        (self.session_deadlines).extend(new.deadline_ms().map(|at| (at, key)));
        if let Some(owner) = new.owner
            && let Some(edge) = self.edges.get_mut(&owner.edge)
        {
            let replaced = edge.sessions.insert(owner.connection, key);
            self.stats.connected_sessions += u64::from(replaced.is_none());
        }
        if old.owner.is_some() != new.owner.is_some()
            && let Some(session) = self.state.sessions.get(&key)
        {
            for (filter, options) in &session.subscriptions {
                self.subscriptions
                    .insert(filter, key, *options, new.owner.is_some());
            }
        }
        self.alter(key, Alteration::Status(new));
    }

    fn unindex_status(&mut self, key: SessionKey, status: &Status) {
        (self.session_deadlines).remove(&(status.deadline_ms().unwrap_or(0), key));
        if let Some(owner) = status.owner
            && let Some(edge) = self.edges.get_mut(&owner.edge)
        {
            let removed = edge.sessions.remove(&owner.connection);
            self.stats.connected_sessions -= u64::from(removed.is_some());
        }
    }

    pub(super) fn detach(&mut self, key: SessionKey, publish_will: bool, expiry: Option<u32>) {
        let now_ms = self.now_ms;
        let publish_will = !self.without_will.remove(&key) && publish_will;
        self.end_delivery(key);
        self.update_status(key, |status| {
            status.owner = None;
            status.detached_ms = now_ms;
            status.expiry_seconds = expiry.unwrap_or(status.expiry_seconds);
            status.will = status.will.take().filter(|_| publish_will);
        });
        self.reassign_shared(key);
        self.expire_session(key);
    }

    /// Handles the sessions and retained messages whose time has come.
    pub(super) fn expire(&mut self) {
        while !self.is_round_full()
            && let Some(&(at, key)) = self.session_deadlines.first()
            && at <= self.now_ms
        {
            self.session_deadlines.pop_first();
            match self.owner(key) {
                // Its edge was given up.
                Some(_) => self.detach(key, true, None),
                None => self.expire_session(key),
            }
        }
        self.expire_retained();
    }

    /// Publishes a detached session's will, or ends the session, if that is due.
    fn expire_session(&mut self, key: SessionKey) {
        let Some(status) = self.state.sessions.get(&key).map(|it| &it.status) else {
            return;
        };
        let is_due = |at: Option<u64>| at.is_some_and(|at| at <= self.now_ms);
        if status.owner.is_none() && is_due(status.expires_ms()) {
            self.stats.expired_sessions += u64::from(status.expiry_seconds > 0);
            self.end_session(key);
        } else if is_due(status.deadline_ms()) {
            let will = status.will.clone();
            self.update_status(key, |status| status.will = None);
            self.publish_will(key, will);
        }
    }

    fn end_session(&mut self, key: SessionKey) {
        let Some(session) = self.state.sessions.remove(&key) else {
            return;
        };
        self.record.put(&Change::EndSession(key));
        self.by_client_id.remove(&session.client_id);
        self.unindex_status(key, &session.status);
        self.refund(session_bytes(&session));
        for (filter, _) in &session.subscriptions {
            self.unindex_subscription(key, filter);
        }
        self.abandon_entries(&session);
        self.publish_will(key, session.status.will);
    }

    fn publish_will(&mut self, key: SessionKey, will: Option<(u32, Box<[u8]>)>) {
        let is_local = self.local_wills.remove(&key);
        let Some(will) = will.as_ref().and_then(|(_, packed)| unpack(packed)) else {
            return;
        };
        let stamped = sparkplug::stamp_death(will.subject, will.payload, self.now_ms);
        let will = Message {
            payload: stamped.as_deref().unwrap_or(will.payload),
            ..will
        };
        // A will that is neither retained nor above QoS 0 reaches devices as any plain message does.
        if wire::mqtt::Marks::read(will.headers).is_stored() {
            let updates = self.round.retained.len();
            self.publish_always(&will, Some(key));
            if is_local {
                self.round.retained.truncate(updates);
            }
        }
        let is_source = |name: &[u8]| name == wire::mqtt::SOURCE.as_bytes();
        let headers = wire::headers::without(will.headers, is_source);
        let will = Message {
            headers: &headers[..],
            ..will
        };
        self.output_bytes += will.size();
        (self.round.wills).push(will.map(|part| Bytes::copy_from_slice(part)));
    }
}
