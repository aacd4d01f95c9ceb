//! Callbacks for changes of the interest in a subject.

use std::{collections::HashMap, sync::Arc};

use parking_lot::RwLock;
use subject::FilterIndex;

/// Called when the interest in a watched subject may have changed. `Router::has_interest` gives the current state.
pub type InterestWatcher = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
pub(crate) struct Watches(RwLock<Table>);

#[derive(Default)]
struct Table {
    by_key: HashMap<u32, (Box<[u8]>, InterestWatcher)>,
    by_subject: FilterIndex,
    last_key: u32,
}

impl Watches {
    /// Returns the key for [`Watches::remove`].
    pub fn add(&self, subject: &[u8], watcher: InterestWatcher) -> u32 {
        let mut table = self.0.write();
        while table.by_key.contains_key(&table.last_key) {
            table.last_key = table.last_key.wrapping_add(1);
        }
        let key = table.last_key;
        table.by_subject.insert(subject, key);
        table.by_key.insert(key, (subject.into(), watcher));
        key
    }

    pub fn remove(&self, key: u32) {
        let mut table = self.0.write();
        if let Some((subject, _)) = table.by_key.remove(&key) {
            table.by_subject.remove(&subject, key);
        }
    }

    /// Calls the watchers of the subjects that `filter` matches, without holding the lock.
    pub fn notify(&self, filter: &[u8]) {
        let table = self.0.read();
        let candidates = table.by_subject.overlapping(filter).flatten();
        let watchers: Vec<InterestWatcher> = candidates
            .map(|key| &table.by_key[key])
            .filter(|(subject, _)| subject::matches(filter, subject))
            .map(|(_, watcher)| watcher.clone())
            .collect();
        drop(table);
        for watcher in watchers {
            watcher();
        }
    }
}
