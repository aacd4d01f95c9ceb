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

    /// The sessions of edges that were just removed whose will is out of date: it would replace a message that was retained
    /// after the edge fell silent, or a newer session is connected with the same will.
    pub(super) fn outdated_wills(&self, removed: &[Edge]) -> Vec<SessionKey> {
        let (mut outdated, mut others) = (Vec::new(), AHashMap::<_, Vec<_>>::new());
        for edge in removed {
            for &key in edge.sessions.values() {
                let Some(will) = self.will_of(key) else {
                    continue;
                };
                let retained = self.state.retained.get(will.subject);
                if will.retain && retained.is_some_and(|id| *id > edge.last_message) {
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
