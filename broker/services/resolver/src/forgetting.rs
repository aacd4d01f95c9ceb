//! Limits the number of deletions. All servers keep the newest, so they forget the same ones.

use std::cmp::Reverse;

use crate::Resolver;
use crate::version::Version;

/// Maximum number of delete requests that are kept. A server that has missed more can bring an account back.
const MAX_DELETE_REQUESTS: usize = 10_000;

impl Resolver {
    pub(crate) fn forget_old_deletions(&self) {
        self.forget_deletions_beyond(MAX_DELETE_REQUESTS);
    }

    /// An older request stays while the directory or `resolver_preload` may still have a JWT that it deleted.
    pub(crate) fn forget_deletions_beyond(&self, requests_max: usize) {
        let _writing = self.writing.lock();
        let backend = self.backend();
        let is_needed = |version: &Version| {
            let is_unsaved = backend.store.is_some() && !version.is_saved;
            is_unsaved || backend.preload.contains_key(&version.account)
        };
        let mut deletions = self.select(Version::is_deletion);
        deletions.sort_by_key(|version| Reverse((version.issued_at_s, version.hash)));
        let requests = deletions.chunk_by(|one, other| one.hash == other.hash);
        for request in requests.skip(requests_max) {
            if request.iter().any(is_needed) {
                continue;
            }
            if let Some(store) = &backend.store
                && let Err(error) = store.remove_deletion(&request[0])
            {
                tracing::warn!("cannot remove an old account deletion: {error}");
                return;
            }
            let mut versions = self.versions.write();
            for deleted in request {
                let active = versions.get(&deleted.account);
                if active.is_some_and(|active| active.hash == deleted.hash) {
                    versions.remove(&deleted.account);
                }
            }
        }
    }
}
