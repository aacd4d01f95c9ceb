//! The archive: object storage to which old segments of streams go, and what is allowed there.
//!
//! Every replica archives its own segments, below a folder of its server and its group, so nobody has
//! to agree with anybody. `asset::archive` carries them, `engine::archiving` sees to it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use consensus::{BoxFuture, NodeId};
use jetstream::StreamConfig;
use jetstream::config::Storage;
use parking_lot::{Mutex, RwLock};

/// Says of a stream when its segments are archived, whatever the server does with others: a duration
/// such as `1h`, or `never`.
pub const AFTER_KEY: &str = "weir.archive.after";
const NEVER: &str = "never";

/// Object storage. Names are relative and have `/` between their parts.
pub trait ObjectStorage: Send + Sync {
    /// Stores an object; it is durable when this returns.
    fn put(&self, name: String, content: Bytes) -> BoxFuture<'static, io::Result<()>>;
    /// Reads an object; [`io::ErrorKind::NotFound`] if there is none.
    fn get(&self, name: String) -> BoxFuture<'static, io::Result<Bytes>>;
    /// Deletes an object; succeeds if there is none.
    fn delete(&self, name: String) -> BoxFuture<'static, io::Result<()>>;
    /// The names of all objects in a folder and those below.
    fn list(&self, folder: String) -> BoxFuture<'static, io::Result<Vec<String>>>;
}

/// What a person decides about the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// Age of the newest message of a segment that is archived.
    pub after: Duration,
    /// How much of what was brought back to be read stays on the disk, over all streams.
    pub max_cache_bytes: u64,
}

/// The archive as one server uses it.
pub struct Archive {
    storage: Arc<dyn ObjectStorage>,
    folder: String,
    rules: RwLock<Rules>,
    copies: Mutex<Copies>,
    counts: Counts,
    /// Groups that met a rule for which they need an archived message. They keep everything here
    /// until the server is started again.
    homebound: Mutex<BTreeSet<u64>>,
}

/// Keeps local copies of archived segments.
pub(crate) trait CopyHolder: Send + Sync {
    fn drop_copy(&self, seq: u64);
}

/// What was brought back, the oldest first.
#[derive(Default)]
struct Copies {
    list: VecDeque<(Weak<dyn CopyHolder>, u64, u64)>,
    bytes: u64,
}

#[derive(Default)]
struct Counts {
    uploads: AtomicU64,
    downloads: AtomicU64,
    failures: AtomicU64,
}

/// What the archive has of this server, and what became of requests since the server started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveNumbers {
    pub segments: u64,
    pub bytes: u64,
    pub uploads: u64,
    pub downloads: u64,
    pub failures: u64,
}

