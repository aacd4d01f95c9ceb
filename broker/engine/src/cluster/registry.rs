//! The stream replicas that are open on this server.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Cluster;
use crate::leader::LocalStream;
use crate::meta::allowance::{self, TierUsage};
use crate::meta::{Assignment, StreamKey};

#[derive(Default)]
pub(super) struct Registry {
    by_key: BTreeMap<StreamKey, Arc<LocalStream>>,
    by_group: BTreeMap<u64, Arc<LocalStream>>,
}

impl Cluster {
    /// By account and name.
    pub fn replicas(&self) -> Vec<Arc<LocalStream>> {
        self.registry.read().by_key.values().cloned().collect()
    }

    pub fn replica_count(&self) -> usize {
        self.registry.read().by_key.len()
    }

    pub fn replica(&self, account: &str, stream: &str) -> Option<Arc<LocalStream>> {
        let key = (account.to_owned(), stream.to_owned());
        self.registry.read().by_key.get(&key).cloned()
    }

    pub(crate) fn replica_of_group(&self, group: u64) -> Option<Arc<LocalStream>> {
        self.registry.read().by_group.get(&group).cloned()
    }

    pub(crate) fn register(&self, replica: &Arc<LocalStream>) {
        let (key, group) = (replica.key(), replica.assignment.read().group);
        self.unregister(&key);
        let mut registry = self.registry.write();
        registry.by_key.insert(key, replica.clone());
        registry.by_group.insert(group, replica.clone());
    }

    pub(crate) fn unregister(&self, key: &StreamKey) -> Option<Arc<LocalStream>> {
        let mut registry = self.registry.write();
        let replica = registry.by_key.remove(key)?;
        registry.by_group.remove(&replica.assignment.read().group);
        Some(replica)
    }

    pub(crate) fn assignment(&self, key: &StreamKey) -> Option<Assignment> {
        self.meta.read(|meta| meta.stream(&key.0, &key.1).cloned())
    }

    /// What every account uses on this server that uses anything, counting the streams it leads.
    pub(crate) fn all_local_usage(&self) -> BTreeMap<String, TierUsage> {
        let mut all: BTreeMap<String, TierUsage> = BTreeMap::new();
        for replica in self.replicas() {
            if replica.is_leader() {
                let of_account = all.entry(replica.account()).or_default();
                allowance::add(of_account, &replica.usage());
            }
        }
        all
    }
}
