//! Reads records from segment files. No lock of the reader is held during a read.
//!
//! A record comes from the store's [`Buffers`], else from the page cache, else from the disk. The last may be
//! [left to the caller](crate::cold).

use std::borrow::Cow;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use storage::fs::{File, FileSystem};

use super::borrow::{SegmentFile, open_files};
use super::frames::{Frame, Frames};
use super::segment::Segment;
use crate::Error;
use crate::cold::{DiskRead, may_wait};
use crate::index::Block;

use buffers::{Buffers, Chunk, Load};
pub use cache::ReadCache;
pub(super) use pages::PagePlace;
use spares::Spares;

mod buffers;
mod cache;
mod pages;
mod spares;
#[cfg(test)]
mod tests;

/// A reader that skips at most this much counts as sequential. Copying more costs more than another system call.
const CACHED_SKIP_BYTES_MAX: u32 = 8 << 10;
/// Copying a record of this size in vain costs more than a system call.
const LARGE_RECORD_BYTES: usize = 8 << 10;
/// The largest skip that still counts as sequential, for reads that wait for the disk.
const COLD_SKIP_BYTES_MAX: u32 = 64 << 10;
/// The second slow read in a region of an unframed segment reads all of it, which is one operation of a cloud volume.
const REGION_BYTES: u32 = 256 << 10;
/// Regions overlap by this much. Larger records are always read alone.
const REGION_RECORD_BYTES_MAX: u32 = 16 << 10;
const REGION_DISTANCE_BYTES: u32 = REGION_BYTES - REGION_RECORD_BYTES_MAX;
/// The number of regions with slow reads that a store remembers. Reads scattered over far more regions rarely trigger a
/// whole-region read.
const SLOW_REGIONS_MAX: usize = 256;

/// The read side of one store.
#[derive(Clone)]
pub(super) struct Reader {
    fs: Arc<dyn FileSystem>,
    buffers: Arc<Mutex<Buffers>>,
    pub(super) cache: Arc<ReadCache>,
}

/// The part of a segment that is read for a record.
struct Extent {
    block_id: u64,
    /// Offsets among the records, as the index counts them.
    range: Range<u32>,
    record_bytes: usize,
    /// See [`open_files`].
    open_files: usize,
    frame: Option<Frame>,
    /// The record follows the one read before. Scans bypass the shared cache, which they would flush.
    is_scan: bool,
    is_region: bool,
    /// The generation of the buffers when the read was planned.
    generation: u64,
}

/// A cold read of records.
struct RecordRead {
    reader: Reader,
    segment: SegmentFile,
    extent: Extent,
    load: Arc<Load>,
}

impl Reader {
    pub(super) fn new(fs: Arc<dyn FileSystem>) -> Reader {
        Reader {
            fs,
            buffers: Arc::default(),
            cache: Arc::default(),
        }
    }

