//! The stream replicas of this server.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::RwLock;

use super::offline::OfflineReplicas;
use crate::leader::LocalStream;
use crate::meta::StreamKey;
use crate::meta::allowance::{self, TierUsage};

#[derive(Default)]
pub struct Registry {
    open: RwLock<Open>,
    /// Replicas that are out of service. One that failed while it was open is in both lists until it is reopened.
    pub(crate) offline: OfflineReplicas,
}

#[derive(Default)]
struct Open {
    by_key: BTreeMap<StreamKey, Arc<LocalStream>>,
    by_group: BTreeMap<u64, Arc<LocalStream>>,
}

impl Open {
    fn of_account(&self, account: &str) -> impl Iterator<Item = &Arc<LocalStream>> {
        let from = self.by_key.range((account.to_owned(), String::new())..);
        from.map_while(move |(key, local)| (key.0 == account).then_some(local))
    }
}

/// Counts each replica as a step, for the tests of how cost grows.
fn visit<'a>(replicas: impl Iterator<Item = &'a Arc<LocalStream>>) -> Vec<Arc<LocalStream>> {
    replicas
        .inspect(|_| subject::work::add(1))
        .cloned()
        .collect()
}

impl Registry {
    /// The open replicas, ordered by account and name.
    pub fn all(&self) -> Vec<Arc<LocalStream>> {
        visit(self.open.read().by_key.values())
    }

    /// The open replicas of one account, ordered by name.
    pub fn of_account(&self, account: &str) -> Vec<Arc<LocalStream>> {
        visit(self.open.read().of_account(account))
    }

    /// An account's usage in the streams that this server leads.
    pub(crate) fn account_usage(&self, account: &str) -> TierUsage {
        let mut sum = TierUsage::new();
        for local in self.of_account(account) {
            if local.replica.is_leader() {
                allowance::add(&mut sum, &local.replica.usage());
            }
        }
        sum
    }

    /// The streams with a replica here, open or offline.
    pub(crate) fn keys(&self) -> BTreeSet<StreamKey> {
        let offline = self.offline.keys();
        self.open
            .read()
            .by_key
            .keys()
            .cloned()
            .chain(offline)
            .collect()
    }

    /// The streams whose replica is offline or has just failed.
    pub(crate) fn out_of_service(&self) -> BTreeSet<StreamKey> {
        let failed = self
            .all()
            .into_iter()
            .filter(|it| it.replica.stop_reason().is_some());
        failed
            .map(|it| it.replica.key())
            .chain(self.offline.keys())
            .collect()
    }

    pub fn get(&self, account: &str, stream: &str) -> Option<Arc<LocalStream>> {
        let key = (account.to_owned(), stream.to_owned());
        self.open.read().by_key.get(&key).cloned()
    }

    pub(crate) fn of_group(&self, group: u64) -> Option<Arc<LocalStream>> {
        self.open.read().by_group.get(&group).cloned()
    }

    pub(crate) fn insert(&self, local: &Arc<LocalStream>) {
        let (key, group) = (local.replica.key(), local.replica.assignment.read().group);
        self.remove(&key);
        let mut open = self.open.write();
        open.by_key.insert(key, local.clone());
        open.by_group.insert(group, local.clone());
    }

    pub(crate) fn remove(&self, key: &StreamKey) -> Option<Arc<LocalStream>> {
        let mut open = self.open.write();
        let local = open.by_key.remove(key)?;
        open.by_group.remove(&local.replica.assignment.read().group);
        Some(local)
    }

    /// Each account's usage in the streams that this server leads.
    pub(crate) fn led_usage(&self) -> BTreeMap<String, TierUsage> {
        let mut all: BTreeMap<String, TierUsage> = BTreeMap::new();
        for local in self.all() {
            if local.replica.is_leader() {
                let of_account = all.entry(local.replica.account()).or_default();
                allowance::add(of_account, &local.replica.usage());
            }
        }
        all
    }
}
