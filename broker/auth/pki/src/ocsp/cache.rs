//! Cache of OCSP responses for peer certificates (`ocsp_cache`).
//!
//! The file has nats-server's format, so that revocations survive a migration between the two
//! servers.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use primitives::timestamp::Timestamp;
use serde::{Deserialize, Serialize};
use settings::options::OcspCache;
use storage::fs::{DiskFs, FileSystem, write_file_atomic};

use super::Fingerprint;
use super::message::Status;

const FILE: &str = "cache.json";
/// Cache capacity. Beyond it, a new response evicts another.
const MAX_RESPONSES: usize = 100_000;
/// Maximum size of one response.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// OCSP responses by certificate fingerprint.
pub struct Cache {
    config: OcspCache,
    responses: HashMap<Fingerprint, CachedResponse>,
    hits: i64,
    misses: i64,
    is_dirty: bool,
}

/// A raw response as received. Callers must verify its signature.
#[derive(Clone)]
pub struct CachedResponse {
    /// The certificate's subject, for display only.
    pub subject: String,
    pub cached_at: Timestamp,
    pub status: Status,
    pub expires: Timestamp,
    pub response: Vec<u8>,
}

/// Lookups in the cache, and the responses that it holds by status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheStats {
    pub hits: i64,
    pub misses: i64,
    pub responses: i64,
    pub revoked: i64,
    pub good: i64,
    pub unknown: i64,
}

/// The file format of a [`CachedResponse`].
#[derive(Serialize, Deserialize)]
struct Entry {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    subject: String,
    cached_at: Timestamp,
    resp_status: String,
    #[serde(default)]
    resp_expires: Timestamp,
    /// Compressed, in base64.
    resp: String,
}

impl Cache {
    /// Opens the cache and loads its file.
    pub fn open(config: &OcspCache) -> Cache {
        let responses = match &config.store {
            Some(directory) => load(&directory.join(FILE)),
            None => HashMap::new(),
        };
        Cache {
            config: config.clone(),
            responses,
            hits: 0,
            misses: 0,
            is_dirty: false,
        }
    }

    pub fn save_interval(&self) -> Duration {
        self.config.save_interval
    }

    pub fn get(&mut self, certificate: &Fingerprint) -> Option<CachedResponse> {
        self.config.store.as_ref()?;
        let cached = self.responses.get(certificate).cloned();
        match cached {
            Some(_) => self.hits += 1,
            None => self.misses += 1,
        }
        cached
    }

    pub fn put(&mut self, certificate: Fingerprint, response: CachedResponse) {
        if self.config.store.is_none() {
            return;
        }
        if self.responses.len() >= MAX_RESPONSES && !self.responses.contains_key(&certificate) {
            let mut others = self.responses.iter();
            let victim = others.find(|(_, cached)| cached.status != Status::Revoked);
            let victim = victim.or_else(|| self.responses.iter().next());
            if let Some(victim) = victim.map(|(certificate, _)| *certificate) {
                self.responses.remove(&victim);
            }
        }
        self.responses.insert(certificate, response);
        self.is_dirty = true;
    }

    /// Counts the last [`Cache::get`] as a miss because its response was unusable. Removes the
    /// response, unless it is a revocation and `preserve_revoked` is set.
    pub fn invalidate(&mut self, certificate: &Fingerprint) {
        let Some(cached) = self.responses.get(certificate) else {
            return;
        };
        self.hits -= 1;
        self.misses += 1;
        if cached.status != Status::Revoked || !self.config.preserve_revoked {
            self.responses.remove(certificate);
            self.is_dirty = true;
        }
    }

    /// `None` if the cache is disabled.
    pub fn stats(&self) -> Option<CacheStats> {
        self.config.store.as_ref()?;
        let count = |status| {
            let of_status = self
                .responses
                .values()
                .filter(|cached| cached.status == status);
            of_status.count() as i64
        };
        Some(CacheStats {
            hits: self.hits,
            misses: self.misses,
            responses: self.responses.len() as i64,
            revoked: count(Status::Revoked),
            good: count(Status::Good),
            unknown: count(Status::Unknown),
        })
    }

    /// The path and contents of the cache file, if the cache has changed since the last call.
    pub fn take_unsaved(&mut self) -> Option<(PathBuf, Vec<u8>)> {
        let file = self.config.store.as_ref()?.join(FILE);
        if !std::mem::take(&mut self.is_dirty) {
            return None;
        }
        let entries = self.responses.iter();
        let entries: BTreeMap<String, Entry> = entries
            .map(|(certificate, cached)| (STANDARD.encode(certificate), Entry::from(cached)))
            .collect();
        // Serializing strings and timestamps cannot fail.
        Some((file, serde_json::to_vec_pretty(&entries).ok()?))
    }
}

