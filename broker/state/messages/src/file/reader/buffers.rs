//! The content and open files that one store keeps between reads.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::ops::{Deref, Range};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use storage::fs::File;

/// Limits of the recent chunks. A sequential reader needs one.
const CHUNKS_MAX: usize = 32;
const CHUNKS_BYTES_MAX: usize = 2 << 20;
/// Caching a written chunk trims the earlier chunks to this size.
const WRITTEN_BYTES_MAX: usize = 448 << 10;
/// A single record is dropped after so many later reads, so that random reads do not displace read-ahead.
const SINGLE_RECORDS_MAX: usize = 6;
/// A sequential reader gets chunks that grow from the first size to the second.
const CHUNK_SIZE_BYTES_MIN: u32 = 16 << 10;
const CHUNK_SIZE_BYTES_MAX: u32 = 256 << 10;
/// Files that a store may keep open without a [`FileSlot`].
const OWN_FILES_MAX: usize = 2;

/// A block's id, and an offset among its records.
pub(super) type Key = (u64, u32);
/// Counts an open file towards the broker's limit until it is dropped.
pub(super) type FileSlot = Arc<()>;

/// Limits the recent chunks of all stores together. Beyond it, a store keeps only one of the smallest size.
pub(super) struct ChunkBudget {
    limit_bytes: usize,
    used_bytes: AtomicUsize,
}

impl ChunkBudget {
    pub(super) fn new(limit_bytes: usize) -> Arc<ChunkBudget> {
        Arc::new(ChunkBudget {
            limit_bytes: limit_bytes.max(2 * CHUNKS_BYTES_MAX),
            used_bytes: AtomicUsize::new(0),
        })
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }

    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.used_bytes() + bytes <= self.limit_bytes
    }

    /// Whether something optional fits. It leaves half of the limit to sequential readers.
    pub(super) fn fits_optional(&self, bytes: usize) -> bool {
        self.used_bytes() + bytes <= self.limit_bytes / 2
    }

    fn charge(self: &Arc<Self>, chunk: Chunk) -> Charged {
        self.used_bytes.fetch_add(chunk.bytes.len(), Relaxed);
        Charged(chunk, self.clone())
    }
}

struct Charged(Chunk, Arc<ChunkBudget>);

impl Deref for Charged {
    type Target = Chunk;

    fn deref(&self) -> &Chunk {
        &self.0
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        self.1.used_bytes.fetch_sub(self.0.bytes.len(), Relaxed);
    }
}

#[derive(Default)]
pub(super) struct Buffers {
    /// Recently read or written, the latest first.
    chunks: VecDeque<Charged>,
    /// This store's part of the broker's cache.
    frames: BTreeMap<Key, Used<Chunk>>,
    loads: Vec<Weak<Load>>,
    /// The regions of recent slow reads, the latest first.
    slow_regions: VecDeque<Key>,
    files: BTreeMap<u64, Used<OpenFile>>,
    /// The end of the record that was read last; `None` if there was none since [`Buffers::relax`].
    position: Option<Key>,
    /// Whether a read has gone back since [`Buffers::relax`], as happens when readers follow each other.
    has_gone_back: bool,
    /// Whether a page of a table was read since [`Buffers::relax`].
    has_read_pages: bool,
    /// Counts the calls of [`Buffers::forget`]. Data that was read while the count changed may come from a replaced
    /// file.
    pub(super) generation: u64,
}

struct OpenFile {
    file: Arc<dyn File>,
    _slots: Vec<FileSlot>,
}

struct Used<T> {
    value: T,
    was_used: bool,
}

/// Consecutive records, decoded.
#[derive(Clone)]
pub(super) struct Chunk {
    pub(super) block_id: u64,
    pub(super) start: u32,
    pub(super) bytes: Bytes,
}

/// A disk read, shared by the readers that need it.
pub(super) struct Load {
    block_id: u64,
    pub(super) range: Range<u32>,
    /// `None` if it failed.
    pub(super) result: OnceLock<Option<Chunk>>,
}

impl Chunk {
    pub(super) fn key(&self) -> Key {
        (self.block_id, self.start)
    }

    fn range(&self) -> Range<u32> {
        self.start..self.start + self.bytes.len() as u32
    }

    pub(super) fn slice(&self, block_id: u64, record: &Range<u32>) -> Option<Bytes> {
        (self.block_id == block_id && covers(&self.range(), record)).then(|| {
            let from = (record.start - self.start) as usize;
            self.bytes.slice(from..from + record.len())
        })
    }
}