    /// The bytes of a record of a block whose file is in `dir`. `frames` is called if the block has frames and the record
    /// is not buffered.
    pub(super) fn read<'a>(
        &self,
        dir: &Path,
        block: &Block<Segment>,
        record: Range<u32>,
        frames: impl FnOnce() -> Result<Option<Cow<'a, Frames>>, Error>,
    ) -> Result<Bytes, Error> {
        let mut buffers = self.buffers.lock();
        let is_scan = buffers.advance(block.id, &record);
        if let Some(found) = buffers.find(block.id, &record) {
            return Ok(found);
        }
        let missing = || io::Error::from(io::ErrorKind::UnexpectedEof);
        let frame = match block.data.frames {
            Some(_) => {
                let frames = MutexGuard::unlocked(&mut buffers, frames)?;
                Some(
                    frames
                        .and_then(|it| it.holding(&record).copied())
                        .ok_or_else(missing)?,
                )
            }
            None => None,
        };
        let plan = |buffers: &Buffers, skip_bytes_max: Option<u32>| Extent {
            block_id: block.id,
            range: match frame {
                Some(frame) => frame.start..frame.start + frame.size_bytes,
                None => {
                    let end = skip_bytes_max.map_or(record.end, |skip_bytes_max| {
                        buffers.read_ahead(block.id, &record, skip_bytes_max, &self.cache.chunks)
                    });
                    record.start..read_ahead_end(block, &record, end)
                }
            },
            record_bytes: record.len(),
            open_files: open_files(block),
            frame,
            is_scan,
            is_region: false,
            generation: buffers.generation,
        };
        let file = buffers.file(block.id);
        // A failed load is repeated with access to the store, so that only a current file is found corrupt.
        let may_wait = may_wait() || buffers.has_failed(block.id, &record);
        // Gets and filtered consumers often begin where another reader has stopped, and then skip what follows.
        let reads_ahead = may_wait || is_scan || record.len() < LARGE_RECORD_BYTES;
        let extent = plan(&buffers, reads_ahead.then_some(CACHED_SKIP_BYTES_MAX));
        drop(buffers);

        let segment = || SegmentFile::of(dir, block);
        let (file, chunk) = if may_wait {
            self.read_waiting(file, || segment().open(&*self.fs), &extent)?
        } else if let Some(file) = file
            && let Some(chunk) = self.read_cached(&*file, &extent)
        {
            (file, chunk)
        } else {
            let mut buffers = self.buffers.lock();
            let mut extent = plan(&buffers, Some(COLD_SKIP_BYTES_MAX));
            let start = region_start(record.start);
            let region = start
                ..(start + REGION_BYTES)
                    .min(block.data.written)
                    .max(record.end);
            let fits_region =
                frame.is_none() && !is_scan && record.len() <= REGION_RECORD_BYTES_MAX as usize;
            if fits_region && buffers.was_slow((block.id, start)) {
                extent.range = region.clone();
            }
            let load = buffers.begin_load(block.id, &record, &extent.range);
            // The read may have joined another reader's load, which has its own range.
            extent.range = load.range.clone();
            extent.is_region = fits_region && extent.range == region;
            let read = RecordRead {
                reader: self.clone(),
                segment: segment(),
                extent,
                load,
            };
            drop(buffers);
            return Err(Error::cold(Arc::new(read)));
        };
        let found = chunk.slice(block.id, &record).ok_or_else(missing)?;
        self.keep(&extent, file, chunk);
        Ok(found)
    }

    fn read_cached(&self, file: &dyn File, extent: &Extent) -> Option<Chunk> {
        let (offset, mut stored) = extent.buffer(&self.cache.spares);
        file.read_cached_at(&mut stored, offset)
            .then(|| self.decode(extent, stored))?
    }

    fn read_waiting(
        &self,
        file: Option<Arc<dyn File>>,
        open: impl FnOnce() -> io::Result<Arc<dyn File>>,
        extent: &Extent,
    ) -> io::Result<(Arc<dyn File>, Chunk)> {
        let file = file.map_or_else(open, Ok)?;
        let (offset, mut stored) = extent.buffer(&self.cache.spares);
        let len = match file.read_at(&mut stored, offset) {
            // The bad sector may be in the read-ahead.
            Err(_) if extent.frame.is_none() && extent.record_bytes < stored.len() => {
                file.read_at(&mut stored[..extent.record_bytes], offset)?
            }
            len => len?,
        };
        // A file that ends early still has the records before its end.
        stored.truncate(len);
        // A corrupt frame counts as missing.
        let chunk = self
            .decode(extent, stored)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok((file, chunk))
    }

    fn decode(&self, extent: &Extent, stored: Vec<u8>) -> Option<Chunk> {
        let stored = self.cache.spares.share(stored);
        let bytes = match &extent.frame {
            Some(frame) => Bytes::from(frame.unpack(&stored, self.fs.keys())?),
            None => stored,
        };
        Some(Chunk {
            block_id: extent.block_id,
            start: extent.range.start,
            bytes,
        })
    }

    /// Keeps a file and a chunk for later reads, unless their block may have been forgotten meanwhile.
    fn keep(&self, extent: &Extent, file: Arc<dyn File>, chunk: Chunk) {
        let mut buffers = self.buffers.lock();
        if extent.generation != buffers.generation {
            return;
        }
        buffers.keep_file(chunk.block_id, file, || {
            self.cache.file_slots(extent.open_files)
        });
        let key = chunk.key();
        // The last region of a segment may be replaced by a longer one.
        let size_bytes = match extent.is_region {
            true => REGION_BYTES as usize,
            false => chunk.bytes.len(),
        };
        // A frame that is not kept would be decoded again for each of its records.
        let is_recent = match extent.frame {
            Some(_) => extent.is_scan && self.cache.chunks.fits(size_bytes),
            None => extent.is_scan || !extent.is_region,
        };
        if is_recent {
            buffers.keep_chunk(chunk, &self.cache.chunks);
        } else if buffers.keep_frame(chunk) {
            drop(buffers);
            self.cache.admit(&self.buffers, key, size_bytes);
        }
    }

    /// Keeps bytes that were just written, if the store is being read: readers are often close behind the writer.
    pub(super) fn remember_written(&self, block_id: u64, start: u32, bytes: Bytes) {
        let chunk = Chunk {
            block_id,
            start,
            bytes,
        };
        self.buffers.lock().keep_written(chunk, &self.cache.chunks);
    }

    /// Drops the buffered content of a block, from which a message is erased.
    pub(super) fn drop_content(&self, block_id: u64) {
        self.buffers.lock().drop_content(block_id);
    }

    /// Drops everything about a block whose file is replaced or deleted.
    pub(super) fn forget(&self, block_id: u64) {
        self.buffers.lock().forget(block_id);
    }

    /// Drops the cached pages and the open file of a block's table.
    pub(super) fn forget_table(&self, block_id: u64) {
        self.buffers.lock().forget(pages::table_key(block_id));
    }

    /// Frees the files and buffers that were not used since the last call.
    pub(super) fn relax(&self) {
        self.buffers.lock().relax();
    }
}

