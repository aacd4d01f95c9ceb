//! The file system abstraction: all disk operations of the broker, as two object-safe traits.

use std::borrow::Cow;
use std::io::{self, IoSlice, IoSliceMut};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::encryption::{self, Keys};
use crate::format::NewerFormat;

mod blocking;
mod disk;
mod encrypted;
mod sim;
mod twice;
mod watched;

pub(crate) use blocking::inline;
pub use blocking::{BlockingHook, blocking, set_blocking_hook, start_watchdog};
pub use disk::DiskFs;
pub use encrypted::EncryptedFs;
pub use sim::{SimCounters, SimFs, SimOp, SimOptions};
pub use twice::{
    read_either_copy, replace_file_twice, replace_with_parts, write_file_twice, write_parts_twice,
};
pub use watched::{DiskWatch, Operation, Symptoms, WatchedFs};

/// How [`FileSystem::open`] treats a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Reading only; the file must exist.
    Read,
    /// Reading and writing; the file is created, empty, if it is absent, and never truncated.
    Write,
    /// Reading and writing; the file must exist.
    Update,
    /// Reading and writing; the file must not exist yet.
    CreateNew,
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// The size and free space of the volume that holds a path, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub total: u64,
    /// What this process may still use.
    pub free: u64,
}

impl Space {
    /// Stands in for a volume that cannot be measured.
    pub const UNLIMITED: Space = Space {
        total: u64::MAX,
        free: u64::MAX,
    };

    /// Measures the volume that holds `path`. `None` if that fails, or the file system reports no sizes, as some FUSE
    /// file systems do.
    pub fn of(fs: &dyn FileSystem, path: &Path) -> Option<Space> {
        fs.space(path).ok().filter(|space| space.total > 0)
    }
}

/// A file's identity and link count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inode {
    /// Unique among the files that exist on a volume.
    pub number: u64,
    /// How many names it has.
    pub links: u64,
}

/// Held while an advisory lock is held; dropping it releases the lock.
pub type LockGuard = Box<dyn Send + Sync>;

/// Syncs the directory that it keeps open.
pub type DirSync = Box<dyn Fn() -> io::Result<()> + Send + Sync>;

/// A disk, real or simulated. Every path is taken as given; relative ones are the caller's risk.
pub trait FileSystem: Send + Sync + 'static {
    /// Opens a file. The new directory entry of a created file is durable only after
    /// [`FileSystem::sync_dir`] on its directory.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Replaces the file `to` with `from`, or moves a directory with all it holds, in one step; durable after `sync_dir` on the directory of `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Gives the file `from` another name, which must be free; durable after `sync_dir` on the directory of `to`.
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes one file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and those above it, durable when it returns; succeeds if it is there.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory in one that is there; succeeds if it is there. As with a created file, its
    /// entry is durable only after [`FileSystem::sync_dir`] on the directory that holds it.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with all it holds.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, sorted. Names that are not UTF-8 are left out.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Makes creations, renames and removals in this directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Opens a directory, for a caller whose syncs must not fail for lack of a file descriptor.
    fn open_dir(&self, path: &Path) -> io::Result<DirSync>;
    /// Whether a file or directory is there.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// What the file system reports about the volume that holds `path`, which must exist. Use [`Space::of`] to measure.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Takes an exclusive advisory lock on a file (created if absent). Fails with
    /// [`io::ErrorKind::WouldBlock`] when another holder has it.
    fn lock(&self, path: &Path) -> io::Result<LockGuard>;
    /// The keys for encrypting content, if the store is encrypted. [`read_file`] and [`write_file`] apply them. Callers
    /// that access parts of files must do so themselves.
    fn keys(&self) -> Option<&Keys> {
        None
    }
}

