//! Loads, caches, locks and saves the ledgers of a cluster's accounts.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use super::Registry;
use super::ledger::Ledger;
use super::reservation::Survey;
use crate::bootstrap::RootsError;
use crate::keys::{Entry, KeyStoreError, Secret};

/// The ledger cache and locks, which all reconcilers of one cluster must share. It has one entry for each account.
#[derive(Default)]
pub struct Ledgers {
    cache: Mutex<BTreeMap<String, Arc<Ledger>>>,
    locks: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>>,
    /// The latest survey of reserved storage. Its lock is the right to raise storage limits, and is taken before any other.
    pub(crate) storage: Arc<AsyncMutex<Survey>>,
}

/// A locked ledger. Its holder has the exclusive right to change the account's ledger and claims.
pub(super) struct OpenLedger {
    /// The account's public key.
    pub(super) key: String,
    pub(super) ledger: Ledger,
    saved: Arc<Ledger>,
    _lock: OwnedMutexGuard<()>,
}

impl Ledgers {
    /// Locks a namespace's quota by its name, or an account by its key. To hold both, lock them in that order.
    pub(super) async fn lock(&self, name: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(name).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(name.to_owned(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    pub(super) fn cached_keys(&self) -> Vec<String> {
        self.cache.lock().keys().cloned().collect()
    }

    /// Snapshots of the ledgers that have been read. Every sweep reads all of them.
    pub(super) fn cached(&self) -> Vec<Arc<Ledger>> {
        self.cache.lock().values().cloned().collect()
    }
}

impl Registry<'_> {
    /// Reads a snapshot of a ledger without locking it. The snapshot is empty if there is no ledger.
    pub(super) async fn read_ledger(&self, key: &str) -> Result<Arc<Ledger>, RootsError> {
        if let Some(ledger) = self.ledgers.cache.lock().get(key) {
            return Ok(Arc::clone(ledger));
        }
        let entry = entry(key);
        let Some(text) = self.store.load(&entry).await? else {
            return Ok(Arc::default());
        };
        let ledger = Ledger::decode(text.expose());
        let mut ledger = ledger.map_err(|reason| KeyStoreError::Failed { entry, reason })?;
        self.relocate(&mut ledger);
        let mut cache = self.ledgers.cache.lock();
        // If a commit filled the cache during the load, its version is newer.
        let cached = cache.entry(key.to_owned()).or_insert(Arc::new(ledger));
        Ok(Arc::clone(cached))
    }

    pub(super) async fn open_ledger(&self, key: &str) -> Result<OpenLedger, RootsError> {
        let lock = self.ledgers.lock(key).await;
        let saved = self.read_ledger(key).await?;
        Ok(OpenLedger {
            key: key.to_owned(),
            ledger: Ledger::clone(&saved),
            saved,
            _lock: lock,
        })
    }

    /// Saves the ledger if it has changed.
    pub(super) async fn commit(&self, open: &mut OpenLedger) -> Result<(), RootsError> {
        open.ledger.revocations.compact(self.now_s());
        let Ledger {
            passwords,
            revocations,
            ..
        } = &mut open.ledger;
        passwords.prune(revocations, self.now_s());
        if open.ledger != *open.saved {
            self.relocate(&mut open.ledger);
            let text = Secret::new(open.ledger.encode());
            self.store.save(&entry(&open.key), &text).await?;
            open.saved = Arc::new(open.ledger.clone());
            let mut cache = self.ledgers.cache.lock();
            cache.insert(open.key.clone(), Arc::clone(&open.saved));
        }
        Ok(())
    }

    fn relocate(&self, ledger: &mut Ledger) {
        if let Some(namespace) = self.store.namespace() {
            ledger.relocate(namespace);
        }
    }

    pub(super) async fn remove_ledger(&self, open: OpenLedger) -> Result<(), RootsError> {
        self.store.remove(&entry(&open.key)).await?;
        self.ledgers.cache.lock().remove(&open.key);
        Ok(())
    }
}

fn entry(key: &str) -> Entry {
    Entry::Ledger {
        account: key.to_owned(),
    }
}
