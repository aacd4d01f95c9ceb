//! A file system whose content is encrypted.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{DirEntry, DirSync, File, FileSystem, LockGuard, OpenMode, Space};
use crate::encryption::Keys;

/// Wraps a file system and supplies the keys for its content.
///
/// Files are not encrypted as a whole. Their records must stay independent, so that corruption and torn writes destroy
/// no more of them than without encryption. Every format therefore encrypts its own pieces with these keys.
pub struct EncryptedFs {
    inner: Arc<dyn FileSystem>,
    keys: Keys,
}

impl EncryptedFs {
    pub fn new(inner: Arc<dyn FileSystem>, keys: Keys) -> Self {
        EncryptedFs { inner, keys }
    }
}

impl FileSystem for EncryptedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.inner.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner.read_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }

    fn open_dir(&self, path: &Path) -> io::Result<DirSync> {
        self.inner.open_dir(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.inner.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        self.inner.lock(path)
    }

    fn keys(&self) -> Option<&Keys> {
        Some(&self.keys)
    }
}
