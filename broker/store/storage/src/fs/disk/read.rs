//! Distinguishes the reads that the page cache serves from those that wait for the device.
//!
//! `RWF_NOWAIT` is not enough: some file systems reject it, and others still wait for metadata or a server. So reads
//! are also timed, and after a slow one the file counts as uncached until several in a row were fast.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::time::{Duration, Instant};

use rustix::io::Errno;

/// A read is slow if it takes longer than this, plus a nanosecond for each byte.
const FAST_READ: Duration = Duration::from_micros(500);
const FAST_READS_AFTER_SLOW: u8 = 8;

/// The recent read behaviour of one open file.
pub(super) struct Reads {
    /// Fast reads that must happen before the file counts as cached.
    probation: AtomicU8,
    lacks_nowait: AtomicBool,
}

impl Default for Reads {
    fn default() -> Self {
        Reads {
            probation: AtomicU8::new(1),
            lacks_nowait: AtomicBool::new(false),
        }
    }
}

impl Reads {
    /// Fills `bufs`, unless that may wait or fails.
    pub(super) fn cached(&self, file: &File, bufs: &mut [IoSliceMut<'_>], offset: u64) -> bool {
        let len: usize = bufs.iter().map(|buf| buf.len()).sum();
        let read = || {
            if !self.lacks_nowait.load(Relaxed) {
                match read_nowait(file, bufs, offset) {
                    Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => {
                        self.lacks_nowait.store(true, Relaxed)
                    }
                    read => return read == Ok(len),
                }
            }
            rustix::io::preadv(file, bufs, offset) == Ok(len)
        };
        self.probation.load(Relaxed) == 0 && self.timed(len, read)
    }

    /// Fills `buf` up to the end of the file.
    pub(super) fn waiting(&self, file: &File, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.timed(buf.len(), || {
            let mut done = 0;
            while done < buf.len() {
                match file.read_at(&mut buf[done..], offset + done as u64) {
                    Ok(0) => break,
                    Ok(n) => done += n,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(done)
        })
    }

    #[expect(clippy::disallowed_methods, reason = "times the real disk")]
    fn timed<T>(&self, len: usize, read: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let result = read();
        self.record(len, start.elapsed());
        result
    }

    fn record(&self, len: usize, elapsed: Duration) {
        if elapsed > FAST_READ + Duration::from_nanos(len as u64) {
            self.probation.store(FAST_READS_AFTER_SLOW, Relaxed);
        } else {
            let shorten = |left: u8| left.checked_sub(1);
            self.probation.try_update(Relaxed, Relaxed, shorten).ok();
        }
    }
}

#[cfg(target_os = "linux")]
fn read_nowait(file: &File, bufs: &mut [IoSliceMut<'_>], offset: u64) -> Result<usize, Errno> {
    let flags = rustix::io::ReadWriteFlags::NOWAIT;
    rustix::io::preadv2(file, bufs, offset, flags)
}

#[cfg(not(target_os = "linux"))]
fn read_nowait(_: &File, _: &mut [IoSliceMut<'_>], _: u64) -> Result<usize, Errno> {
    Err(Errno::NOSYS)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::fs::{DiskFs, FileSystem, OpenMode, set_blocking_hook};

    #[test]
    fn a_file_counts_as_uncached_after_a_slow_read() {
        let (file, reads, mut buf) = (tempfile::tempfile().unwrap(), Reads::default(), [0; 4]);
        file.write_all_at(b"data", 0).unwrap();
        reads.record(4, 2 * FAST_READ);
        for _ in 0..FAST_READS_AFTER_SLOW {
            assert!(!reads.cached(&file, &mut [IoSliceMut::new(&mut buf)], 0));
            reads.record(4, Duration::ZERO);
        }
        assert!(reads.cached(&file, &mut [IoSliceMut::new(&mut buf)], 0));
        assert_eq!(&buf, b"data");
        assert!(
            !reads.cached(&file, &mut [IoSliceMut::new(&mut buf)], 1),
            "a short read"
        );
    }

    #[test]
    fn one_read_fills_several_buffers() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"abcdef", 0).unwrap();
        let reads = Reads::default();
        reads.record(0, Duration::ZERO);
        let mut first = [0; 2];
        let mut second = [0; 3];
        let mut bufs = [
            IoSliceMut::new(&mut first),
            IoSliceMut::new(&mut []),
            IoSliceMut::new(&mut second),
        ];
        assert!(reads.cached(&file, &mut bufs, 1));
        assert_eq!((&first, &second), (b"bc", b"def"));
    }

    #[test]
    fn a_read_that_may_wait_goes_through_the_hook() {
        thread_local!(static CALLS: Cell<u32> = const { Cell::new(0) });
        set_blocking_hook(|call| {
            CALLS.set(CALLS.get() + 1);
            call();
        });
        let path = tempfile::NamedTempFile::new().unwrap();
        let file = DiskFs.open(path.path(), OpenMode::Write).unwrap();
        file.write_all_at(b"data", 0).unwrap();
        CALLS.set(0);
        assert_eq!(file.read_at(&mut [0; 4], 0).unwrap(), 4);
        assert_eq!(CALLS.get(), 1);
    }
}