fn covers(outer: &Range<u32>, inner: &Range<u32>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}

impl Buffers {
    /// Notes that a record is read. True if it directly follows the one before.
    pub(super) fn advance(&mut self, block_id: u64, record: &Range<u32>) -> bool {
        let previous = self.position.replace((block_id, record.end));
        // A read that has waited for the disk is repeated, and ends where it did before.
        self.has_gone_back |= self.position < previous;
        previous == Some((block_id, record.start))
    }

    pub(super) fn find(&mut self, block_id: u64, record: &Range<u32>) -> Option<Bytes> {
        let slice = |chunk: &Chunk| chunk.slice(block_id, record);
        if let Some(found) = self.chunks.iter().find_map(|chunk| slice(chunk)) {
            return Some(found);
        }
        if let Some((_, frame)) = self
            .frames
            .range_mut(..=(block_id, record.start))
            .next_back()
            && let Some(found) = slice(&frame.value)
        {
            frame.was_used = true;
            return Some(found);
        }
        self.loads_of(block_id)
            .find_map(|load| slice(load.result.get()?.as_ref()?))
    }

    /// A page of a table.
    pub(super) fn find_page(&mut self, (table, number): Key) -> Option<Bytes> {
        self.has_read_pages = true;
        if let Some(page) = self.frames.get_mut(&(table, number)) {
            page.was_used = true;
            return Some(page.value.bytes.clone());
        }
        let mut loads = self
            .loads_of(table)
            .filter(|load| load.range.start == number);
        loads.find_map(|load| Some(load.result.get()?.as_ref()?.bytes.clone()))
    }

    /// Where a read for this record should end.
    pub(super) fn read_ahead(
        &self,
        block_id: u64,
        record: &Range<u32>,
        skip_bytes_max: u32,
        budget: &ChunkBudget,
    ) -> u32 {
        let chunks = self.chunks.iter().filter(|it| it.block_id == block_id);
        let loads = self.loads_of(block_id).map(|load| load.range.clone());
        let continued = chunks
            .map(|chunk| chunk.range())
            .chain(loads)
            .filter(|before| {
                (before.start..=before.end.saturating_add(skip_bytes_max)).contains(&record.start)
            });
        let size = match continued.map(|before| before.end - before.start).max() {
            Some(before) => before.saturating_mul(4),
            None if record.start == 0 => CHUNK_SIZE_BYTES_MAX,
            None => return record.end,
        };
        let size_max = match budget.fits(CHUNK_SIZE_BYTES_MAX as usize) {
            true => CHUNK_SIZE_BYTES_MAX,
            false => CHUNK_SIZE_BYTES_MIN,
        };
        (record.start).saturating_add(size.clamp(CHUNK_SIZE_BYTES_MIN, size_max))
    }

    pub(super) fn was_slow(&self, region: Key) -> bool {
        self.slow_regions.contains(&region)
    }

    pub(super) fn note_slow(&mut self, region: Key, regions_max: usize) {
        self.slow_regions.push_front(region);
        self.slow_regions.truncate(regions_max);
    }

    fn loads_of(&self, block_id: u64) -> impl Iterator<Item = Arc<Load>> {
        let loads = self.loads.iter().filter_map(Weak::upgrade);
        loads.filter(move |load| load.block_id == block_id)
    }

    /// The load that covers a record, or a new one of `range`.
    pub(super) fn begin_load(
        &mut self,
        block_id: u64,
        record: &Range<u32>,
        range: &Range<u32>,
    ) -> Arc<Load> {
        self.loads.retain(|load| load.strong_count() > 0);
        if let Some(load) = self
            .loads_of(block_id)
            .find(|load| covers(&load.range, record))
        {
            return load;
        }
        let load = Arc::new(Load {
            block_id,
            range: range.clone(),
            result: OnceLock::new(),
        });
        self.loads.push(Arc::downgrade(&load));
        load
    }

    /// Whether a load that covers this record finished without returning it.
    pub(super) fn has_failed(&self, block_id: u64, record: &Range<u32>) -> bool {
        let lacks = |result: &Option<Chunk>| {
            result
                .as_ref()
                .is_none_or(|it| !covers(&it.range(), record))
        };
        self.loads_of(block_id)
            .any(|load| covers(&load.range, record) && load.result.get().is_some_and(lacks))
    }

