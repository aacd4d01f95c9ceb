//! A file system that records how long its operations have been running, and how they ended.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{DirEntry, File, FileSystem, Inode, LockGuard, OpenMode, Space};
use crate::Now;
use crate::encryption::Keys;

/// The observed health of one disk.
pub struct DiskWatch {
    now: Now,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// When each running operation began. There is at most one for each thread.
    running: Vec<Duration>,
    /// When the last successful sync ended, and how long it took.
    last_sync: Option<(Duration, Duration)>,
    last_full: Option<Duration>,
    last_error: Option<(Duration, String)>,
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
    /// The last write that failed for another reason.
    pub error: Option<(Duration, String)>,
}

/// Counts as running until it is dropped.
pub struct Operation<'a> {
    watch: &'a DiskWatch,
    began: Duration,
}

impl DiskWatch {
    pub fn new(now: Now) -> Arc<DiskWatch> {
        let record = Mutex::default();
        Arc::new(DiskWatch { now, record })
    }

    pub fn begin(&self) -> Operation<'_> {
        let began = (self.now)();
        self.record.lock().running.push(began);
        Operation { watch: self, began }
    }

    pub fn symptoms(&self) -> Symptoms {
        let (now, record) = ((self.now)(), self.record.lock());
        let age = |time: Duration| now.saturating_sub(time);
        Symptoms {
            stalled: record
                .running
                .iter()
                .copied()
                .map(age)
                .max()
                .unwrap_or_default(),
            synced: record.last_sync.map(|(at, took)| (age(at), took)),
            full: record.last_full.map(age),
            error: (record.last_error.as_ref()).map(|(at, text)| (age(*at), text.clone())),
        }
    }

    fn time<T>(&self, call: impl FnOnce() -> T) -> T {
        let _running = self.begin();
        call()
    }

    /// Times an operation that changes a directory entry. Most of its errors do not indicate a disk fault.
    fn change<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.time(call).inspect_err(|error| {
            let is_of_device = error.kind() == io::ErrorKind::ReadOnlyFilesystem
                || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
            if is_of_device || lacks_space(error) {
                self.note(error);
            }
        })
    }

    fn write(&self, call: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.time(call).inspect_err(|error| self.note(error))
    }

    fn note(&self, error: &io::Error) {
        let (now, mut record) = ((self.now)(), self.record.lock());
        match lacks_space(error) {
            true => record.last_full = Some(now),
            false => record.last_error = Some((now, error.to_string())),
        }
    }
}

fn lacks_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let running = &mut self.watch.record.lock().running;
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
    watch: Arc<DiskWatch>,
}

impl WatchedFs {
    pub fn new(inner: Arc<dyn FileSystem>, watch: Arc<DiskWatch>) -> Self {
        WatchedFs { inner, watch }
    }
}

impl FileSystem for WatchedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inner = self.watch.change(|| self.inner.open(path, mode))?;
        let watch = self.watch.clone();
        Ok(Arc::new(WatchedFile { inner, watch }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watch.change(|| self.inner.rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watch.change(|| self.inner.hard_link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.watch.change(|| self.inner.remove_file(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch.change(|| self.inner.create_dir_all(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.watch.change(|| self.inner.create_dir(path))
    }

    /// Not watched, like [`FileSystem::read_dir`]: for a large stream it takes long on any disk.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner.read_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.watch.change(|| self.inner.sync_dir(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.watch.time(|| self.inner.exists(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.watch.time(|| self.inner.space(path))
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        self.inner.lock(path)
    }

    fn keys(&self) -> Option<&Keys> {
        self.inner.keys()
    }
}

impl File for WatchedFile {
    /// A failed read counts as local corruption, which replicas repair, and not as a disk fault.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.watch.time(|| self.inner.read_at(buf, offset))
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.inner.read_cached_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.watch.write(|| self.inner.write_all_at(buf, offset))
    }

    fn write_all_vectored_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.watch
            .write(|| self.inner.write_all_vectored_at(bufs, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        let began = (self.watch.now)();
        self.watch.write(|| self.inner.sync_data())?;
        let now = (self.watch.now)();
        self.watch.record.lock().last_sync = Some((now, now.saturating_sub(began)));
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.watch.write(|| self.inner.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.watch.write(|| self.inner.allocate(len))
    }

    fn data_end(&self) -> io::Result<u64> {
        self.inner.data_end()
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        self.watch.time(|| self.inner.punch_hole(range))
    }

    fn inode(&self) -> io::Result<Inode> {
        self.inner.inode()
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}
