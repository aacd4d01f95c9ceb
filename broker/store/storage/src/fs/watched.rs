//! A file system that records how long its operations have been running, and logs and counts their errors.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::{DirEntry, DirSync, File, FileSystem, Inode, LockGuard, OpenMode, Space};
use crate::Now;
use crate::encryption::Keys;
use crate::failure::{Access, Cause, Remedy, catch_panic, classify};

/// Errors with the same cause are logged once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A disk is failing while this many separate places have been unreadable within [`BAD_PLACE_LIFETIME`].
const BAD_PLACES_MAX: usize = 8;
const BAD_PLACE_LIFETIME: Duration = Duration::from_secs(15);
const BLOCK_BYTES: u64 = 4096;
const WHOLE_FILE: Range<u64> = 0..u64::MAX;
/// Threads list their running operations in this many places, so that they rarely share a lock.
const SHARDS: usize = 32;

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

/// The observed health of one disk.
pub struct DiskWatch {
    now: Now,
    running: [Running; SHARDS],
    record: Mutex<Record>,
}

/// When each running operation began, on a cache line of its own. There is at most one for each thread.
#[derive(Default)]
#[repr(align(64))]
struct Running(Mutex<Vec<Duration>>);

#[derive(Default)]
struct Record {
    /// When the last successful sync ended, and how long it took.
    last_sync: Option<(Duration, Duration)>,
    last_full: Option<Duration>,
    last_error: Option<(Duration, String)>,
    /// The number of errors, and when one was last logged. Indexed by [`Cause`].
    errors: [(u64, Option<Duration>); Cause::ALL.len()],
    /// The latest places that could not be read, oldest first.
    bad_places: Vec<BadPlace>,
}

/// Blocks of a file of which at least one is unreadable.
struct BadPlace {
    path: PathBuf,
    blocks: Range<u64>,
    seen: Duration,
}

impl Record {
    /// Records a failed read. Reads that overlap count as one place, so that a single bad sector is no disk fault.
    fn add_bad_place(&mut self, now: Duration, path: &Path, bytes: Range<u64>) {
        let mut blocks = bytes.start / BLOCK_BYTES..bytes.end.div_ceil(BLOCK_BYTES);
        self.bad_places.retain(|place| {
            let shared = place.blocks.start.max(blocks.start)..place.blocks.end.min(blocks.end);
            let is_same = place.path == path && !shared.is_empty();
            if is_same {
                blocks = shared;
            }
            !is_same && now.saturating_sub(place.seen) < BAD_PLACE_LIFETIME
        });
        if self.bad_places.len() == BAD_PLACES_MAX {
            self.bad_places.remove(0);
        }
        self.bad_places.push(BadPlace {
            path: path.to_owned(),
            blocks,
            seen: now,
        });
    }
}

/// The state of a disk at one moment. Events are given by their age.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Symptoms {
    /// The age of the oldest running operation.
    pub stalled: Duration,
    /// The last successful sync, and how long it took.
    pub synced: Option<(Duration, Duration)>,
    /// The last write that found no space.
    pub full: Option<Duration>,
    /// The last error of another kind that affects the whole disk.
    pub error: Option<(Duration, String)>,
}

/// Counts as running until it is dropped.
pub struct Operation<'a> {
    running: &'a Running,
    began: Duration,
}

impl DiskWatch {
    pub fn new(now: Now) -> Arc<DiskWatch> {
        let (running, record) = Default::default();
        Arc::new(DiskWatch {
            now,
            running,
            record,
        })
    }