    pub(super) fn file(&mut self, block_id: u64) -> Option<Arc<dyn File>> {
        let open = self.files.get_mut(&block_id)?;
        open.was_used = true;
        Some(open.value.file.clone())
    }

    pub(super) fn keep_file(
        &mut self,
        block_id: u64,
        file: Arc<dyn File>,
        take_slots: impl FnOnce() -> Option<Vec<FileSlot>>,
    ) {
        if self.files.contains_key(&block_id) {
            return;
        }
        let slots = match self.files.len() < OWN_FILES_MAX {
            true => None,
            false => take_slots().or_else(|| Some(self.files.pop_first()?.1.value._slots)),
        };
        let value = OpenFile {
            file,
            _slots: slots.unwrap_or_default(),
        };
        self.files.insert(
            block_id,
            Used {
                value,
                was_used: true,
            },
        );
    }

    /// Keeps a chunk, in place of the one that it continues, unless another reader may still need that.
    pub(super) fn keep_chunk(&mut self, chunk: Chunk, budget: &Arc<ChunkBudget>) {
        let is_single = |old: &Charged| old.bytes.len() < CHUNK_SIZE_BYTES_MIN as usize;
        if self
            .chunks
            .get(SINGLE_RECORDS_MAX - 1)
            .is_some_and(is_single)
        {
            self.chunks.remove(SINGLE_RECORDS_MAX - 1);
        }
        let mut bytes = chunk.bytes.len();
        let keeps_passed = self.has_gone_back && budget.fits_optional(bytes);
        self.chunks.truncate(CHUNKS_MAX - 1);
        self.chunks.retain(|old| {
            let is_replaced = !keeps_passed
                && old.block_id == chunk.block_id
                && (old.start..=old.range().end).contains(&chunk.start);
            if !is_replaced {
                bytes += old.bytes.len();
            }
            !is_replaced && bytes <= CHUNKS_BYTES_MAX
        });
        let fits = budget.fits(chunk.bytes.len());
        if !fits {
            self.chunks.clear();
        }
        if fits || chunk.bytes.len() <= CHUNK_SIZE_BYTES_MIN as usize {
            self.chunks.push_front(budget.charge(chunk));
        }
    }

    pub(super) fn keep_written(&mut self, chunk: Chunk, budget: &Arc<ChunkBudget>) {
        if self.position.is_some() || !self.chunks.is_empty() {
            let mut bytes = 0;
            self.chunks.truncate(CHUNKS_MAX - 1);
            self.chunks.retain(|old| {
                bytes += old.bytes.len();
                bytes <= WRITTEN_BYTES_MAX
            });
            if budget.fits(chunk.bytes.len()) {
                self.chunks.push_front(budget.charge(chunk));
            }
        }
    }

    /// False if the frame was cached already.
    pub(super) fn keep_frame(&mut self, value: Chunk) -> bool {
        self.frames
            .insert(
                value.key(),
                Used {
                    value,
                    was_used: false,
                },
            )
            .is_none()
    }

    /// Evicts a frame, unless `may_stay` is set and the frame was used since the last attempt. Returns true if the
    /// frame is gone.
    pub(super) fn evict(&mut self, key: Key, may_stay: bool) -> bool {
        let frame = self.frames.get_mut(&key);
        let stays = may_stay && frame.is_some_and(|frame| mem::take(&mut frame.was_used));
        if !stays {
            self.frames.remove(&key);
        }
        !stays
    }

    pub(super) fn drop_content(&mut self, block_id: u64) {
        self.chunks.retain(|chunk| chunk.block_id != block_id);
        let of_block = (block_id, 0)..=(block_id, u32::MAX);
        self.frames.extract_if(of_block, |_, _| true).for_each(drop);
    }

    pub(super) fn forget(&mut self, block_id: u64) {
        self.drop_content(block_id);
        self.files.remove(&block_id);
        self.generation += 1;
        self.loads
            .retain(|load| load.upgrade().is_some_and(|it| it.block_id != block_id));
    }

    pub(super) fn relax(&mut self) {
        self.files.retain(|_, open| mem::take(&mut open.was_used));
        self.loads.retain(|load| load.strong_count() > 0);
        self.has_gone_back = false;
        let has_read_pages = mem::take(&mut self.has_read_pages);
        if self.position.take().is_none() {
            self.chunks = VecDeque::new();
            self.slow_regions = VecDeque::new();
            if !has_read_pages {
                self.frames.clear();
            }
        }
    }
}
