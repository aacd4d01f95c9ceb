//! The subscriptions at one broker, found by their subjects.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::NodeId;
use engine::bus::Handler;
use subject::Sublist;
use tokio::time::Instant;

pub struct Subscription {
    pub account: String,
    pub subject: String,
    /// Of a group one member gets each message.
    pub group: Option<String>,
    pub handler: Arc<dyn Handler>,
    /// When the other brokers hear of it; those that start later know it from the beginning.
    pub heard: BTreeMap<NodeId, Instant>,
}

impl Subscription {
    pub fn is_known_to(&self, node: NodeId, now: Instant) -> bool {
        self.heard.get(&node).is_none_or(|at| *at <= now)
    }
}

/// Subscriptions by their ids.
#[derive(Default)]
pub struct Subscriptions {
    all: BTreeMap<u64, Subscription>,
    /// The ids by subject. There are hundreds, and each message and each look at the interest asks for a few.
    index: Sublist<u64>,
}

impl Subscriptions {
    pub fn insert(&mut self, id: u64, subscription: Subscription) {
        self.index.insert(subscription.subject.as_bytes(), None, id);
        self.all.insert(id, subscription);
    }

    pub fn remove(&mut self, id: u64) {
        if let Some(gone) = self.all.remove(&id) {
            self.index.remove(gone.subject.as_bytes(), None, &id);
        }
    }

    pub fn contains(&self, id: u64) -> bool {
        self.all.contains_key(&id)
    }

    /// Those that want a message, in the order of their ids.
    pub fn wanting(
        &self,
        account: &str,
        subject: &[u8],
    ) -> impl Iterator<Item = (u64, &Subscription)> {
        let mut ids = Vec::from_iter(self.index.matches(subject).plain().copied());
        ids.sort_unstable();
        let all = ids.into_iter().map(|id| (id, &self.all[&id]));
        all.filter(move |(_, one)| one.account == account)
    }
}
