//! Makes one kind of file operation fail, until the disk is healed.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use storage::encryption::Keys;
use storage::fs::{DirEntry, DirSync, File, FileSystem, Inode, LockGuard, OpenMode, Space};

use crate::disk::Pace;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Open,
    Read,
    Write,
    Sync,
    Resize,
    Stat,
    Rename,
    Link,
    Remove,
    CreateDir,
    List,
    SyncDir,
}

impl Operation {
    pub const ALL: [Operation; 12] = [
        Operation::Open,
        Operation::Read,
        Operation::Write,
        Operation::Sync,
        Operation::Resize,
        Operation::Stat,
        Operation::Rename,
        Operation::Link,
        Operation::Remove,
        Operation::CreateDir,
        Operation::List,
        Operation::SyncDir,
    ];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    Device,
    NoSpace,
    NoDescriptors,
    ReadOnly,
    /// A run has one thread, so the operation itself returns. The disk's later commits and background work do not.
    Hang,
    Panic,
}

impl Failure {
    pub const ALL: [Failure; 6] = [
        Failure::Device,
        Failure::NoSpace,
        Failure::NoDescriptors,
        Failure::ReadOnly,
        Failure::Hang,
        Failure::Panic,
    ];
}

// These numbers are the same on Linux and macOS.
const EIO: i32 = 5;
const EMFILE: i32 = 24;
const ENOSPC: i32 = 28;
const EROFS: i32 = 30;

#[derive(Debug, Clone, Copy)]
pub struct Injection {
    pub operation: Operation,
    pub failure: Failure,
    /// Only paths that contain this are affected.
    pub path: &'static str,
}

/// The faults of one disk. Clones share them.
#[derive(Clone)]
pub struct FileFaults {
    /// The injection, and how many operations it has affected.
    active: Arc<Mutex<Option<(Injection, u64)>>>,
    pace: Pace,
}

impl FileFaults {
    pub fn new(pace: Pace) -> Self {
        FileFaults {
            active: Arc::default(),
            pace,
        }
    }

    pub fn set(&self, injection: Option<Injection>) {
        *self.active.lock() = injection.map(|it| (it, 0));
    }

    pub fn hits(&self) -> u64 {
        self.active.lock().map_or(0, |(_, hits)| hits)
    }

    pub fn wrap(&self, inner: Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
        Arc::new(FaultyFs {
            inner,
            faults: self.clone(),
        })
    }

    fn hit(&self, operation: Operation, path: &Path) -> Option<Failure> {
        let mut active = self.active.lock();
        let (injection, hits) = active.as_mut()?;
        let is_hit = injection.operation == operation && path.to_str()?.contains(injection.path);
        *hits += u64::from(is_hit);
        is_hit.then_some(injection.failure)
    }

    fn check(&self, operation: Operation, path: &Path) -> io::Result<()> {
        let code = match self.hit(operation, path) {
            None => return Ok(()),
            Some(Failure::Hang) => {
                self.pace.hang();
                return Ok(());
            }
            // This skips the panic hook, which would fail the run.
            Some(Failure::Panic) => std::panic::resume_unwind(Box::new("injected")),
            Some(Failure::Device) => EIO,
            Some(Failure::NoSpace) => ENOSPC,
            Some(Failure::NoDescriptors) => EMFILE,
            Some(Failure::ReadOnly) => EROFS,
        };
        Err(io::Error::from_raw_os_error(code))
    }
}

struct FaultyFs {
    inner: Arc<dyn FileSystem>,
    faults: FileFaults,
}

struct FaultyFile {
    inner: Arc<dyn File>,
    path: PathBuf,
    faults: FileFaults,
}

impl FileSystem for FaultyFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.faults.check(Operation::Open, path)?;
        Ok(Arc::new(FaultyFile {
            inner: self.inner.open(path, mode)?,
            path: path.to_owned(),
            faults: self.faults.clone(),
        }))
    }

    fn open_dir(&self, path: &Path) -> io::Result<DirSync> {
        self.faults.check(Operation::Open, path)?;
        let sync = self.inner.open_dir(path)?;
        let (faults, path) = (self.faults.clone(), path.to_owned());
        Ok(Box::new(move || {
            faults.check(Operation::Sync, &path).and_then(|()| sync())
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.check(Operation::Rename, to)?;
        self.inner.rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.check(Operation::Link, to)?;
        self.inner.hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.faults.check(Operation::Remove, path)?;
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.faults.check(Operation::Remove, path)?;
        self.inner.remove_dir_all(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.faults.check(Operation::CreateDir, path)?;
        self.inner.create_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.faults.check(Operation::CreateDir, path)?;
        self.inner.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.faults.check(Operation::List, path)?;
        self.inner.read_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.faults.check(Operation::SyncDir, path)?;
        self.inner.sync_dir(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.faults.check(Operation::Stat, path)?;
        self.inner.exists(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.faults.check(Operation::Stat, path)?;
        self.inner.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        self.inner.lock(path)
    }

    fn keys(&self) -> Option<&Keys> {
        self.inner.keys()
    }
}

impl File for FaultyFile {
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.faults.hit(Operation::Read, &self.path).is_none()
            && self.inner.read_cached_at(buf, offset)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.faults.check(Operation::Read, &self.path)?;
        self.inner.read_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.faults.check(Operation::Write, &self.path)?;
        self.inner.write_all_at(buf, offset)
    }

    fn write_all_vectored_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.faults.check(Operation::Write, &self.path)?;
        self.inner.write_all_vectored_at(bufs, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.faults.check(Operation::Resize, &self.path)?;
        self.inner.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.faults.check(Operation::Resize, &self.path)?;
        self.inner.allocate(len)
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        self.faults.check(Operation::Resize, &self.path)?;
        self.inner.punch_hole(range)
    }

    fn data_end(&self) -> io::Result<u64> {
        self.faults.check(Operation::Stat, &self.path)?;
        self.inner.data_end()
    }

    fn inode(&self) -> io::Result<Inode> {
        self.faults.check(Operation::Stat, &self.path)?;
        self.inner.inode()
    }

    fn len(&self) -> io::Result<u64> {
        self.faults.check(Operation::Stat, &self.path)?;
        self.inner.len()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.faults.check(Operation::Sync, &self.path)?;
        self.inner.sync_data()
    }
}
