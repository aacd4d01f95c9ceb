//! What authorities said of others' certificates, kept as long as it holds (`ocsp_cache`).
//!
//! The file is nats-server's own, so that revocations are not forgotten when one server takes the
//! other's place.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jetstream::timestamp::Timestamp;
use monitor::OcspCacheStats;
use serde::{Deserialize, Serialize};
use settings::options::OcspCache;
use storage::fs::{DiskFs, FileSystem, write_file_atomic};

use super::Fingerprint;
use super::message::Status;

const FILE: &str = "cache.json";
/// Answers that are held; a further one takes the place of another.
const MAX_ANSWERS: usize = 100_000;
/// Most bytes of one answer.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;

/// Answers by the certificate they are about.
pub struct Cache {
    rules: OcspCache,
    answers: HashMap<Fingerprint, Kept>,
    hits: i64,
    misses: i64,
    has_news: bool,
}

/// An answer as it came. Whoever uses it checks its signature.
#[derive(Clone)]
pub struct Kept {
    /// Whose certificate it is, for people.
    pub subject: String,
    pub cached_at: Timestamp,
    pub status: Status,
    pub expires: Timestamp,
    pub response: Vec<u8>,
}

/// The same in the file.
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
    /// With what the file has.
    pub fn open(rules: &OcspCache) -> Cache {
        let answers = match &rules.store {
            Some(directory) => load(&directory.join(FILE)),
            None => HashMap::new(),
        };
        Cache {
            rules: rules.clone(),
            answers,
            hits: 0,
            misses: 0,
            has_news: false,
        }
    }

    pub fn save_interval(&self) -> Duration {
        self.rules.save_interval
    }

    pub fn get(&mut self, certificate: &Fingerprint) -> Option<Kept> {
        self.rules.store.as_ref()?;
        let kept = self.answers.get(certificate).cloned();
        match kept {
            Some(_) => self.hits += 1,
            None => self.misses += 1,
        }
        kept
    }

    pub fn put(&mut self, certificate: Fingerprint, answer: Kept) {
        if self.rules.store.is_none() {
            return;
        }
        if self.answers.len() >= MAX_ANSWERS && !self.answers.contains_key(&certificate) {
            let mut others = self.answers.iter();
            let least = others.find(|(_, kept)| kept.status != Status::Revoked);
            let least = least.or_else(|| self.answers.iter().next());
            if let Some(least) = least.map(|(certificate, _)| *certificate) {
                self.answers.remove(&least);
            }
        }
        self.answers.insert(certificate, answer);
        self.has_news = true;
    }

    /// What [`Cache::get`] found was of no use. It is dropped, unless it says what is to be kept in mind.
    pub fn forget(&mut self, certificate: &Fingerprint) {
        let Some(kept) = self.answers.get(certificate) else {
            return;
        };
        self.hits -= 1;
        self.misses += 1;
        if kept.status != Status::Revoked || !self.rules.preserve_revoked {
            self.answers.remove(certificate);
            self.has_news = true;
        }
    }

    /// `None` if nothing is kept.
    pub fn stats(&self) -> Option<OcspCacheStats> {
        self.rules.store.as_ref()?;
        let with = |status| {
            let of_status = self.answers.values().filter(|kept| kept.status == status);
            of_status.count() as i64
        };
        Some(OcspCacheStats {
            cache_type: "local",
            cache_hits: self.hits,
            cache_misses: self.misses,
            cached_responses: self.answers.len() as i64,
            cached_revoked_responses: with(Status::Revoked),
            cached_good_responses: with(Status::Good),
            cached_unknown_responses: with(Status::Unknown),
        })
    }

    /// The file and what belongs into it, if that has changed since it was last asked for.
    pub fn news(&mut self) -> Option<(PathBuf, Vec<u8>)> {
        let file = self.rules.store.as_ref()?.join(FILE);
        if !std::mem::take(&mut self.has_news) {
            return None;
        }
        let entries = self.answers.iter();
        let entries: BTreeMap<String, Entry> = entries
            .map(|(certificate, kept)| (STANDARD.encode(certificate), Entry::from(kept)))
            .collect();
        // Strings and times can always be written.
        Some((file, serde_json::to_vec_pretty(&entries).ok()?))
    }
}

/// Writes what [`Cache::news`] says.
pub fn save(file: &Path, content: &[u8]) -> io::Result<()> {
    if let Some(directory) = file.parent() {
        DiskFs.create_dir_all(directory)?;
    }
    write_file_atomic(&DiskFs, file, content)
}