    pub fn begin(&self) -> Operation<'_> {
        let began = (self.now)();
        let running = &self.running[SHARD.with(|shard| *shard)];
        running.0.lock().push(began);
        Operation { running, began }
    }

    pub fn symptoms(&self) -> Symptoms {
        let (now, record) = ((self.now)(), self.record.lock());
        let age = |time: Duration| now.saturating_sub(time);
        let oldest = |running: &Running| running.0.lock().iter().copied().min();
        let oldest = self.running.iter().filter_map(oldest).min();
        Symptoms {
            stalled: oldest.map(age).unwrap_or_default(),
            synced: record.last_sync.map(|(at, took)| (age(at), took)),
            full: record.last_full.map(age),
            error: (record.last_error.as_ref()).map(|(at, text)| (age(*at), text.clone())),
        }
    }

    /// How many operations have failed for this cause.
    pub fn error_count(&self, cause: Cause) -> u64 {
        self.record.lock().errors[cause as usize].0
    }

    /// Times an operation, and records its error.
    fn run<T>(
        &self,
        access: Access,
        path: &Path,
        call: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let _running = self.begin();
        self.check(access, path, WHOLE_FILE, call)
    }

    /// Records the error of an operation on these bytes of a file.
    fn check<T>(
        &self,
        access: Access,
        path: &Path,
        bytes: Range<u64>,
        call: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let outcome = catch_panic(call).flatten();
        outcome.inspect_err(|error| self.note(access, path, bytes, error))
    }

    fn note(&self, access: Access, path: &Path, bytes: Range<u64>, error: &io::Error) {
        let Some(remedy) = classify(access, error) else {
            return;
        };
        let (cause, now, mut record) = (Cause::of(error), (self.now)(), self.record.lock());
        let is_failing = match remedy {
            Remedy::Retry => cause == Cause::NoDescriptors,
            Remedy::Repair => {
                record.add_bad_place(now, path, bytes);
                record.bad_places.len() == BAD_PLACES_MAX
            }
            Remedy::StepDown | Remedy::Stop => true,
        };
        if cause == Cause::NoSpace {
            record.last_full = Some(now);
        } else if is_failing {
            record.last_error = Some((now, error.to_string()));
        }
        let (count, logged) = &mut record.errors[cause as usize];
        *count += 1;
        if logged.is_none_or(|at| now >= at + LOG_INTERVAL) {
            *logged = Some(now);
            drop(record);
            let (cause, path) = (cause.label(), path.display());
            tracing::warn!(%error, cause, ?access, ?remedy, %path, "file operation failed");
        }
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let mut running = self.running.0.lock();
        if let Some(at) = running.iter().rposition(|began| *began == self.began) {
            running.swap_remove(at);
        }
    }
}

/// Another file system, whose operations a [`DiskWatch`] sees.
pub struct WatchedFs {
    inner: Arc<dyn FileSystem>,
    watch: Arc<DiskWatch>,
}

struct WatchedFile {
    inner: Arc<dyn File>,
    path: PathBuf,
    watch: Arc<DiskWatch>,
}

impl WatchedFs {
    pub fn new(inner: Arc<dyn FileSystem>, watch: Arc<DiskWatch>) -> Self {
        WatchedFs { inner, watch }
    }
}

