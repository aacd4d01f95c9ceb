//! Memory that all streams of a server share.

use std::sync::Arc;

use budget::Budget;
pub use messages::ReadCache;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Segment reads that wait for the disk at once, each with a buffer and a thread.
const DISK_READS_MAX: usize = 128;
/// A larger read counts as several.
const DISK_READ_BYTES: usize = 256 << 10;

pub struct Memory {
    /// Publishes and requests, from their arrival until they are applied or answered.
    pub queues: Arc<Budget>,
    /// Indexes, message ids, consumers and the messages of memory streams.
    pub state: Arc<Budget>,
    /// Decoded frames of encrypted and compressed streams, and regions of plain ones on a slow disk.
    pub read_cache: Arc<ReadCache>,
    disk_reads: Arc<Semaphore>,
}

impl Memory {
    pub fn new(queue_bytes: u64, state_bytes: u64, read_cache: ReadCache) -> Memory {
        Memory {
            queues: Budget::new(queue_bytes),
            state: Budget::new(state_bytes),
            read_cache: Arc::new(read_cache),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
        }
    }

    /// Waits until a disk read of this size may begin.
    pub(crate) async fn admit_disk_read(&self, size_bytes: usize) -> OwnedSemaphorePermit {
        let permit = self
            .disk_reads
            .clone()
            .acquire_many_owned(slots(size_bytes));
        permit.await.expect("the semaphore is never closed")
    }

    /// The same, if it may begin now.
    pub(crate) fn try_admit_disk_read(&self, size_bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.disk_reads
            .clone()
            .try_acquire_many_owned(slots(size_bytes))
            .ok()
    }
}

fn slots(size_bytes: usize) -> u32 {
    size_bytes
        .div_ceil(DISK_READ_BYTES)
        .clamp(1, DISK_READS_MAX) as u32
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::new(u64::MAX, u64::MAX, ReadCache::default())
    }
}