impl Extent {
    /// The extent's offset in the file, and a buffer for its stored bytes.
    fn buffer(&self, spares: &Spares) -> (u64, Vec<u8>) {
        match &self.frame {
            Some(frame) => (frame.at, spares.take((frame.end() - frame.at) as usize)),
            None => (self.range.start.into(), spares.take(self.range.len())),
        }
    }
}

/// Where a read ends that begins with `record` and may go on to `end_max`. A record that is cut off has to be read again,
/// so a read of large records ends between two of them if the index is in memory.
fn read_ahead_end(block: &Block<Segment>, record: &Range<u32>, end_max: u32) -> u32 {
    let mut end = end_max.min(block.data.written);
    if record.len() >= LARGE_RECORD_BYTES && end < block.data.written && block.paged().is_none() {
        let entries = block.entries();
        let begun = entries.partition_point(|entry| entry.offset <= end);
        // The downloaded copy of an archived segment has no entries.
        if let Some(last) = begun.checked_sub(1) {
            end = entries.at(last).offset;
        }
    }
    end.max(record.end)
}

fn region_start(offset: u32) -> u32 {
    offset - offset % REGION_DISTANCE_BYTES
}

impl DiskRead for RecordRead {
    fn size_bytes(&self) -> usize {
        self.extent.range.len()
    }

    fn identity(&self) -> usize {
        Arc::as_ptr(&self.load).addr()
    }

    fn run(&self) {
        let (reader, extent) = (&self.reader, &self.extent);
        self.load.result.get_or_init(|| {
            let file = reader.buffers.lock().file(extent.block_id);
            let open = || self.segment.open(&*reader.fs);
            let (file, chunk) = reader.read_waiting(file, open, extent).ok()?;
            reader.keep(extent, file, chunk.clone());
            Some(chunk)
        });
    }

    fn note_slow(&self) {
        // Larger reads are not recorded, because sequential readers already have read-ahead.
        if self.size_bytes() <= REGION_RECORD_BYTES_MAX as usize {
            let region = (self.extent.block_id, region_start(self.extent.range.start));
            let regions_max =
                SLOW_REGIONS_MAX.min(self.reader.cache.limit_bytes / REGION_BYTES as usize);
            self.reader.buffers.lock().note_slow(region, regions_max);
        }
    }
}

impl fmt::Debug for RecordRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} of {}",
            self.extent.range,
            self.segment.path().display()
        )
    }
}
