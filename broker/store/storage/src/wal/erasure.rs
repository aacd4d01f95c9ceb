//! Records which groups have data in the log that must leave the disk.
//!
//! A replay does not repeat an erasure that a checkpoint covers. So an empty file, `<16 hex digits>.erase`, carries it
//! across a restart until the segments are [evacuated](super::evacuation).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use parking_lot::Mutex;

use super::segment::{Store, io as at};
use super::{Error, GroupId, Wal};
use crate::fs::OpenMode;

const SUFFIX: &str = ".erase";

/// The erasures of one group up to some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Erasure {
    pub group: GroupId,
    count: u64,
}

/// Locks are taken in the order of the fields.
pub(super) struct Erasures {
    /// The groups that have a file. Held while one is created or deleted.
    stored: Mutex<BTreeSet<GroupId>>,
    /// The number of erasures of each group that has unfinished ones. Never held during any I/O.
    pending: Mutex<BTreeMap<GroupId, u64>>,
}

impl Erasures {
    pub(super) fn load(store: &Store) -> Result<Erasures, Error> {
        let entries = store.fs.read_dir(&store.dir);
        let entries = entries.map_err(at("list", &store.dir))?;
        let group_of = |name: &str| u64::from_str_radix(name.strip_suffix(SUFFIX)?, 16).ok();
        let groups = entries.iter().filter_map(|entry| group_of(&entry.name));
        let stored: BTreeSet<GroupId> = groups.map(GroupId).collect();
        Ok(Erasures {
            pending: Mutex::new(stored.iter().map(|group| (*group, 0)).collect()),
            stored: Mutex::new(stored),
        })
    }
}

impl Store {
    fn erasure_path(&self, group: GroupId) -> PathBuf {
        self.dir.join(format!("{:016x}{SUFFIX}", group.0))
    }
}

impl Wal {
    /// Records in memory that a group's entries so far, including purged ones, may hold erased data.
    pub fn note_erasure(&self, group: GroupId) {
        *self.core.erasures.pending.lock().entry(group).or_default() += 1;
    }

    /// Makes the group's unfinished erasures durable, if it has any. Call it before anything that keeps a replay from
    /// noting them again. Blocks meanwhile.
    ///
    /// A failure is only logged, because the caller's checkpoint or deletion may be what frees the disk.
    pub fn store_erasures(&self, group: GroupId) {
        let erasures = &self.core.erasures;
        let is_pending = || erasures.pending.lock().contains_key(&group);
        if !is_pending() {
            return;
        }
        let mut stored = erasures.stored.lock();
        if stored.contains(&group) || !is_pending() {
            return;
        }
        let store = &self.core.store;
        let created = store.fs.open(&store.erasure_path(group), OpenMode::Write);
        match created.and_then(|_| (store.dir_sync)()) {
            Ok(()) => {
                stored.insert(group);
            }
            Err(error) => {
                tracing::warn!(%group, %error, "cannot record an erasure; a restart now would leave its data in the WAL");
            }
        }
    }

    /// The unfinished erasures.
    pub fn erasures(&self) -> Vec<Erasure> {
        let pending = self.core.erasures.pending.lock();
        let erasure = |(&group, &count): (&GroupId, &u64)| Erasure { group, count };
        pending.iter().map(erasure).collect()
    }

    /// Records that these erasures are finished. A group that has had another one since stays pending. Blocks meanwhile.
    pub fn finish_erasures(&self, finished: &[Erasure]) {
        let erasures = &self.core.erasures;
        let store = &self.core.store;
        for Erasure { group, count } in finished {
            let mut stored = erasures.stored.lock();
            {
                let mut pending = erasures.pending.lock();
                if pending.get(group) != Some(count) {
                    continue;
                }
                pending.remove(group);
            }
            // This needs no sync, because a file that returns only repeats the work.
            if stored.remove(group)
                && let Err(error) = store.fs.remove_file(&store.erasure_path(*group))
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(%group, %error, "cannot delete the record of a finished erasure");
            }
        }
    }
}
