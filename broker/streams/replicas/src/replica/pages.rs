//! The immutable pages that a replica's checkpoints refer to, as `<key>.page` in its directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use jetstream::stream::PageStore;
use parking_lot::Mutex;
use storage::fs::{FileSystem, read_either_copy, write_file_twice};

pub(super) const PAGE_BYTES_MAX: u64 = 4 << 20;
/// The usual size of a page file, which holds two copies of its page.
pub(super) const FILE_BYTES: u64 = 2 << 20;
const SUFFIX: &str = ".page";

pub(super) struct Pages {
    dir: PathBuf,
    keys: Mutex<Keys>,
}

#[derive(Default)]
struct Keys {
    on_disk: BTreeSet<u64>,
    /// Pages that have a key, but no file yet.
    unwritten: BTreeMap<u64, Arc<Vec<u8>>>,
    /// The pages of the last checkpoint. They are kept because opening falls back to that checkpoint if the next one is
    /// corrupt.
    last: BTreeSet<u64>,
    /// The written pages that no manifest can refer to, because their checkpoints found no space.
    unused: Vec<u64>,
}

/// Access to the pages while a checkpoint is captured or opened.
pub(super) struct OpenPages<'a> {
    pages: &'a Pages,
    fs: &'a dyn FileSystem,
    /// The pages that the state refers to.
    pub(super) retained: BTreeSet<u64>,
}

impl Pages {
    pub(super) fn new(dir: PathBuf) -> Pages {
        Pages {
            dir,
            keys: Mutex::default(),
        }
    }

    /// Lists the page files on disk.
    pub(super) fn list(&self, fs: &dyn FileSystem) -> io::Result<()> {
        let entries = fs.read_dir(&self.dir)?.into_iter();
        self.keys.lock().on_disk = entries
            .filter_map(|entry| entry.name.strip_suffix(SUFFIX)?.parse().ok())
            .collect();
        Ok(())
    }

    pub(super) fn open<'a>(&'a self, fs: &'a dyn FileSystem) -> OpenPages<'a> {
        OpenPages {
            pages: self,
            fs,
            retained: BTreeSet::new(),
        }
    }

    /// The number of page files on disk.
    pub(super) fn count(&self) -> usize {
        self.keys.lock().on_disk.len()
    }

    /// Makes the pages of a checkpoint durable.
    pub(super) fn write(&self, fs: &dyn FileSystem, retained: &BTreeSet<u64>) -> io::Result<()> {
        let unwritten = {
            let mut keys = self.keys.lock();
            keys.unwritten.retain(|key, _| retained.contains(key));
            keys.unwritten.clone()
        };
        for (key, page) in unwritten {
            write_file_twice(fs, &self.path(key), &page)?;
            let mut keys = self.keys.lock();
            keys.unwritten.remove(&key);
            keys.on_disk.insert(key);
            keys.unused.push(key);
        }
        Ok(())
    }

    /// Called after a checkpoint whose manifest may have been written.
    pub(super) fn mark_used(&self) {
        self.keys.lock().unused.clear();
    }

    /// Deletes the pages of the checkpoints that found no space. The replica must write no further checkpoint.
    pub(super) fn delete_unused(&self, fs: &dyn FileSystem) {
        let unused = std::mem::take(&mut self.keys.lock().unused);
        for key in unused {
            fs.remove_file(&self.path(key)).ok();
        }
    }

    /// Deletes the pages that neither the checkpoint just written nor the one before refers to.
    pub(super) fn checkpointed(&self, fs: &dyn FileSystem, retained: BTreeSet<u64>) {
        let unused: Vec<u64> = {
            let Keys { on_disk, last, .. } = &mut *self.keys.lock();
            let before = std::mem::replace(last, retained);
            let is_unused = |key: &u64| !before.contains(key) && !last.contains(key);
            on_disk.extract_if(.., is_unused).collect()
        };
        for key in unused {
            // A file that cannot be deleted now is found again at the next start.
            fs.remove_file(&self.path(key)).ok();
        }
    }

    fn path(&self, key: u64) -> PathBuf {
        self.dir.join(format!("{key}{SUFFIX}"))
    }
}

impl PageStore for OpenPages<'_> {
    fn put(&mut self, page: Arc<Vec<u8>>) -> u64 {
        let mut keys = self.pages.keys.lock();
        let last = keys.on_disk.last().max(keys.unwritten.keys().next_back());
        let key = last.map_or(0, |last| last + 1);
        keys.unwritten.insert(key, page);
        key
    }

    fn retain(&mut self, key: u64) {
        self.retained.insert(key);
    }

    fn get(&mut self, key: u64) -> Option<Vec<u8>> {
        self.pages.keys.lock().last.insert(key);
        let path = self.pages.path(key);
        read_either_copy(self.fs, &path, PAGE_BYTES_MAX)
            .inspect_err(
                |error| tracing::error!(%error, file = %path.display(), "cannot read message IDs of the duplicate window"),
            )
            .ok()
    }
}
