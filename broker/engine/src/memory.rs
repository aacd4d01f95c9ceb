//! Memory that all streams of a server share.

use std::sync::Arc;

use budget::Budget;

pub struct Memory {
    /// Publishes and requests, from their arrival until they are applied or answered.
    pub queues: Arc<Budget>,
    /// Indexes, message ids, consumers and the messages of memory streams.
    pub state: Arc<Budget>,
}

impl Memory {
    pub fn new(queue_bytes: u64, state_bytes: u64) -> Memory {
        Memory {
            queues: Budget::new(queue_bytes),
            state: Budget::new(state_bytes),
        }
    }
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::new(u64::MAX, u64::MAX)
    }
}
