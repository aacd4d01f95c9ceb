//! Remembers the stores of servers that have just disconnected.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::formation::ClusterId;
use engine::foreign::ForeignStore;
use tokio::time::Instant;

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
