//! Writes the versions that are in effect to the store. A version takes effect first, and only the response to its
//! request waits for the write, so a disk that fails or hangs delays no revocation or deletion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pki::now_s;
use tokio::time::Instant;

use crate::Resolver;
use crate::disk::is_hung;
use crate::version::{TokenHash, Version};

/// Interval between attempts to write the versions that are not stored yet.
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between scans for expired JWT files.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

impl Resolver {
    /// The accounts whose version in effect is not stored yet.
    pub fn unsaved_accounts(&self) -> Vec<String> {
        if self.backend().store.is_none() {
            return Vec::new();
        }
        let versions = self.versions.read();
        let unsaved = versions.values().filter(|version| !version.is_saved);
        unsaved.map(|version| version.account.clone()).collect()
    }

    /// Writes the versions that are not stored yet, and from then on every change in the background.
    pub async fn start_saving(self: &Arc<Self>) {
        self.save_pending().await;
        task_cpu::spawn("resolver", self.clone().keep_saving());
    }

    async fn keep_saving(self: Arc<Self>) {
        let mut scanned_at = Instant::now();
        loop {
            tokio::select! {
                () = self.changed.notified() => {}
                () = tokio::time::sleep(SAVE_RETRY_INTERVAL) => {}
            }
            self.save_pending().await;
            if scanned_at.elapsed() >= EXPIRY_INTERVAL {
                scanned_at = Instant::now();
                if let Err(error) = self.remove_expired().await {
                    tracing::warn!("cannot remove expired account JWTs: {error:#}");
                }
            }
        }
    }

    /// Writes every version that is not stored yet, and logs a failure.
    pub(crate) async fn save_pending(self: &Arc<Self>) {
        let mut failure = None;
        for account in self.unsaved_accounts() {
            if let Err(error) = self.save(&account, Instant::now()).await {
                let affects_all = is_hung(&error);
                failure = Some(error);
                if affects_all {
                    break;
                }
            }
        }
        if let Some(error) = failure {
            tracing::error!(
                accounts = self.unsaved_accounts().len(),
                "account changes are in effect but not stored, retrying: {error:#}"
            );
        }
    }

    /// Succeeds once the account's version in effect is stored, or if there is no store.
    pub(crate) async fn save(
        self: &Arc<Self>,
        account: &str,
        requested_at: Instant,
    ) -> anyhow::Result<()> {
        if self.backend().store.is_none() || self.unsaved(account).is_none() {
            return Ok(());
        }
        let resolver = self.clone();
        let account = account.to_owned();
        let write = move || resolver.write(&account);
        self.writes.run(requested_at, write).await?
    }

    fn unsaved(&self, account: &str) -> Option<Version> {
        self.version(account).filter(|version| !version.is_saved)
    }

    fn write(&self, account: &str) -> anyhow::Result<()> {
        let backend = self.backend();
        let (Some(store), Some(version)) = (&backend.store, self.unsaved(account)) else {
            return Ok(());
        };
        store.save(&version)?;
        let mut versions = self.versions.write();
        // The version or the directory may have changed during the write.
        if let Some(active) = versions.get_mut(account)
            && active.hash == version.hash
            && active.is_final() == version.is_final()
            && self.backend().directory() == backend.directory()
        {
            active.is_saved = true;
        }
        Ok(())
    }

    pub(crate) fn saved_hashes(&self) -> BTreeMap<String, TokenHash> {
        let versions = self.versions.read();
        let saved = versions.values().filter(|version| version.is_saved);
        saved
            .map(|version| (version.account.clone(), version.hash))
            .collect()
    }

    /// Removes the files of expired JWTs. The server keeps their claims in memory.
    async fn remove_expired(&self) -> anyhow::Result<()> {
        let now_s = now_s();
        let is_expired = |version: &Version| !version.is_deletion() && !version.is_live(now_s);
        for version in self.select(is_expired) {
            let backend = self.backend();
            let remove = move || {
                if let Some(store) = &backend.store
                    && let Err(error) = store.remove_expired(&version)
                {
                    tracing::warn!("cannot remove expired account JWT: {error}");
                }
            };
            self.writes.run(Instant::now(), remove).await?;
        }
        Ok(())
    }
}
