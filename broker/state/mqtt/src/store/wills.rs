//! Publishes wills.
//!
//! The wills of a failed broker's devices are due only when its edge times out. By then a device may be back under another
//! client id, and its old will would report it as offline.

use ahash::AHashMap;
use bytes::Bytes;

use super::Store;
use super::edges::Edge;
use super::log::{Log, RETAINED, prefixed};
use super::publish::Publication;
use super::record::{Key, PackedWill, Position};
use crate::binary::unpack;
use crate::session::Message;
use crate::sparkplug;

impl Store {
    pub(super) fn publish_will(&mut self, log: &dyn Log, key: Key, will: Option<PackedWill>) {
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
            let publication = Publication {
                is_admitted: true,
                is_local,
                ..Publication::new(&will, key)
            };
            self.publish(log, publication).ok();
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

    pub(super) fn will_of(&self, key: Key) -> Option<Message<&[u8]>> {
        unpack(&self.sessions.get(&key)?.session.status.will.as_ref()?.1)
    }

    fn created(&self, key: Key) -> Position {
        self.sessions.get(&key).map_or(0, |it| it.session.created)
    }

    fn would_replace_newer(&self, log: &dyn Log, edge: &Edge, will: &Message<&[u8]>) -> bool {
        let retained = || log.last(&prefixed(RETAINED, will.subject));
        will.retain
            && self.retained_seq >= edge.silent_from_seq
            && retained().is_some_and(|it| it.seq >= edge.silent_from_seq)
    }

    /// Removes the wills of a silent edge that would replace a message which was retained since. That is committed,
    /// whereas the next leader could not tell when the edge fell silent.
    pub(super) fn drop_superseded_wills(&mut self, log: &dyn Log, id: u64) {
        let Some(edge) = self.edges.get(&id) else {
            return;
        };
        let mut keys = Vec::from_iter(edge.sessions.values().copied());
        keys.retain(|key| {
            (self.will_of(*key)).is_some_and(|will| self.would_replace_newer(log, edge, &will))
        });
        for key in keys {
            // The others follow at the next check.
            if self.changes.bytes >= 2 * self.round_bytes() {
                return;
            }
            let will = self.update(key, |session| session.status.will.take());
            if let (Some(owner), Some(will), Some(edge)) =
                (self.owner(key), will.flatten(), self.edges.get_mut(&id))
            {
                edge.superseded_wills.push((owner.connection, will));
            }
        }
    }

    /// Gives the wills back to the devices of an edge that turns out to be alive.
    pub(super) fn restore_superseded_wills(&mut self, id: u64) {
        let edge = self.edges.get_mut(&id);
        let wills = edge.map(|edge| std::mem::take(&mut edge.superseded_wills));
        for (connection, will) in wills.into_iter().flatten() {
            let edge = self.edges.get(&id);
            if let Some(&key) = edge.and_then(|edge| edge.sessions.get(&connection)) {
                self.update(key, |session| session.status.will = Some(will));
            }
        }
    }

    /// The sessions of edges that were just removed whose will is out of date: it would replace a message that was retained
    /// after the edge fell silent, or a newer session is connected with the same will.
    pub(super) fn outdated_wills(&self, log: &dyn Log, removed: &[Edge]) -> Vec<Key> {
        let mut outdated = Vec::new();
        let mut others = AHashMap::<_, Vec<_>>::new();
        for edge in removed {
            for &key in edge.sessions.values() {
                match self.will_of(key) {
                    Some(will) if self.would_replace_newer(log, edge, &will) => outdated.push(key),
                    Some(will) => (others.entry((will.subject, will.payload)).or_default())
                        .push((self.created(key), key)),
                    None => {}
                }
            }
        }
        if others.is_empty() {
            return outdated;
        }
        for sessions in others.values_mut() {
            sessions.sort_unstable_by(|a, b| b.cmp(a));
        }
        for &key in self.edges.values().flat_map(|edge| edge.sessions.values()) {
            if let Some(will) = self.will_of(key)
                && let Some(sessions) = others.get_mut(&(will.subject, will.payload))
            {
                // A fleet may share a will that is an event, not a state. Then one session stands for one device.
                let most = if will.retain { usize::MAX } else { 1 };
                let older = std::iter::from_fn(|| sessions.pop_if(|it| it.0 < self.created(key)));
                outdated.extend(older.take(most).map(|(_, key)| key));
            }
        }
        outdated
    }
}
