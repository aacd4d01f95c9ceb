//! Writes the versions that are in effect to the store. A version takes effect first, so a failing disk delays no
//! revocation or deletion.

use std::collections::BTreeMap;

use pki::now_s;

use crate::Resolver;
use crate::version::{TokenHash, Version};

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

    /// Writes every version that is not stored yet, and logs a failure. The claims service repeats this periodically.
    pub fn save_pending(&self) {
        if let Err(error) = self.save_all(&self.unsaved_accounts()) {
            tracing::error!(
                accounts = self.unsaved_accounts().len(),
                "account changes are in effect but not stored, retrying: {error:#}"
            );
        }
    }

    /// Writes the versions of these accounts, and returns the first failure after trying all.
    pub(crate) fn save_all(&self, accounts: &[String]) -> anyhow::Result<()> {
        let mut outcome = Ok(());
        for account in accounts {
            let saved = self.save(account);
            outcome = outcome.and(saved);
        }
        outcome
    }

    fn save(&self, account: &str) -> anyhow::Result<()> {
        let _writing = self.writing.lock();
        let backend = self.backend();
        let unsaved = self.version(account).filter(|version| !version.is_saved);
        let (Some(store), Some(version)) = (&backend.store, unsaved) else {
            return Ok(());
        };
        store.save(&version)?;
        let mut versions = self.versions.write();
        // The version or the directory may have changed during the write.
        if let Some(active) = versions.get_mut(account)
            && active.hash == version.hash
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
    pub(crate) fn remove_expired(&self) {
        let backend = self.backend();
        let Some(store) = &backend.store else {
            return;
        };
        let now_s = now_s();
        let is_expired = |version: &Version| !version.is_deletion() && !version.is_live(now_s);
        let _writing = self.writing.lock();
        for version in self.select(is_expired) {
            if let Err(error) = store.remove_expired(&version) {
                tracing::warn!("cannot remove expired account JWT: {error}");
            }
        }
    }
}
