//! Watches the servers whose stores belong to another cluster: logs them, and yields when [`ForeignStore::supersedes`]
//! says so.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::formation::ClusterId;
use engine::Engine;
use engine::foreign::ForeignStore;
use tokio::time::Instant;

use super::Links;
use crate::fencing::Fenced;

const POLL: Duration = Duration::from_millis(250);
/// How long a disconnected server is remembered. The survivor of a forced recovery disconnects while it restarts.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The stores of recently disconnected servers, by server name.
#[derive(Default)]
pub(super) struct Departed(BTreeMap<String, (ForeignStore, Instant)>);

impl Departed {
    pub(super) fn insert(&mut self, store: ForeignStore) {
        self.0.retain(|_, (_, left)| left.elapsed() < REMEMBERED);
        self.0.insert(store.server.clone(), (store, Instant::now()));
    }

    pub(super) fn remove(&mut self, server: &str) {
        self.0.remove(server);
    }

    pub(super) fn foreign_to(&self, own: ClusterId) -> impl Iterator<Item = ForeignStore> {
        self.0
            .values()
            .filter(move |(store, left)| store.cluster != own && left.elapsed() < REMEMBERED)
            .map(|(store, _)| store.clone())
    }
}

pub(super) async fn run(links: Links, engine: Engine) {
    let mut logged = Vec::new();
    loop {
        let own = engine.store_state();
        links
            .store
            .send_if_modified(|announced| std::mem::replace(announced, own) != own);
        let cluster = links.lineage.read().cluster;
        let stores = links.foreign_stores();
        let successor = stores.iter().find(|store| store.supersedes(own));
        if let (Some(cluster), Some(successor)) = (cluster, successor) {
            if links
                .superseded
                .send_if_modified(|all| all.insert(Fenced::Cluster(cluster)))
            {
                tracing::warn!(
                    server = successor.server,
                    "this cluster has no streams and yields to the one from a forced recovery"
                );
            }
        } else {
            let conflicts = engine.cluster_conflicts();
            for conflict in conflicts.iter().filter(|it| !logged.contains(*it)) {
                tracing::error!("{conflict}");
            }
            logged = conflicts;
        }
        tokio::time::sleep(POLL).await;
    }
}
