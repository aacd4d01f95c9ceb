//! An account's connection counts on the other servers of the cluster.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;

/// The clients of one account on other servers.
#[derive(Default)]
pub struct RemoteCounts {
    total: AtomicUsize,
    /// By server id.
    clients: Mutex<BTreeMap<String, usize>>,
}

impl RemoteCounts {
    pub fn total(&self) -> usize {
        self.total.load(Ordering::Relaxed)
    }

    pub fn set(&self, server_id: &str, count: usize) {
        let mut clients = self.clients.lock();
        match count {
            0 => drop(clients.remove(server_id)),
            _ => drop(clients.insert(server_id.to_owned(), count)),
        }
        self.total.store(clients.values().sum(), Ordering::Relaxed);
    }
}
