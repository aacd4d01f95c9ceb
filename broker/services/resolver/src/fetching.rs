//! Fetches the accounts that logins and imports need, each once at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::bail;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use identity::jwt::AccountClaims;
use pki::now_s;

use crate::Resolver;
use crate::packs::packs_of;
use crate::version::{Version, is_account};

/// Maximum number of concurrent fetches. A client that needs another is refused and has to retry.
const MAX_FETCHES: usize = 256;
/// Maximum number of exporting accounts fetched for one importing account.
const MAX_EXPORTERS: usize = 256;

pub type Fetch = Shared<BoxFuture<'static, bool>>;

impl Resolver {
    /// Fetches the JWT of an account that is not, or no longer, known. Returns whether that
    /// succeeded.
    pub async fn fetch(self: &Arc<Self>, account: &str) -> bool {
        if self.backend().is_memory() || !is_account(account) {
            return false;
        }
        let fetch = {
            let mut fetches = self.fetches.lock();
            match fetches.get(account) {
                Some(fetch) => fetch.clone(),
                None if fetches.len() >= MAX_FETCHES => return false,
                None => {
                    let (resolver, key) = (self.clone(), account.to_owned());
                    let fetch = tokio::spawn(async move {
                        let is_known = resolver.fetch_with_exporters(&key).await;
                        resolver.fetches.lock().remove(&key);
                        is_known
                    });
                    // The fetch continues if the client that needs it disconnects.
                    let fetch = fetch
                        .map(|fetched| fetched.unwrap_or(false))
                        .boxed()
                        .shared();
                    fetches.insert(account.to_owned(), fetch.clone());
                    fetch
                }
            }
        };
        fetch.await
    }

    /// Fetches, in the background, the unknown accounts that a pushed JWT imports from.
    pub(crate) fn fetch_exporters(self: &Arc<Self>, claims: &AccountClaims) {
        let exporters: Vec<String> = self.unknown_exporters(claims).take(MAX_EXPORTERS).collect();
        if exporters.is_empty() || self.backend().is_memory() {
            return;
        }
        let resolver = self.clone();
        tokio::spawn(async move {
            for exporter in exporters {
                resolver.fetch(&exporter).await;
            }
        });
    }

    /// Polls for an account that is expected to appear. A failed fetch is not logged.
    pub(crate) async fn poll(&self, account: &str) {
        let backend = self.backend();
        let requested_at = SystemTime::now();
        if let Ok(jwt) = backend.source.fetch(&self.peers, account).await
            && let Err(error) = self.accept_fetched(account, &jwt, requested_at)
        {
            tracing::warn!(account, "ignoring account JWT: {error:#}");
        }
    }

    /// Fetches an account and the accounts that it imports from.
    async fn fetch_with_exporters(&self, account: &str) -> bool {
        let Some(claims) = self.fetch_one(account).await else {
            return false;
        };
        let mut exporters: VecDeque<String> = self.unknown_exporters(&claims).collect();
        for _ in 0..MAX_EXPORTERS {
            let Some(exporter) = exporters.pop_front() else {
                break;
            };
            if !self.versions.read().contains_key(&exporter)
                && let Some(claims) = self.fetch_one(&exporter).await
            {
                exporters.extend(self.unknown_exporters(&claims));
            }
        }
        true
    }

    async fn fetch_one(&self, account: &str) -> Option<Arc<AccountClaims>> {
        let backend = self.backend();
        let requested_at = SystemTime::now();
        let fetched = backend.source.fetch(&self.peers, account).await;
        match fetched.and_then(|jwt| self.accept_fetched(account, &jwt, requested_at)) {
            Ok(version) => {
                self.peers
                    .broadcast(&packs_of(std::slice::from_ref(&version)));
                version.claims
            }
            Err(error) => {
                tracing::warn!(account, "Account fetch failed: {error:#}");
                None
            }
        }
    }

    /// Returns the JWT that is in effect afterwards, which may be a newer one.
    fn accept_fetched(
        &self,
        account: &str,
        jwt: &str,
        requested_at: SystemTime,
    ) -> anyhow::Result<Version> {
        let version = Version::of_jwt(jwt, &self.rules.load(), now_s())?;
        if version.account != account {
            bail!("fetched JWT belongs to account {}", version.account);
        }
        let accepted = self.accept_from_full(version.clone(), requested_at);
        match self.version(account) {
            Some(active) if !active.is_deletion() => Ok(active),
            _ => accepted.map(|()| version),
        }
    }

    fn unknown_exporters<'a>(
        &'a self,
        claims: &'a AccountClaims,
    ) -> impl Iterator<Item = String> + 'a {
        let exporters = claims.body.imports.iter().map(|import| &import.account);
        let unknown = exporters.filter(move |account| !self.versions.read().contains_key(*account));
        unknown.cloned()
    }
}