impl FileSystem for WatchedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let access = match mode {
            OpenMode::Read => Access::Read,
            _ => Access::Metadata,
        };
        let inner = self
            .watch
            .run(access, path, || self.inner.open(path, mode))?;
        let (path, watch) = (path.to_owned(), self.watch.clone());
        Ok(Arc::new(WatchedFile { inner, path, watch }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watch
            .run(Access::Metadata, to, || self.inner.rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watch
            .run(Access::Metadata, to, || self.inner.hard_link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.watch
            .run(Access::Metadata, path, || self.inner.remove_file(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch
            .run(Access::Metadata, path, || self.inner.create_dir_all(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.watch
            .run(Access::Metadata, path, || self.inner.create_dir(path))
    }

    /// Not timed, like [`FileSystem::read_dir`]: for a large stream it takes long on any disk.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch.check(Access::Metadata, path, WHOLE_FILE, || {
            self.inner.remove_dir_all(path)
        })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.watch.check(Access::Metadata, path, WHOLE_FILE, || {
            self.inner.read_dir(path)
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.watch
            .run(Access::Metadata, path, || self.inner.sync_dir(path))
    }

    fn open_dir(&self, path: &Path) -> io::Result<DirSync> {
        let sync = self
            .watch
            .run(Access::Metadata, path, || self.inner.open_dir(path))?;
        let (path, watch) = (path.to_owned(), self.watch.clone());
        Ok(Box::new(move || watch.run(Access::Sync, &path, &sync)))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.watch
            .run(Access::Metadata, path, || self.inner.exists(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.watch
            .run(Access::Metadata, path, || self.inner.space(path))
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        self.inner.lock(path)
    }

    fn keys(&self) -> Option<&Keys> {
        self.inner.keys()
    }
}

impl File for WatchedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let (_running, bytes) = (
            self.watch.begin(),
            offset..offset.saturating_add(buf.len() as u64),
        );
        self.watch.check(Access::Read, &self.path, bytes, || {
            self.inner.read_at(buf, offset)
        })
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.inner.read_cached_at(buf, offset)
    }

    fn read_cached_vectored_at(&self, bufs: &mut [io::IoSliceMut<'_>], offset: u64) -> bool {
        self.inner.read_cached_vectored_at(bufs, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.watch.run(Access::Write, &self.path, || {
            self.inner.write_all_at(buf, offset)
        })
    }

    fn write_all_vectored_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.watch.run(Access::Write, &self.path, || {
            self.inner.write_all_vectored_at(bufs, offset)
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        let running = self.watch.begin();
        self.watch.check(Access::Sync, &self.path, WHOLE_FILE, || {
            self.inner.sync_data()
        })?;
        let now = (self.watch.now)();
        self.watch.record.lock().last_sync = Some((now, now.saturating_sub(running.began)));
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.watch
            .run(Access::Write, &self.path, || self.inner.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.watch
            .run(Access::Write, &self.path, || self.inner.allocate(len))
    }

    fn data_end(&self) -> io::Result<u64> {
        self.watch.check(Access::Read, &self.path, WHOLE_FILE, || {
            self.inner.data_end()
        })
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        self.watch.run(Access::Metadata, &self.path, || {
            self.inner.punch_hole(range)
        })
    }

    fn inode(&self) -> io::Result<Inode> {
        self.watch
            .check(Access::Read, &self.path, WHOLE_FILE, || self.inner.inode())
    }

    fn len(&self) -> io::Result<u64> {
        self.watch
            .check(Access::Read, &self.path, WHOLE_FILE, || self.inner.len())
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn the_oldest_operation_of_any_thread_is_the_stall() {
        let time = Arc::new(Mutex::new(Duration::ZERO));
        let clock = time.clone();
        let watch = DiskWatch::new(Arc::new(move || *clock.lock()));
        let ages = (1..=2 * SHARDS as u64).rev();
        let running = Vec::from_iter(ages.map(|age| {
            let operation = std::thread::scope(|scope| scope.spawn(|| watch.begin()).join());
            *time.lock() += Duration::from_secs(1);
            (age, operation.unwrap())
        }));
        for (age, _operation) in running {
            assert_eq!(watch.symptoms().stalled.as_secs(), age);
        }
        assert_eq!(watch.symptoms(), Symptoms::default());
    }

    #[test]
    fn one_bad_sector_is_no_disk_fault_but_many_are() {
        let watch = DiskWatch::new(Arc::new(|| Duration::ZERO));
        let fail = |bytes| watch.note(Access::Read, Path::new("a"), bytes, &Errno::IO.into());
        // A reader approaches the sector, and each of its read-aheads includes it.
        (0..64).for_each(|block| fail(block * BLOCK_BYTES..(block + 64) * BLOCK_BYTES));
        (0..64).for_each(|at| fail(63 * BLOCK_BYTES + at..63 * BLOCK_BYTES + at + 1));
        assert_eq!(watch.symptoms().error, None);
        assert_eq!(watch.error_count(Cause::Device), 128);
        (1..BAD_PLACES_MAX as u64)
            .for_each(|block| fail(block * BLOCK_BYTES..block * BLOCK_BYTES + 1));
        assert!(watch.symptoms().error.is_some());
    }

    #[test]
    fn the_absence_or_the_permissions_of_a_file_are_no_disk_fault() {
        let watch = DiskWatch::new(Arc::new(|| Duration::ZERO));
        for errno in [Errno::NOENT, Errno::EXIST, Errno::ACCESS] {
            watch.note(Access::Metadata, Path::new("a"), WHOLE_FILE, &errno.into());
        }
        assert_eq!(watch.symptoms(), Symptoms::default());
        assert_eq!(watch.error_count(Cause::Other), 1);
    }
}
