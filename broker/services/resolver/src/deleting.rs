//! Deletes accounts. A cache cannot know whether the full resolvers allow a deletion, so one from a user is
//! [`Provisional`] there, until another server confirms it or a full resolver still sends the account's JWT.

use std::time::SystemTime;

use anyhow::bail;
use identity::jwt::GenericClaims;
use pki::now_s;

use crate::Resolver;
use crate::version::{Provisional, Version};

impl Resolver {
    /// Deletes the accounts named in an operator's request and returns them.
    pub(crate) fn delete(&self, request: &str) -> anyhow::Result<Vec<String>> {
        let expires_at_s = GenericClaims::decode(request)?.expires_at_s;
        if expires_at_s.is_some_and(|end| end <= now_s()) {
            bail!("delete claim is expired");
        }
        let is_cache = self.backend().source.is_cache();
        let mut accounts = Vec::new();
        for version in self.verify_deletion(request)? {
            accounts.push(version.account.clone());
            if is_cache {
                self.delete_provisionally(version);
            } else {
                self.activate(version, |_| true);
            }
        }
        if let Some(account) = accounts.iter().find(|it| self.jwt(it).is_some()) {
            bail!(
                "the jwt of account {account} is newer than the request, which must be re-issued"
            );
        }
        Ok(accounts)
    }

    fn delete_provisionally(&self, mut deletion: Version) {
        let provisional = match self.version(&deletion.account) {
            Some(active) if active.is_deletion() => active.provisional,
            active => Some(Provisional {
                replaced_at_s: active.map_or(i64::MIN, |active| active.issued_at_s),
            }),
        };
        // A final deletion stays.
        if provisional.is_some() {
            deletion.provisional = provisional;
            self.replace_if(deletion, |active, deletion| {
                let is_deleted_for_good = active.is_deletion() && active.is_final();
                !is_deleted_for_good && deletion.supersedes(active)
            });
        }
    }

    /// Puts a deletion from another server into effect for those of its accounts that have no newer version.
    pub(crate) fn merge_deletion(&self, request: &str) -> anyhow::Result<()> {
        for version in self.verify_deletion(request)? {
            self.activate(version, |_| true);
        }
        Ok(())
    }

    fn verify_deletion(&self, request: &str) -> anyhow::Result<Vec<Version>> {
        let backend = self.backend();
        let system_account = backend.system_account.as_deref();
        let versions = Version::of_deletion(request, &self.rules.load(), system_account, now_s())?;
        let store = backend.store.as_ref();
        if store.is_some_and(|store| !store.allows_deletion) {
            bail!("delete must be enabled in server config");
        }
        Ok(versions)
    }

    /// [`Resolver::accept`] for a JWT that a full resolver sent for a request at `requested_at`.
    pub(crate) fn accept_from_full(
        &self,
        jwt: Version,
        requested_at: SystemTime,
    ) -> anyhow::Result<()> {
        let is_refuted = |active: &Version, jwt: &Version| active.is_refuted_by(jwt, requested_at);
        let is_known = self.version(&jwt.account).is_some();
        if is_known && self.replace_if(jwt.clone(), is_refuted) {
            tracing::warn!(
                account = jwt.account,
                "restoring a deleted account, because a full resolver still has it"
            );
            return Ok(());
        }
        self.accept(jwt)
    }
}
