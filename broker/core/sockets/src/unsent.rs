//! Limits the unsent bytes that the kernel holds for each client and leafnode.
//!
//! Linux lets a send buffer grow to megabytes, and cgroup v2 counts that towards the memory limit. Bytes that the socket
//! does not take stay in the connection's backlog, where they are charged, shared and can be evicted. The limit does not
//! apply to bytes in flight, so it leaves the TCP window alone.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// All sockets together hold about the pool's size divided by this.
const POOL_PER_UNSENT: u64 = 8;
/// A lower limit would save little, because the kernel fills a segment of up to 64 KiB regardless.
const BYTES_MIN: u64 = 16 << 10;
/// From here on the system's settings apply, so a broker with few connections for its memory buffers as nats-server does.
const BYTES_MAX: u64 = 4 << 20;
/// The limit rises only if it can rise this much, because every change wakes all connections.
const RAISE_FACTOR: u64 = 4;

pub(crate) struct UnsentLimit {
    total_bytes: u64,
    bytes: AtomicU64,
}

impl UnsentLimit {
    pub fn new(pool_bytes: u64) -> UnsentLimit {
        let limit = UnsentLimit {
            total_bytes: pool_bytes / POOL_PER_UNSENT,
            bytes: AtomicU64::new(BYTES_MAX),
        };
        limit.divide_among(1);
        limit
    }

    /// The limit of one socket, if there is one.
    pub fn bytes(&self) -> Option<u32> {
        let bytes = self.bytes.load(Relaxed);
        (bytes < BYTES_MAX).then_some(bytes as u32)
    }

    /// Returns whether the limit has changed.
    pub fn divide_among(&self, connections: usize) -> bool {
        let each = (self.total_bytes / connections.max(1) as u64).max(BYTES_MIN);
        let before = self.bytes.load(Relaxed);
        if (before..before * RAISE_FACTOR).contains(&each) {
            return false;
        }
        let bytes = 1 << each.min(BYTES_MAX).ilog2();
        self.bytes.store(bytes, Relaxed);
        bytes != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_connections_in_few_steps() {
        let limit = UnsentLimit::new(176 << 20);
        assert_eq!(limit.bytes(), None);
        let changes = (1..=1000).filter(|count| limit.divide_among(*count));
        assert_eq!((changes.count(), limit.bytes()), (8, Some(16 << 10)));
        assert!(!limit.divide_among(20_000) && !limit.divide_among(500));
        assert!(limit.divide_among(1) && limit.bytes().is_none());
    }
}