/// Why something did not get into the archive, or back.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("no archive is configured; restore the previous jetstream.archive configuration")]
    None,
    #[error("object storage: {0}")]
    Storage(#[from] io::Error),
    #[error("archived object {0} is corrupt")]
    Damaged(String),
    #[error(transparent)]
    Store(#[from] messages::Error),
    #[error(transparent)]
    Machine(#[from] consensus::MachineError),
    #[error("the stream is closed")]
    Closed,
}

impl ArchiveError {
    /// Whether the object is not there any more, or not as it was.
    pub(crate) fn is_loss(&self) -> bool {
        match self {
            ArchiveError::Damaged(_) => true,
            ArchiveError::Storage(error) => error.kind() == io::ErrorKind::NotFound,
            _ => false,
        }
    }
}

impl Archive {
    /// `node` tells this server's store from all others that use the same storage.
    pub fn new(storage: Arc<dyn ObjectStorage>, node: NodeId, rules: Rules) -> Archive {
        Archive {
            storage,
            folder: format!("{:016x}", node.0),
            rules: RwLock::new(rules),
            copies: Mutex::default(),
            counts: Counts::default(),
            homebound: Mutex::default(),
        }
    }

    pub fn rules(&self) -> Rules {
        *self.rules.read()
    }

    /// Puts other rules in force.
    pub fn set_rules(&self, rules: Rules) {
        *self.rules.write() = rules;
    }

    /// When segments of a stream are archived; `None` if they have to stay, or come back.
    pub(crate) fn after(&self, group: u64, config: &StreamConfig) -> Option<Duration> {
        // The log decides by the content of older messages, and nobody may wait for it then.
        let reads_content = config.allow_msg_counter
            || config.allow_msg_schedules
            || config.subject_delete_marker_ttl_ns > 0;
        let is_homebound = || self.homebound.lock().contains(&group);
        if config.storage != Storage::File || reads_content || is_homebound() {
            return None;
        }
        let own = config.metadata.get(AFTER_KEY).map(|text| text.trim());
        match own {
            Some(NEVER) => None,
            own => {
                let own = own.and_then(jetstream::duration::parse);
                let own = own.and_then(|age_ns| u64::try_from(age_ns).ok());
                Some(own.map_or(self.rules().after, Duration::from_nanos))
            }
        }
    }

    /// Notes that a group cannot go on without what it has archived.
    pub(crate) fn keep_home(&self, group: u64) {
        self.homebound.lock().insert(group);
    }

    pub(crate) fn is_homebound(&self, group: u64) -> bool {
        self.homebound.lock().contains(&group)
    }

    pub(crate) async fn put(
        &self,
        group: u64,
        object: &str,
        content: Bytes,
    ) -> Result<(), ArchiveError> {
        let stored = self.storage.put(self.name(group, object), content).await;
        self.count(&self.counts.uploads, stored)
    }

    pub(crate) async fn get(&self, group: u64, object: &str) -> Result<Bytes, ArchiveError> {
        let read = self.storage.get(self.name(group, object)).await;
        self.count(&self.counts.downloads, read)
    }

    /// Deletes an object that nothing needs. What cannot be deleted now is found again later.
    pub(crate) async fn delete(&self, group: u64, object: &str) {
        let name = self.name(group, object);
        if let Err(error) = self.storage.delete(name.clone()).await {
            self.counts.failures.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(%error, object = name, "cannot delete archived segment; will retry");
        }
    }

    /// The objects of all groups.
    pub(crate) async fn list_all(&self) -> Result<BTreeMap<u64, Vec<String>>, ArchiveError> {
        let folder = format!("{}/", self.folder);
        let mut groups: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for name in self.storage.list(self.folder.clone()).await? {
            let place = name.strip_prefix(&folder).and_then(|n| n.split_once('/'));
            if let Some((group, object)) = place
                && let Ok(group) = u64::from_str_radix(group, 16)
            {
                groups.entry(group).or_default().push(object.to_owned());
            }
        }
        Ok(groups)
    }

    /// The objects of a group.
    pub(crate) async fn list(&self, group: u64) -> Result<Vec<String>, ArchiveError> {
        let folder = self.name(group, "");
        let listed = self.storage.list(folder.trim_end_matches('/').to_owned());
        let names = listed.await?.into_iter();
        let objects = names.filter_map(|name| Some(name.strip_prefix(&folder)?.to_owned()));
        Ok(objects.collect())
    }

    fn name(&self, group: u64, object: &str) -> String {
        format!("{}/{group:016x}/{object}", self.folder)
    }

    fn count<T>(&self, done: &AtomicU64, outcome: io::Result<T>) -> Result<T, ArchiveError> {
        let counter = match &outcome {
            Ok(_) => done,
            Err(_) => &self.counts.failures,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(outcome?)
    }

    /// Notes a copy that was brought back, and gives up the oldest ones for it.
    pub(crate) fn note_copy(&self, replica: Weak<dyn CopyHolder>, seq: u64, size_bytes: u64) {
        let limit_bytes = self.rules().max_cache_bytes;
        let mut given_up = Vec::new();
        {
            let mut copies = self.copies.lock();
            copies.list.push_back((replica, seq, size_bytes));
            copies.bytes += size_bytes;
            // Somebody waits for the newest one.
            while copies.bytes > limit_bytes && copies.list.len() > 1 {
                if let Some((replica, seq, size_bytes)) = copies.list.pop_front() {
                    copies.bytes -= size_bytes;
                    given_up.push((replica, seq));
                }
            }
        }
        for (replica, seq) in given_up {
            if let Some(replica) = replica.upgrade() {
                replica.drop_copy(seq);
            }
        }
    }

    /// The bytes and segments that streams have in the archive, with this server's counts.
    pub fn numbers(&self, archived: impl Iterator<Item = (u64, u64)>) -> ArchiveNumbers {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let mut numbers = ArchiveNumbers {
            uploads: count(&self.counts.uploads),
            downloads: count(&self.counts.downloads),
            failures: count(&self.counts.failures),
            ..ArchiveNumbers::default()
        };
        for (bytes, segments) in archived {
            numbers.bytes += bytes;
            numbers.segments += segments;
        }
        numbers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Objects;

    #[test]
    fn streams_choose_when_they_are_archived() {
        let day = Duration::from_secs(24 * 3600);
        let rules = Rules {
            after: day,
            max_cache_bytes: 0,
        };
        let archive = Archive::new(Arc::new(Objects::default()), NodeId(1), rules);
        let after = |own: Option<&str>| {
            let mut config = StreamConfig::default();
            let own = own.map(|text| (AFTER_KEY.to_owned(), text.to_owned()));
            config.metadata.extend(own);
            archive.after(7, &config)
        };
        assert_eq!(after(None), Some(day));
        assert_eq!(after(Some("90m")), Some(Duration::from_secs(90 * 60)));
        assert_eq!(after(Some("soon")), Some(day));
        assert_eq!(after(Some("never")), None);
        let counter = StreamConfig {
            allow_msg_counter: true,
            ..StreamConfig::default()
        };
        assert_eq!(archive.after(7, &counter), None);
        archive.keep_home(7);
        assert_eq!(after(None), None);
    }
}
