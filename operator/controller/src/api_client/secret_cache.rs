//! Caches the Secrets that the operator has read, until a watch of their metadata reports a change.
//!
//! Only metadata is watched, so Secrets that no resource refers to are never fetched.

use std::collections::{HashMap, HashSet};
use std::future::ready;
use std::time::Duration;

use futures::TryStreamExt;
use http::StatusCode;
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::{self, Event};
use kube::{Api, ResourceExt};
use parking_lot::Mutex;

/// The cache is emptied when it would exceed this size. A typical Secret takes 3 KiB.
const BYTES_MAX: usize = 64 << 20;
/// The overhead that is counted for each entry, in addition to its body.
const ENTRY_BYTES: usize = 256;
/// The delay before a failed watch starts again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Namespace and name.
pub type Name = (String, String);

/// A response of the API server.
#[derive(Clone)]
pub struct Reply {
    pub status: StatusCode,
    pub body: Vec<u8>,
}

#[derive(Default)]
pub struct SecretCache(Mutex<State>);

#[derive(Default)]
struct State {
    /// The namespaces whose watch is established. `None` stands for all.
    watched: HashSet<Option<String>>,
    entries: HashMap<Name, Entry>,
    bytes: usize,
    reads: u64,
}

enum Entry {
    /// The read with this number is in flight. A concurrent change removes the entry, so that the stale response is not cached.
    Reading(u64),
    Read(Reply),
}

impl SecretCache {
    /// Watches one namespace, or all. Never returns.
    pub async fn watch(&self, api: Api<PartialObjectMeta<Secret>>) {
        let namespace = api.namespace().map(str::to_owned);
        loop {
            let events = watcher::watcher(api.clone(), watcher::Config::default());
            let observe = |event| {
                self.observe(namespace.clone(), &event);
                ready(Ok(()))
            };
            if let Err(error) = events.try_for_each(observe).await {
                tracing::warn!(%error, "watch of Secrets failed; they are not cached until it works again");
            }
            self.observe(namespace.clone(), &Event::Init);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    pub(super) fn observe(&self, scope: Option<String>, event: &Event<PartialObjectMeta<Secret>>) {
        match event {
            Event::Apply(secret) | Event::Delete(secret) => {
                self.evict(&(secret.namespace().unwrap_or_default(), secret.name_any()));
            }
            Event::Init => {
                let mut state = self.0.lock();
                // A namespace whose watch keeps failing has no entries, and must not evict those of the others.
                if state.watched.remove(&scope) {
                    state.clear();
                }
            }
            Event::InitApply(_) => {}
            Event::InitDone => drop(self.0.lock().watched.insert(scope)),
        }
    }

    /// Returns the cached response, or else that of `fetch`. A Not Found response is cached too.
    pub(super) async fn read<E>(
        &self,
        name: Name,
        fetch: impl Future<Output = Result<Reply, E>>,
    ) -> Result<Reply, E> {
        let number = {
            let mut state = self.0.lock();
            if let Some(Entry::Read(reply)) = state.entries.get(&name) {
                return Ok(reply.clone());
            }
            state.reads += 1;
            let number = state.reads;
            if state.watched.contains(&None) || state.watched.contains(&Some(name.0.clone())) {
                state.insert(name.clone(), Entry::Reading(number));
            }
            number
        };
        let reply = fetch.await?;
        let mut state = self.0.lock();
        if matches!(state.entries.get(&name), Some(Entry::Reading(it)) if *it == number)
            && matches!(reply.status, StatusCode::OK | StatusCode::NOT_FOUND)
        {
            state.insert(name, Entry::Read(reply.clone()));
        }
        Ok(reply)
    }

    pub(super) fn evict(&self, name: &Name) {
        self.0.lock().remove(name);
    }
}

impl State {
    fn insert(&mut self, name: Name, entry: Entry) {
        self.remove(&name);
        if self.bytes + entry.bytes() > BYTES_MAX {
            tracing::warn!("the cache of Secrets is full, so they are read again");
            self.clear();
        }
        self.bytes += entry.bytes();
        self.entries.insert(name, entry);
    }

    fn remove(&mut self, name: &Name) {
        self.bytes -= self.entries.remove(name).map_or(0, |entry| entry.bytes());
    }

    fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        match self {
            Entry::Reading(_) => ENTRY_BYTES,
            Entry::Read(reply) => ENTRY_BYTES + reply.body.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(cache: &SecretCache, name: usize, body: Vec<u8>, is_overtaken: bool) -> Vec<u8> {
        let name = ("shop".to_owned(), name.to_string());
        let fetch = async {
            if is_overtaken {
                cache.evict(&name);
            }
            Ok::<_, ()>(Reply {
                status: StatusCode::OK,
                body,
            })
        };
        cache.read(name.clone(), fetch).await.unwrap().body
    }

    #[tokio::test]
    async fn a_response_that_a_change_has_overtaken_is_not_kept() {
        let cache = SecretCache::default();
        cache.observe(Some("shop".to_owned()), &Event::InitDone);
        read(&cache, 0, vec![1], true).await;
        assert_eq!(read(&cache, 0, vec![2], false).await, [2]);
        assert_eq!(read(&cache, 0, vec![3], false).await, [2]);
    }

    #[tokio::test]
    async fn it_holds_ten_thousand_secrets_and_stays_bounded() {
        let cache = SecretCache::default();
        cache.observe(None, &Event::InitDone);
        for name in 0..20_000 {
            read(&cache, name, vec![0; 4096], false).await;
            let state = cache.0.lock();
            assert!(state.bytes <= BYTES_MAX && (name > 10_000 || state.entries.len() > name));
        }
    }
}
