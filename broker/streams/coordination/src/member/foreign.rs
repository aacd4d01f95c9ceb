//! Applies the rules of [`ForeignStore`] to this server.

use replicas::foreign::{ForeignStore, StoreState};

use super::LocalMember;

impl LocalMember {
    pub fn store_state(&self) -> StoreState {
        let meta = &self.servers.meta;
        let has_streams = meta.read(|meta| meta.streams().iter().next().is_some());
        let has_fenced = !self.lineage.borrow().fenced.is_empty();
        StoreState {
            is_empty: self.is_ready() && !has_streams,
            is_recovered: has_fenced && self.servers.meta_leader().is_some(),
        }
    }

    /// A description of each server that this one has met whose store belongs to another cluster.
    pub fn cluster_conflicts(&self) -> Vec<String> {
        self.explain_foreign_stores(|_, _| true)
    }

    /// Why JetStream is suspended here, if it is.
    pub fn suspension(&self) -> Option<String> {
        self.explain_foreign_stores(ForeignStore::suspends).pop()
    }

    fn explain_foreign_stores(&self, keep: fn(&ForeignStore, StoreState) -> bool) -> Vec<String> {
        let stores = self.servers.env.peers.foreign_stores();
        let cluster = self.lineage.borrow().cluster;
        let Some(cluster) = cluster.filter(|_| !stores.is_empty()) else {
            return Vec::new();
        };
        let (name, own) = (&self.servers.env.options.server_name, self.store_state());
        let kept = stores.iter().filter(|store| keep(store, own));
        kept.map(|store| store.explain(name, cluster, own))
            .collect()
    }
}