/// An open file. All operations name their offset, so a file can be shared between threads.
pub trait File: Send + Sync {
    /// Reads up to `buf.len()` bytes; fewer means the end of the file, 0 that `offset` is past it.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `buf` without waiting for the device. Returns false if the caller must use [`File::read_at`] instead.
    fn read_cached_at(&self, _buf: &mut [u8], _offset: u64) -> bool {
        false
    }
    /// Like [`File::read_cached_at`], for buffers that are filled consecutively.
    fn read_cached_vectored_at(&self, bufs: &mut [IoSliceMut<'_>], mut offset: u64) -> bool {
        bufs.iter_mut().all(|buf| {
            let start = offset;
            offset += buf.len() as u64;
            buf.is_empty() || self.read_cached_at(buf, start)
        })
    }
    /// Writes all of `buf`, extending the file if needed.
    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;
    /// Writes all buffers consecutively, extending the file if needed.
    fn write_all_vectored_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Makes the content and the length durable. After an error the content is unknown, and a retry proves nothing.
    fn sync_data(&self) -> io::Result<()>;
    /// Cuts the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves room up to `len` bytes (extending the file with zeros), so that later writes below
    /// `len` do not run out of space. Fails with [`io::ErrorKind::StorageFull`] when there is none.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// The end of the last extent that was ever written. Everything after it is zeros, so it need not be read. Returns
    /// the file's length if the file system cannot report extents.
    fn data_end(&self) -> io::Result<u64>;
    /// Replaces a range with zeros that take no space. The length stays. Not every file system can.
    fn punch_hole(&self, range: Range<u64>) -> io::Result<()>;
    fn inode(&self) -> io::Result<Inode>;
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file holds no byte.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Fills `buf` from `offset`, or fails with [`io::ErrorKind::UnexpectedEof`].
pub fn read_exact_at(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while done < buf.len() {
        let n = file.read_at(&mut buf[done..], offset + done as u64)?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        done += n;
    }
    Ok(())
}

/// The prefix of a file that is encrypted as a whole.
const ENCRYPTED: &[u8; 8] = b"weirencr";

/// Reads a whole file of at most `limit_bytes`; a longer one is an [`io::ErrorKind::InvalidData`]
/// error, so that a corrupt or foreign file cannot fill the memory. A file that is encrypted and
/// corrupt is returned as it is: its reader has a checksum of its own.
pub fn read_file(fs: &dyn FileSystem, path: &Path, limit_bytes: u64) -> io::Result<Vec<u8>> {
    let room_bytes = limit_bytes.saturating_add(encryption_room(fs));
    Ok(decrypted(fs, read_plain(fs, path, room_bytes)?))
}

/// The bytes that encryption may add to a whole file.
fn encryption_room(fs: &dyn FileSystem) -> u64 {
    match fs.keys() {
        Some(_) => (ENCRYPTED.len() + encryption::OVERHEAD_BYTES) as u64,
        None => 0,
    }
}

/// Decrypts a whole file. Returns the bytes unchanged if the file is unencrypted or corrupt.
fn decrypted(fs: &dyn FileSystem, bytes: Vec<u8>) -> Vec<u8> {
    let sealed = bytes.strip_prefix(ENCRYPTED).zip(fs.keys());
    let content = sealed.and_then(|(sealed, keys)| keys.open(ENCRYPTED, sealed));
    content.unwrap_or(bytes)
}

/// Rewrites a whole file unless it is encrypted with the newest key. Returns whether it was rewritten.
pub fn refresh_file(fs: &dyn FileSystem, path: &Path, limit_bytes: u64) -> io::Result<bool> {
    let Some(keys) = fs.keys() else {
        return Ok(false);
    };
    let mut start = [0; twice::HEAD_BYTES + ENCRYPTED.len() + 4];
    let n = fs.open(path, OpenMode::Read)?.read_at(&mut start, 0)?;
    let is_twice = twice::is_twice(&start[..n]);
    let content_at = if is_twice { twice::HEAD_BYTES } else { 0 };
    let start = start[..n].get(content_at..).unwrap_or_default();
    let newest = keys.current().to_le_bytes();
    let sealed = start.strip_prefix(ENCRYPTED);
    if sealed.is_some_and(|it| it.starts_with(&newest)) || encryption::is_key_file(start) {
        return Ok(false);
    }
    let content = match read_either_copy(fs, path, limit_bytes) {
        // Its reader will refuse it.
        Err(error) if NewerFormat::of(&error).is_some() => return Ok(false),
        content => content?,
    };
    if content.starts_with(ENCRYPTED) || twice::is_twice(&content) {
        // The file is corrupt, which its reader will detect.
        return Ok(false);
    }
    match is_twice {
        true => write_file_twice(fs, path, &content)?,
        false => write_file_atomic(fs, path, &content)?,
    }
    Ok(true)
}

/// Replaces the content of a file. Not durable, and a crash may leave anything.
pub fn write_file(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_plain(fs, path, &[&encrypted(fs, bytes)]).map(drop)
}

/// Replaces a file so that a crash leaves either the old content or the new: writes `<path>.tmp`,
/// syncs it, renames it and syncs the directory. Durable when it returns.
pub fn write_file_atomic(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_plain_atomic(fs, path, &encrypted(fs, bytes))
}

fn encrypted<'a>(fs: &dyn FileSystem, bytes: &'a [u8]) -> Cow<'a, [u8]> {
    let Some(keys) = fs.keys() else {
        return Cow::Borrowed(bytes);
    };
    let mut out = ENCRYPTED.to_vec();
    keys.seal(ENCRYPTED, bytes, &mut out);
    Cow::Owned(out)
}

/// As [`read_file`], but without decrypting anything.
pub(crate) fn read_plain(
    fs: &dyn FileSystem,
    path: &Path,
    limit_bytes: u64,
) -> io::Result<Vec<u8>> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    if len > limit_bytes {
        return Err(too_long(path, len, limit_bytes));
    }
    let mut bytes = vec![0; len as usize];
    read_exact_at(&*file, &mut bytes, 0)?;
    Ok(bytes)
}

fn too_long(path: &Path, len: u64, limit_bytes: u64) -> io::Error {
    let text = format!(
        "{} is {len} bytes, which exceeds the limit of {limit_bytes}",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn write_plain(fs: &dyn FileSystem, path: &Path, parts: &[&[u8]]) -> io::Result<Arc<dyn File>> {
    let file = fs.open(path, OpenMode::Write)?;
    file.set_len(0)?;
    let parts: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    // A partial file would keep the last space of a full volume.
    file.write_all_vectored_at(&parts, 0)
        .inspect_err(|_| drop(fs.remove_file(path)))?;
    Ok(file)
}

/// As [`write_file_atomic`], but without encrypting anything.
pub(crate) fn write_plain_atomic(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file(fs, path, &[bytes])?;
    fs.sync_dir(parent(path))
}

/// Atomically replaces a file with these parts. The change is durable once the directory is synced.
fn replace_file(fs: &dyn FileSystem, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let tmp = temporary_path(path);
    let file = write_plain(fs, &tmp, parts)?;
    file.sync_data()?;
    drop(file);
    fs.rename(&tmp, path)
}

fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

/// The directory of a path; a bare file name lives in the current one.
fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests;
