//! The immutable pages that a replica's checkpoints refer to, as `<key>.page` in its directory.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use jetstream::stream::PageStore;
use parking_lot::{Mutex, MutexGuard};
use storage::fs::{FileSystem, read_either_copy, write_file_twice};

const PAGE_BYTES_MAX: u64 = 4 << 20;
/// The usual size of a file, which has its page twice.
pub(super) const FILE_BYTES: u64 = 2 << 20;
const SUFFIX: &str = ".page";

pub(super) struct Pages {
    dir: PathBuf,
    keys: Mutex<Keys>,
}

#[derive(Default)]
struct Keys {
    on_disk: BTreeSet<u64>,
    /// Of the last checkpoint, to which opening falls back if the next is corrupt.
    last: BTreeSet<u64>,
}

/// The pages during one checkpoint, or while one is opened.
pub(super) struct OpenPages<'a> {
    pages: &'a Pages,
    fs: &'a dyn FileSystem,
    keys: MutexGuard<'a, Keys>,
    retained: BTreeSet<u64>,
}

impl Pages {
    pub(super) fn new(dir: PathBuf) -> Pages {
        Pages {
            dir,
            keys: Mutex::default(),
        }
    }

    /// Finds the files that there are.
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
            keys: self.keys.lock(),
            retained: BTreeSet::new(),
        }
    }

    /// How many files there are.
    pub(super) fn count(&self) -> usize {
        crate::blocking::lock(&self.keys).on_disk.len()
    }

    fn path(&self, key: u64) -> PathBuf {
        self.dir.join(format!("{key}{SUFFIX}"))
    }
}

impl OpenPages<'_> {
    /// Deletes the pages that neither the checkpoint just written nor the one before refers to.
    pub(super) fn checkpointed(mut self) {
        let Keys { on_disk, last } = &mut *self.keys;
        on_disk.retain(|key| {
            let is_needed = last.contains(key) || self.retained.contains(key);
            // The next start finds what cannot be deleted now.
            if !is_needed {
                self.fs.remove_file(&self.pages.path(*key)).ok();
            }
            is_needed
        });
        *last = self.retained;
    }
}

impl PageStore for OpenPages<'_> {
    fn put(&mut self, page: &[u8]) -> io::Result<u64> {
        let key = self.keys.on_disk.last().map_or(0, |last| last + 1);
        write_file_twice(self.fs, &self.pages.path(key), page)?;
        self.keys.on_disk.insert(key);
        Ok(key)
    }

    fn retain(&mut self, key: u64) {
        self.retained.insert(key);
    }

    fn get(&mut self, key: u64) -> Option<Vec<u8>> {
        self.keys.last.insert(key);
        let path = self.pages.path(key);
        read_either_copy(self.fs, &path, PAGE_BYTES_MAX)
            .inspect_err(
                |error| tracing::error!(%error, file = %path.display(), "cannot read message IDs of the duplicate window"),
            )
            .ok()
    }
}
