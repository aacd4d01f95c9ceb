//! The watched resources as one Cluster sees them.

use api::cluster::NamespaceQuota;
use api::{Account, Resource, ResourceId};
use reconcile::token_login::Issuers;
use reconcile::{Brokers, Lookup, Selection};

use super::clusters::ClusterView;
use super::kinds::Topological;
use super::world::World;

/// Reads the Cluster again for every query, so that a long pass never enforces outdated rules.
pub struct Tenancy<'a> {
    pub world: &'a World,
    pub cluster: &'a ClusterView,
}

impl Tenancy<'_> {
    fn latest(&self) -> ClusterView {
        let latest = self
            .world
            .cluster(&self.cluster.namespace, &self.cluster.name);
        latest.unwrap_or_else(|| self.cluster.clone())
    }
}

impl Lookup for Tenancy<'_> {
    fn find(&self, id: &ResourceId) -> Option<Resource> {
        self.world.find(id)
    }

    fn select(&self, selection: Selection<'_>) -> Vec<Resource> {
        self.world.select(selection)
    }

    fn is_gone(&self, id: &ResourceId) -> bool {
        self.world.is_gone(id)
    }

    fn unreadable(&self, filter: &dyn Fn(&str) -> bool) -> Option<String> {
        self.world.unreadable(filter)
    }

    fn account_with_key(&self, key: &str) -> Option<ResourceId> {
        let mut objects = self.world.accounts.iter().flat_map(|store| store.state());
        objects.find_map(|object| {
            let account = object.0.as_ref().ok()?;
            let fits = account.public_key() == Some(key) && !self.is_elsewhere(account);
            fits.then(|| account.clone().into_resource().id())
        })
    }

    fn is_elsewhere(&self, account: &Account) -> bool {
        let cluster = self.world.cluster_of(account);
        cluster.is_ok_and(|cluster| cluster.id() != self.cluster.id())
    }

    fn cluster_approves(&self, change: &str) -> bool {
        self.latest()
            .approvals
            .split([',', ' '])
            .any(|it| it == change)
    }

    fn created_s(&self) -> Option<i64> {
        self.cluster.created.map(|it| it.as_second())
    }

    fn shares_accounts(&self) -> bool {
        self.latest().shares_accounts
    }

    fn brokers(&self) -> Option<Brokers> {
        Some(self.latest().brokers)
    }

    fn mqtt_replicas(&self) -> Option<u16> {
        self.latest().mqtt_replicas
    }

    fn issuers(&self) -> Issuers {
        self.latest().issuers()
    }

    fn admits(&self, namespace: &str) -> bool {
        self.latest().allows(namespace)
    }

    fn quota(&self, namespace: &str) -> Option<NamespaceQuota> {
        self.latest().quota(namespace)
    }

    fn reserves_storage(&self) -> bool {
        self.latest().reserves_storage()
    }
}
