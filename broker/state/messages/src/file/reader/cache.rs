//! The limits on decoded frames and open files that all stores of a broker share. A region of a plain segment and
//! a page of an index table count as frames.
//!
//! Each store holds its own frames, so a hit takes no shared lock. Eviction is by the CLOCK algorithm.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::buffers::{Buffers, ChunkBudget, FileSlot, Key};
use super::spares::Spares;

/// Segment files that stay open for reading, besides each store's own.
const SHARED_FILES_MAX: usize = 512;
/// The bookkeeping overhead of a cached frame.
const ENTRY_BYTES: usize = 192;
/// The maximum number of recently used frames that eviction skips per insertion.
const SECOND_CHANCES_MAX: usize = 64;
const DEFAULT_LIMIT_BYTES: usize = 512 << 10;

/// Caches the decrypted and decompressed frames of the stores that [share](crate::FileStore::share_cache) it.
pub struct ReadCache {
    pub(super) limit_bytes: usize,
    /// Locked before any store's buffers.
    clock: Mutex<Clock>,
    files: FileSlot,
    files_max: usize,
    /// Read-ahead has a limit of its own, twice as large.
    pub(super) chunks: Arc<ChunkBudget>,
    /// These have a limit of their own too, a quarter as large.
    pub(super) spares: Arc<Spares>,
}

/// The CLOCK eviction queue. A frame that its store has dropped still counts until eviction reaches it.
#[derive(Default)]
struct Clock {
    entries: VecDeque<Entry>,
    size_bytes: usize,
    /// The amount by which the limit is currently reduced, because the memory is needed elsewhere.
    yielded_bytes: usize,
}

struct Entry {
    owner: Weak<Mutex<Buffers>>,
    key: Key,
    size_bytes: usize,
}

impl Default for ReadCache {
    fn default() -> Self {
        ReadCache::new(DEFAULT_LIMIT_BYTES)
    }
}

impl ReadCache {
    pub fn new(limit_bytes: usize) -> ReadCache {
        ReadCache {
            limit_bytes,
            clock: Mutex::default(),
            files: FileSlot::default(),
            files_max: SHARED_FILES_MAX,
            chunks: ChunkBudget::new(limit_bytes.saturating_mul(2)),
            spares: Spares::new(limit_bytes / 4),
        }
    }

    /// Lowers the number of segment files that stay open.
    pub fn limit_files(&mut self, count: u64) {
        self.files_max = count.min(SHARED_FILES_MAX as u64) as usize;
    }

    pub(super) fn file_slot(&self) -> Option<FileSlot> {
        (Arc::strong_count(&self.files) <= self.files_max).then(|| self.files.clone())
    }

    pub(super) fn file_slots(&self, count: usize) -> Option<Vec<FileSlot>> {
        (0..count).map(|_| self.file_slot()).collect()
    }

    /// Counts a frame that `owner` has just kept, and evicts frames down to the limit.
    pub(super) fn admit(&self, owner: &Arc<Mutex<Buffers>>, key: Key, content_bytes: usize) {
        let (owner, size_bytes) = (Arc::downgrade(owner), content_bytes + ENTRY_BYTES);
        let mut clock = self.clock.lock();
        clock.size_bytes += size_bytes;
        clock.entries.push_back(Entry {
            owner,
            key,
            size_bytes,
        });
        self.evict(&mut clock);
    }

    /// Keeps the cache within `bytes` as well as its own limit, until the next call. Returns its size, with all read-ahead.
    /// Spare buffers are freed, but still counted, because readers will soon have as many again.
    pub fn fit_into(&self, bytes: usize) -> usize {
        let spare_bytes = self.spares.clear();
        let mut clock = self.clock.lock();
        clock.yielded_bytes = self
            .limit_bytes
            .saturating_sub(bytes.max(DEFAULT_LIMIT_BYTES));
        self.evict(&mut clock);
        clock.size_bytes + self.chunks.used_bytes() + spare_bytes
    }

    fn evict(&self, clock: &mut Clock) {
        let mut chances = SECOND_CHANCES_MAX.min(clock.entries.len() / 2);
        while clock.size_bytes > self.limit_bytes - clock.yielded_bytes
            && let Some(entry) = clock.entries.pop_front()
        {
            let owner = entry.owner.upgrade();
            if owner.is_none_or(|owner| owner.lock().evict(entry.key, chances > 0)) {
                clock.size_bytes -= entry.size_bytes;
            } else {
                chances -= 1;
                clock.entries.push_back(entry);
            }
        }
    }
}
