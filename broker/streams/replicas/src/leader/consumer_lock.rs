//! Serializes the requests that create or update one consumer.
//!
//! A request holds the lock from its validation until its response is sent. The next request is
//! therefore validated against the result, and no delivery overtakes the response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use jetstream::ApiError;
use jetstream::consumer::ConsumerConfig;
use parking_lot::Mutex;
use tokio::sync::{Mutex as FairMutex, OwnedMutexGuard};

use super::{Leadership, LocalStream};

/// The locks in use, by consumer name. The API's limit on requests in progress bounds them.
#[derive(Default)]
pub(super) struct ConsumerLocks(Mutex<BTreeMap<String, Weak<FairMutex<()>>>>);

impl ConsumerLocks {
    fn get(&self, name: &str) -> Arc<FairMutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let entry = locks.entry(name.to_owned()).or_default();
        let lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lock);
        lock
    }
}

/// The exclusive right to change one consumer's configuration; released when dropped.
pub struct ConsumerLock {
    local: Arc<LocalStream>,
    leadership: Arc<Leadership>,
    name: String,
    _guard: OwnedMutexGuard<()>,
}

impl ConsumerLock {
    /// Waits for earlier requests. `None` if this replica does not lead, or stopped meanwhile.
    pub async fn acquire(local: &Arc<LocalStream>, name: &str) -> Option<ConsumerLock> {
        let leadership = local.leadership()?;
        let guard = leadership.consumer_locks.get(name).lock_owned().await;
        Arc::ptr_eq(&leadership, &local.leadership()?).then(|| ConsumerLock {
            local: local.clone(),
            leadership,
            name: name.to_owned(),
            _guard: guard,
        })
    }

    /// Suspends the consumer's deliveries until the lock is released.
    pub fn begin_change(&self) {
        crate::blocking::lock(&self.leadership.consumers).hold(&self.name);
    }

    /// Checks that the running delivery can adopt this configuration. Call it after [`ConsumerLock::begin_change`].
    pub fn check_update(&self, config: &ConsumerConfig) -> Result<(), ApiError> {
        let consumers = crate::blocking::lock(&self.leadership.consumers);
        let delivery = consumers.delivery(&self.name);
        delivery.map_or(Ok(()), |delivery| delivery.check_filters(config))
    }

    /// The consumers with a create or update request in progress.
    pub fn changes_in_flight(&self) -> BTreeSet<String> {
        crate::blocking::lock(&self.leadership.consumers)
            .held()
            .clone()
    }
}

impl Drop for ConsumerLock {
    fn drop(&mut self) {
        let now_ns = self.local.replica.now_ns();
        crate::blocking::lock(&self.leadership.consumers).release(&self.name, now_ns);
        self.leadership.inbox.wake.notify_one();
    }
}