/// Writes the result of [`Cache::take_unsaved`].
pub fn save(file: &Path, content: &[u8]) -> io::Result<()> {
    if let Some(directory) = file.parent() {
        DiskFs.create_dir_all(directory)?;
    }
    write_file_atomic(&DiskFs, file, content)
}

fn load(file: &Path) -> HashMap<Fingerprint, CachedResponse> {
    let read = || io::Result::Ok(serde_json::from_slice(&std::fs::read(file)?)?);
    let entries: BTreeMap<String, Entry> = read().unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!("Unable to load OCSP peer cache: {error}");
        }
        BTreeMap::new()
    });
    let readable = entries.into_iter().filter_map(|(certificate, entry)| {
        let certificate = STANDARD.decode(certificate).ok()?.try_into().ok()?;
        Some((certificate, entry.decode()?))
    });
    readable.take(MAX_RESPONSES).collect()
}

impl From<&CachedResponse> for Entry {
    fn from(cached: &CachedResponse) -> Entry {
        Entry {
            subject: cached.subject.clone(),
            cached_at: cached.cached_at,
            resp_status: cached.status.to_string(),
            resp_expires: cached.expires,
            resp: STANDARD.encode(stream_snapshot::compress(&cached.response)),
        }
    }
}

impl Entry {
    fn decode(self) -> Option<CachedResponse> {
        let compressed = STANDARD.decode(&self.resp).ok()?;
        Some(CachedResponse {
            subject: self.subject,
            cached_at: self.cached_at,
            status: match self.resp_status.as_str() {
                "good" => Status::Good,
                "revoked" => Status::Revoked,
                _ => Status::Unknown,
            },
            expires: self.resp_expires,
            response: stream_snapshot::decompress(&compressed, RESPONSE_BYTES_MAX).ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cached(status: Status) -> CachedResponse {
        CachedResponse {
            subject: "CN=a".to_owned(),
            cached_at: Timestamp(0),
            status,
            expires: Timestamp::UNSET,
            response: b"an OCSP response".to_vec(),
        }
    }

    fn counts(cache: &Cache) -> [i64; 6] {
        let stats = cache.stats().unwrap();
        [
            stats.hits,
            stats.misses,
            stats.responses,
            stats.revoked,
            stats.good,
            stats.unknown,
        ]
    }

    #[test]
    fn responses_survive_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let config = OcspCache {
            store: Some(directory.path().join("kept")),
            ..OcspCache::default()
        };
        let mut cache = Cache::open(&config);
        assert!(cache.get(&[1; 32]).is_none() && cache.take_unsaved().is_none());
        cache.put([1; 32], cached(Status::Good));
        cache.put([2; 32], cached(Status::Revoked));
        assert!(cache.get(&[1; 32]).is_some());
        assert_eq!(counts(&cache), [1, 1, 2, 1, 1, 0]);
        let (file, content) = cache.take_unsaved().unwrap();
        save(&file, &content).unwrap();
        assert!(cache.take_unsaved().is_none());

        let mut cache = Cache::open(&config);
        assert_eq!(counts(&cache), [0, 0, 2, 1, 1, 0]);
        assert_eq!(
            cache.get(&[2; 32]).unwrap().response,
            cached(Status::Good).response
        );
        save(&file, b"no cache").unwrap();
        assert_eq!(counts(&Cache::open(&config)), [0; 6]);
    }

    #[test]
    fn preserve_revoked_keeps_revocations() {
        for preserve_revoked in [true, false] {
            let mut cache = Cache::open(&OcspCache {
                store: Some("nowhere".into()),
                preserve_revoked,
                ..OcspCache::default()
            });
            cache.put([1; 32], cached(Status::Revoked));
            cache.put([2; 32], cached(Status::Good));
            for certificate in [[1; 32], [2; 32]] {
                cache.get(&certificate);
                cache.invalidate(&certificate);
            }
            let left = i64::from(preserve_revoked);
            assert_eq!(counts(&cache), [0, 2, left, left, 0, 0]);
        }
    }

    #[test]
    fn the_cache_is_disabled_without_a_directory() {
        let mut cache = Cache::open(&OcspCache {
            store: None,
            ..OcspCache::default()
        });
        cache.put([1; 32], cached(Status::Good));
        assert!(
            cache.get(&[1; 32]).is_none()
                && cache.stats().is_none()
                && cache.take_unsaved().is_none()
        );
    }
}
