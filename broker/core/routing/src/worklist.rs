//! Lets a periodic task visit only the objects that have requested a visit, so that idle ones cost nothing.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

/// The keys of the objects that wait for a visit, each at most once.
#[derive(Default)]
pub struct Worklist<K>(Mutex<Vec<Arc<Entry<K>>>>);

struct Entry<K> {
    key: K,
    is_listed: AtomicBool,
}

/// One object's handle to a worklist.
pub struct Reminder<K> {
    list: Arc<Worklist<K>>,
    entry: Arc<Entry<K>>,
}

impl<K: Clone> Worklist<K> {
    pub fn reminder(self: &Arc<Self>, key: K) -> Reminder<K> {
        let is_listed = AtomicBool::new(false);
        Reminder {
            list: self.clone(),
            entry: Arc::new(Entry { key, is_listed }),
        }
    }

    /// Empties the list. The caller sees every change that was made before a key's [`Reminder::set`].
    pub fn take(&self) -> Vec<K> {
        let entries = std::mem::take(&mut *self.0.lock());
        let unlist = |entry: Arc<Entry<K>>| {
            entry.is_listed.swap(false, Ordering::AcqRel);
            entry.key.clone()
        };
        entries.into_iter().map(unlist).collect()
    }
}

impl<K> Reminder<K> {
    /// Requests a visit. Call it after making the change that needs one.
    pub fn set(&self) {
        if !self.entry.is_listed.swap(true, Ordering::AcqRel) {
            self.list.0.lock().push(self.entry.clone());
        }
    }
}
