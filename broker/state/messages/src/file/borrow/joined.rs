//! Shows a segment with borrowed payloads as the plain file that it would otherwise be.

use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;
use storage::fs::File;

use super::map::Map;
use crate::file::read_only::Source;

/// From the page cache, smaller pieces of the segment's own file are read together and then copied. A larger one is worth
/// its own system call.
const CACHED_PIECE_BYTES_MAX: usize = 8 << 10;
/// The same for all files, in reads that may wait for the disk.
const COLD_PIECE_BYTES_MAX: usize = 32 << 10;
/// Pieces that are further apart are read separately.
const GAP_BYTES_MAX: u64 = 4 << 10;
/// A longer read is split, which limits the buffer for pieces that are read together.
const STEP_BYTES: usize = 256 << 10;

/// A read-only view that never reports end of file. Bytes that a truncated file lacks read as zeros, which fail their
/// record's checksum.
pub(super) struct Joined {
    pub own: Arc<dyn File>,
    /// The segment's links when the view was opened. They cover every record written until then.
    pub links: Vec<Arc<dyn File>>,
    pub map: Arc<RwLock<Map>>,
}

/// The part of a read that is consecutive in one file.
struct Part {
    /// `None` for the segment's own file.
    link: Option<usize>,
    offset: u64,
    in_buffer: Range<usize>,
}

impl Part {
    fn end(&self) -> u64 {
        self.offset + self.in_buffer.len() as u64
    }

    fn is_read_with(&self, next: &Part, piece_bytes_max: usize) -> bool {
        let gap = next.offset.checked_sub(self.end());
        self.link == next.link
            && self.in_buffer.len().max(next.in_buffer.len()) <= piece_bytes_max
            && gap.is_some_and(|gap| gap <= GAP_BYTES_MAX)
    }
}

impl Joined {
    /// The parts of a read, grouped by their files.
    fn parts(&self, offset: u64, len: usize) -> Vec<Part> {
        let map = self.map.read();
        let mut parts = Vec::new();
        let mut start = 0;
        while start < len {
            let piece = map.piece_at(offset + start as u64);
            let end = start + piece.len.min((len - start) as u64) as usize;
            parts.push(Part {
                link: piece.link,
                offset: piece.offset,
                in_buffer: start..end,
            });
            start = end;
        }
        parts.sort_by_key(|part| part.link);
        parts
    }

    /// Fills `buf` with one call of `read` for each run of parts that lie close together. `read` gets no file for a link
    /// that is newer than this view.
    fn fill<E>(
        &self,
        buf: &mut [u8],
        offset: u64,
        piece_bytes_max: impl Fn(&Part) -> usize,
        read: impl Fn(Option<&dyn File>, &[Part], &mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let offsets = (offset..).step_by(STEP_BYTES);
        for (step, offset) in buf.chunks_mut(STEP_BYTES).zip(offsets) {
            let parts = self.parts(offset, step.len());
            for run in parts.chunk_by(|part, next| part.is_read_with(next, piece_bytes_max(part))) {
                let file = run[0]
                    .link
                    .map_or(Some(&self.own), |link| self.links.get(link));
                read(file.map(|file| &**file), run, step)?;
            }
        }
        Ok(())
    }
}

/// Reads a run with its gaps, and copies its parts to their places in `step`.
fn read_and_copy<E>(
    run: &[Part],
    step: &mut [u8],
    read: impl FnOnce(&mut [u8], u64) -> Result<(), E>,
) -> Result<(), E> {
    let first = &run[0];
    let [_, .., last] = run else {
        return read(&mut step[first.in_buffer.clone()], first.offset);
    };
    let mut together = vec![0; (last.end() - first.offset) as usize];
    read(&mut together, first.offset)?;
    for part in run {
        let bytes = &together[(part.offset - first.offset) as usize..];
        step[part.in_buffer.clone()].copy_from_slice(&bytes[..part.in_buffer.len()]);
    }
    Ok(())
}

/// Reads the parts of a run from the page cache straight to their places in `step`.
fn read_in_place(file: &dyn File, run: &[Part], step: &mut [u8]) -> bool {
    let gap_bytes = |pair: &[Part]| (pair[1].offset - pair[0].end()) as usize;
    let mut skipped = vec![0; run.windows(2).map(gap_bytes).sum()];
    let mut skipped = &mut skipped[..];
    let mut bufs = Vec::with_capacity(2 * run.len());
    let mut rest = step;
    let mut end_in_buffer = 0;
    let mut end_in_file = run[0].offset;
    for part in run {
        let (gap, after_gap) = skipped.split_at_mut((part.offset - end_in_file) as usize);
        let (_, from_part) = rest.split_at_mut(part.in_buffer.start - end_in_buffer);
        let (place, after_part) = from_part.split_at_mut(part.in_buffer.len());
        bufs.extend([gap, place].map(IoSliceMut::new));
        skipped = after_gap;
        rest = after_part;
        end_in_buffer = part.in_buffer.end;
        end_in_file = part.end();
    }
    // The first part has no gap before it.
    file.read_cached_vectored_at(&mut bufs[1..], run[0].offset)
}

impl Source for Joined {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.fill(
            buf,
            offset,
            |_| COLD_PIECE_BYTES_MAX,
            |file, run, step| {
                read_and_copy::<io::Error>(run, step, |part, offset| {
                    let len = file.map_or(Ok(0), |file| file.read_at(part, offset))?;
                    part[len..].fill(0);
                    Ok(())
                })
            },
        )?;
        Ok(buf.len())
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        let piece_bytes_max = |part: &Part| match part.link {
            Some(_) => usize::MAX,
            None => CACHED_PIECE_BYTES_MAX,
        };
        let filled = self.fill::<()>(buf, offset, piece_bytes_max, |file, run, step| {
            let file = file.ok_or(())?;
            match run[0].link {
                Some(_) => read_in_place(file, run, step).then_some(()).ok_or(()),
                None => read_and_copy(run, step, |part, offset| {
                    file.read_cached_at(part, offset).then_some(()).ok_or(())
                }),
            }
        });
        filled.is_ok()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}
