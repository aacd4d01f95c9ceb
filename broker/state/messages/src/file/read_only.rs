//! Adapts a read-only source to the file interface.

use std::io::{self, IoSlice};
use std::ops::Range;

use storage::fs::{File, Inode};

/// The methods of [`File`] that read.
pub(super) trait Source: Send + Sync {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool;
    fn len(&self) -> io::Result<u64>;
}

pub(super) struct ReadOnly<S>(pub(super) S);

fn unsupported<T>() -> io::Result<T> {
    Err(io::ErrorKind::Unsupported.into())
}

impl<S: Source> File for ReadOnly<S> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.0.read_cached_at(buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn data_end(&self) -> io::Result<u64> {
        self.len()
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        unsupported()
    }

    fn write_all_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        unsupported()
    }

    fn sync_data(&self) -> io::Result<()> {
        unsupported()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unsupported()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        unsupported()
    }

    fn punch_hole(&self, _: Range<u64>) -> io::Result<()> {
        unsupported()
    }

    fn inode(&self) -> io::Result<Inode> {
        unsupported()
    }
}