fn load(file: &Path) -> HashMap<Fingerprint, Kept> {
    let content = match std::fs::read(file) {
        Ok(content) => content,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return HashMap::new(),
        Err(error) => {
            tracing::warn!("Unable to load OCSP peer cache: {error}");
            return HashMap::new();
        }
    };
    let entries: BTreeMap<String, Entry> = match serde_json::from_slice(&content) {
        Ok(entries) => entries,
        Err(error) => {
            tracing::warn!("Unable to load OCSP peer cache: {error}");
            return HashMap::new();
        }
    };
    let readable = entries.into_iter().filter_map(|(certificate, entry)| {
        let certificate = STANDARD.decode(certificate).ok()?.try_into().ok()?;
        Some((certificate, entry.read()?))
    });
    readable.take(MAX_ANSWERS).collect()
}

impl From<&Kept> for Entry {
    fn from(kept: &Kept) -> Entry {
        Entry {
            subject: kept.subject.clone(),
            cached_at: kept.cached_at,
            resp_status: kept.status.to_string(),
            resp_expires: kept.expires,
            resp: STANDARD.encode(backup::compress(&kept.response)),
        }
    }
}

impl Entry {
    fn read(self) -> Option<Kept> {
        let packed = STANDARD.decode(&self.resp).ok()?;
        Some(Kept {
            subject: self.subject,
            cached_at: self.cached_at,
            status: match self.resp_status.as_str() {
                "good" => Status::Good,
                "revoked" => Status::Revoked,
                _ => Status::Unknown,
            },
            expires: self.resp_expires,
            response: backup::decompress(&packed, ANSWER_BYTES_MAX).ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(status: Status) -> Kept {
        Kept {
            subject: "CN=a".to_owned(),
            cached_at: Timestamp(0),
            status,
            expires: Timestamp::UNSET,
            response: b"what an authority says".to_vec(),
        }
    }

    fn counts(cache: &Cache) -> [i64; 6] {
        let stats = cache.stats().unwrap();
        [
            stats.cache_hits,
            stats.cache_misses,
            stats.cached_responses,
            stats.cached_revoked_responses,
            stats.cached_good_responses,
            stats.cached_unknown_responses,
        ]
    }

    #[test]
    fn answers_outlive_the_server() {
        let directory = tempfile::tempdir().unwrap();
        let rules = OcspCache {
            store: Some(directory.path().join("kept")),
            ..OcspCache::default()
        };
        let mut cache = Cache::open(&rules);
        assert!(cache.get(&[1; 32]).is_none() && cache.news().is_none());
        cache.put([1; 32], kept(Status::Good));
        cache.put([2; 32], kept(Status::Revoked));
        assert!(cache.get(&[1; 32]).is_some());
        assert_eq!(counts(&cache), [1, 1, 2, 1, 1, 0]);
        let (file, content) = cache.news().unwrap();
        save(&file, &content).unwrap();
        assert!(cache.news().is_none());

        let mut cache = Cache::open(&rules);
        assert_eq!(counts(&cache), [0, 0, 2, 1, 1, 0]);
        assert_eq!(
            cache.get(&[2; 32]).unwrap().response,
            kept(Status::Good).response
        );
        save(&file, b"no cache").unwrap();
        assert_eq!(counts(&Cache::open(&rules)), [0; 6]);
    }

    #[test]
    fn a_revocation_is_kept_in_mind_if_that_is_asked_for() {
        for preserve_revoked in [true, false] {
            let mut cache = Cache::open(&OcspCache {
                store: Some("nowhere".into()),
                preserve_revoked,
                ..OcspCache::default()
            });
            cache.put([1; 32], kept(Status::Revoked));
            cache.put([2; 32], kept(Status::Good));
            for certificate in [[1; 32], [2; 32]] {
                cache.get(&certificate);
                cache.forget(&certificate);
            }
            let left = i64::from(preserve_revoked);
            assert_eq!(counts(&cache), [0, 2, left, left, 0, 0]);
        }
    }

    #[test]
    fn nothing_is_kept_without_a_place() {
        let mut cache = Cache::open(&OcspCache {
            store: None,
            ..OcspCache::default()
        });
        cache.put([1; 32], kept(Status::Good));
        assert!(cache.get(&[1; 32]).is_none() && cache.stats().is_none() && cache.news().is_none());
    }
}
