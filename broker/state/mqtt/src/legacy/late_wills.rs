//! The wills of a failed broker's devices are due only when its edge times out. By then a device may be back under another
//! client id, and its old will would report it as offline.

use ahash::AHashMap;

use super::Store;
use super::edges::Edge;
use super::state::SessionKey;
use crate::binary::unpack;
use crate::session::Message;

impl Store {
    pub(super) fn will_of(&self, key: SessionKey) -> Option<Message<&[u8]>> {
        unpack(&self.state.sessions.get(&key)?.status.will.as_ref()?.1)
    }

    fn would_replace_newer(&self, edge: &Edge, will: &Message<&[u8]>) -> bool {
        let retained = self.state.retained.get(will.subject);
        will.retain && retained.is_some_and(|id| *id > edge.last_message)
    }

    /// Removes the wills of a silent edge that would replace a message which was retained since. That is journaled,
    /// whereas the next leader could not tell when the edge fell silent.
    pub(super) fn drop_superseded_wills(&mut self, id: u64) {
        let Some(edge) = self
            .edges
            .get(&id)
            .filter(|it| it.last_message < self.last_message)
        else {
            return;
        };
        let mut keys: Vec<SessionKey> = edge.sessions.values().copied().collect();
        keys.retain(|key| {
            self.will_of(*key)
                .is_some_and(|will| self.would_replace_newer(edge, &will))
        });
        for key in keys {
            let mut will = None;
            self.update_status(key, |status| will = status.will.take());
            if let (Some(owner), Some(will), Some(edge)) =
                (self.owner(key), will, self.edges.get_mut(&id))
            {
                edge.superseded_wills.push((owner.connection, will));
            }
        }
    }

    /// Gives the wills back to the devices of an edge that turns out to be alive.
    pub(super) fn restore_superseded_wills(&mut self, id: u64) {
        let wills = self
            .edges
            .get_mut(&id)
            .map(|edge| std::mem::take(&mut edge.superseded_wills));
        for (connection, will) in wills.into_iter().flatten() {
            if let Some(&key) = self
                .edges
                .get(&id)
                .and_then(|edge| edge.sessions.get(&connection))
            {
                self.update_status(key, |status| status.will = Some(will));
            }
        }
    }

    /// The sessions of edges that were just removed whose will is out of date: it would replace a message that was retained
    /// after the edge fell silent, or a newer session is connected with the same will.
    pub(super) fn outdated_wills(&self, removed: &[Edge]) -> Vec<SessionKey> {
        let (mut outdated, mut others) = (Vec::new(), AHashMap::<_, Vec<_>>::new());
        for edge in removed {
            for &key in edge.sessions.values() {
                let Some(will) = self.will_of(key) else {
                    continue;
                };
                if self.would_replace_newer(edge, &will) {
                    outdated.push(key);
                } else {
                    others
                        .entry((will.subject, will.payload))
                        .or_default()
                        .push(key);
                }
            }
        }
        if others.is_empty() {
            return outdated;
        }
        others
            .values_mut()
            .for_each(|keys| keys.sort_unstable_by(|a, b| b.cmp(a)));
        for &key in self.edges.values().flat_map(|edge| edge.sessions.values()) {
            if let Some(will) = self.will_of(key)
                && let Some(keys) = others.get_mut(&(will.subject, will.payload))
            {
                // A fleet may share a will that is an event, not a state. Then one session stands for one device.
                let most = if will.retain { usize::MAX } else { 1 };
                outdated.extend(std::iter::from_fn(|| keys.pop_if(|old| *old < key)).take(most));
            }
        }
        outdated
    }
}
