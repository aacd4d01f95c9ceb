//! The real disk.

use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, SeekFrom};
use rustix::io::Errno;

use super::{
    DirEntry, DirSync, File, FileSystem, Inode, LockGuard, OpenMode, Space, blocking, parent,
};

mod read;

/// How many buffers one `pwritev` takes (`IOV_MAX` on Linux).
const MAX_BUFFERS_PER_CALL: usize = 1024;
/// A file with more extents than this is treated as written to its end.
const MAX_STRETCHES: usize = 1024;
/// Keeps other users of the machine from reading messages.
const ONLY_FOR_OWNER: u32 = 0o700;

/// The file system of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFs;

struct DiskFile {
    file: fs::File,
    reads: read::Reads,
}

impl FileSystem for DiskFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::Write => options.write(true).create(true),
            OpenMode::Update => options.write(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
        };
        let file = blocking(|| options.open(path))?;
        let reads = read::Reads::default();
        Ok(Arc::new(DiskFile { file, reads }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        blocking(|| fs::rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        blocking(|| fs::hard_link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        blocking(|| fs::remove_file(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let missing: Vec<_> = path.ancestors().take_while(|dir| !dir.exists()).collect();
        if !missing.is_empty() || !path.is_dir() {
            let mut builder = fs::DirBuilder::new();
            blocking(|| builder.recursive(true).mode(ONLY_FOR_OWNER).create(path))?;
        }
        missing
            .into_iter()
            .try_for_each(|dir| self.sync_dir(parent(dir)))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        match blocking(|| fs::DirBuilder::new().mode(ONLY_FOR_OWNER).create(path)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
            done => done,
        }
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        blocking(|| fs::remove_dir_all(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            entries.push(DirEntry {
                name,
                is_dir: entry.file_type()?.is_dir(),
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        blocking(|| fs::File::open(path)?.sync_all())
    }

    fn open_dir(&self, path: &Path) -> io::Result<DirSync> {
        let dir = blocking(|| fs::File::open(path))?;
        Ok(Box::new(move || blocking(|| dir.sync_all())))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(Space {
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }

    fn lock(&self, path: &Path) -> io::Result<LockGuard> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        // The lock is released when the file is closed.
        file.try_lock()?;
        Ok(Box::new(file))
    }
}

impl File for DiskFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match self.read_cached_at(buf, offset) {
            true => Ok(buf.len()),
            false => blocking(|| self.reads.waiting(&self.file, buf, offset)),
        }
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.read_cached_vectored_at(&mut [io::IoSliceMut::new(buf)], offset)
    }

    fn read_cached_vectored_at(&self, bufs: &mut [io::IoSliceMut<'_>], offset: u64) -> bool {
        self.reads.cached(&self.file, bufs, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        blocking(|| self.file.write_all_at(buf, offset))
    }

    fn write_all_vectored_at(&self, bufs: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        for chunk in bufs.chunks(MAX_BUFFERS_PER_CALL) {
            offset += blocking(|| self.write_chunk(chunk, offset))?;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        blocking(|| self.file.sync_data())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        blocking(|| self.file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        // On macOS, rustix emulates `fallocate` with `ftruncate`, which would cut a longer file.
        if cfg!(not(target_os = "linux")) {
            return self.fill_with_zeros(len);
        }
        match blocking(|| rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, len)) {
            Ok(()) => Ok(()),
            // Some file systems cannot preallocate. Writing zeros has the same effect, but is slower.
            Err(Errno::OPNOTSUPP) => self.fill_with_zeros(len),
            Err(error) => Err(error.into()),
        }
    }

    fn data_end(&self) -> io::Result<u64> {
        // This moves the offset of the open file, which nothing else uses.
        let seek = |to| rustix::fs::seek(&self.file, to);
        let mut end = 0;
        for _ in 0..MAX_STRETCHES {
            match seek(SeekFrom::Data(end)).and_then(|start| seek(SeekFrom::Hole(start))) {
                Ok(hole) => end = hole,
                Err(Errno::NXIO) => return Ok(end),
                // Some file systems cannot report holes.
                Err(_) => break,
            }
        }
        self.len()
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let len = range.end - range.start;
        Ok(blocking(|| {
            rustix::fs::fallocate(&self.file, flags, range.start, len)
        })?)
    }

    #[cfg(not(target_os = "linux"))]
    fn punch_hole(&self, _: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn inode(&self) -> io::Result<Inode> {
        let metadata = self.file.metadata()?;
        Ok(Inode {
            number: metadata.ino(),
            links: metadata.nlink(),
        })
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

impl DiskFile {
    /// Writes at most [`MAX_BUFFERS_PER_CALL`] buffers, and returns their total length.
    fn write_chunk(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<u64> {
        let total: usize = bufs.iter().map(|buf| buf.len()).sum();
        let written = loop {
            match rustix::io::pwritev(&self.file, bufs, offset) {
                Err(Errno::INTR) => {}
                result => break result?,
            }
        };
        if written < total {
            self.write_rest(bufs, offset, written)?;
        }
        Ok(total as u64)
    }

    /// Finishes a short vectored write, buffer by buffer. If the cause persists, this returns its error.
    fn write_rest(&self, bufs: &[IoSlice<'_>], offset: u64, written: usize) -> io::Result<()> {
        let mut start = 0;
        for buf in bufs {
            let skip = written.saturating_sub(start).min(buf.len());
            self.file
                .write_all_at(&buf[skip..], offset + (start + skip) as u64)?;
            start += buf.len();
        }
        Ok(())
    }

    fn fill_with_zeros(&self, len: u64) -> io::Result<()> {
        let zeros = vec![0; 256 * 1024];
        let mut offset = self.len()?;
        while offset < len {
            let n = zeros.len().min((len - offset) as usize);
            self.file.write_all_at(&zeros[..n], offset)?;
            offset += n as u64;
        }
        // A network file system reports a lack of space only now.
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn others_do_not_get_into_directories() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("jetstream/streams");
        DiskFs.create_dir_all(&inner).unwrap();
        DiskFs.create_dir_all(&inner).unwrap();
        let innermost = inner.join("1");
        DiskFs.create_dir(&innermost).unwrap();
        DiskFs.create_dir(&innermost).unwrap();
        for made in [innermost.as_path(), inner.as_path(), parent(&inner)] {
            let mode = made.metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o700);
        }
    }
}
