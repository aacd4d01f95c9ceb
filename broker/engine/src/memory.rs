//! Memory that all streams of a server share.

use std::sync::Arc;

use budget::Budget;
pub use messages::ReadCache;
use tokio::sync::Semaphore;

/// Segment reads that wait for the disk at once, each with a buffer and a thread.
const DISK_READS_MAX: usize = 128;

pub struct Memory {
    /// Publishes and requests, from their arrival until they are applied or answered.
    pub queues: Arc<Budget>,
    /// Indexes, message ids, consumers and the messages of memory streams.
    pub state: Arc<Budget>,
    /// Decoded frames of encrypted and compressed streams.
    pub read_cache: Arc<ReadCache>,
    pub(crate) disk_reads: Arc<Semaphore>,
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
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::new(u64::MAX, u64::MAX, ReadCache::default())
    }
}
