//! Shared locks. Backups and restores run side by side, and no data are deleted while one of them holds a lock.

use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::task::JoinHandle;

use crate::format::{new_id, now_ns};
use crate::storage::Storage;

const LOCKS: &str = "locks";
const RENEW_EVERY: Duration = Duration::from_secs(60);
/// After this, the holder counts as dead. It also covers clock skew between machines.
const EXPIRY: Duration = Duration::from_secs(15 * 60);
/// Bounds the delay of an exit.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// An object that holds the time of its last renewal. If it is dropped without [`Lock::release`], it expires.
pub(crate) struct Lock {
    store: Storage,
    name: String,
    renewal: JoinHandle<()>,
}

impl Lock {
    /// Creates the lock without writing it, so that a caller that is interrupted in [`Lock::write`] can still release
    /// it.
    pub fn new(store: &Storage) -> Lock {
        let name = format!("{LOCKS}/{}", new_id());
        Lock {
            renewal: tokio::spawn(renew(store.clone(), name.clone())),
            store: store.clone(),
            name,
        }
    }

    pub async fn write(&self) -> Result<()> {
        let name = &self.name;
        let written = self.store.put(name, now_ns().to_string().into()).await;
        written.with_context(|| format!("cannot write {name}"))
    }

    pub async fn release(self) {
        self.renewal.abort();
        let deletion = self.store.delete(&self.name);
        tokio::time::timeout(RELEASE_TIMEOUT, deletion).await.ok();
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

async fn renew(store: Storage, name: String) {
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        // A backup whose lock expired notices missing objects before it writes its manifest.
        store.put(&name, now_ns().to_string().into()).await.ok();
    }
}

/// Whether any lock is held. Deletes those that expired.
pub(crate) async fn is_held(store: &Storage) -> Result<bool> {
    for object in store.list(LOCKS).await.context("cannot list the locks")? {
        let bytes = match store.get(&object.name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.with_context(|| format!("cannot read {}", object.name))?,
        };
        let renewed_ns: i64 = String::from_utf8_lossy(&bytes).parse().unwrap_or(0);
        if now_ns().saturating_sub(renewed_ns) < EXPIRY.as_nanos() as i64 {
            return Ok(true);
        }
        store.delete(&object.name).await?;
    }
    Ok(false)
}
