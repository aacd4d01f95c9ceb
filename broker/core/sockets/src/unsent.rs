//! Limits the unsent bytes that the kernel holds for each connection.
//!
//! Linux lets a send buffer grow to megabytes, and cgroup v2 counts that towards the memory limit. Bytes that the socket
//! does not take stay in the connection's backlog, where they are charged, shared and can be evicted. The limit does not
//! apply to bytes in flight, so it leaves the TCP window alone.
//!
//! On a link, neither another account nor a ping can overtake what the kernel holds. So its limit also follows its rate.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use routing::delivery::OriginKind;

/// All sockets together hold about the pool's size divided by this.
const POOL_PER_UNSENT: u64 = 8;
/// A lower limit would save little, because the kernel fills a segment of up to 64 KiB regardless.
const BYTES_MIN: u64 = 16 << 10;
/// From here on the system's settings apply, so a broker with few connections for its memory buffers as nats-server does.
const BYTES_MAX: u64 = 4 << 20;
/// The limit rises only if it can rise this much, because every change wakes all connections.
const RAISE_FACTOR: u64 = 4;

/// A connection that takes this much has at least [`FAST_BYTES`], because small writes would cost it throughput. Few can be
/// that fast at once.
const FAST_BYTES_PER_MS: u64 = 32 << 10;
const FAST_BYTES: u64 = 1 << 20;
/// The shortest time over which that rate is measured.
const RATE_INTERVAL_MS: u64 = 100;

/// The socket of a link holds what it sends in this time, which is enough to keep it busy between two writes.
const LINK_UNSENT_MS: u64 = 32;
/// The least for a link, and its limit until its rate is known.
const LINK_BYTES_MIN: u64 = 128 << 10;

/// The limit of one socket.
///
/// A socket takes no write while it holds more than its limit. So the limit of a full one falls only by half of what it
/// sends, or a slow reader would miss its write deadline.
pub(crate) struct SocketLimit {
    bytes: u64,
    since_ms: u64,
    sent_bytes: u64,
    bytes_per_ms: u64,
    kind: OriginKind,
}

impl SocketLimit {
    pub fn new(kind: OriginKind) -> SocketLimit {
        SocketLimit {
            bytes: BYTES_MAX,
            since_ms: 0,
            sent_bytes: 0,
            bytes_per_ms: 0,
            kind,
        }
    }

    /// `None` if the system's settings apply.
    pub fn bytes(&self) -> Option<u32> {
        (self.bytes < BYTES_MAX).then_some(self.bytes as u32)
    }

    /// Whether the limit depends on the rate, so that [`SocketLimit::update`] must be called.
    pub fn follows_rate(&self, common: &UnsentLimit) -> bool {
        self.kind != OriginKind::Client || common.bytes().is_some()
    }

    /// Follows a change of the common limit. The bytes sent so far may still be in the socket, so they are no progress.
    pub fn follow(&mut self, common: &UnsentLimit, is_full: bool, sent_bytes: u64) {
        let lowest = if is_full { self.bytes } else { 0 };
        self.bytes = self.target(common).max(lowest);
        self.sent_bytes = sent_bytes;
    }

    /// Call it when the socket is full. Returns whether the limit has changed.
    pub fn update(&mut self, common: &UnsentLimit, age_ms: u64, sent_bytes: u64) -> bool {
        let elapsed_ms = age_ms.saturating_sub(self.since_ms);
        if elapsed_ms < RATE_INTERVAL_MS {
            return false;
        }
        let progress_bytes = sent_bytes.saturating_sub(self.sent_bytes);
        self.bytes_per_ms = progress_bytes / elapsed_ms;
        self.since_ms = age_ms;
        self.sent_bytes = sent_bytes;
        let lowest = self.bytes.saturating_sub(progress_bytes / 2);
        let bytes = self.target(common).max(lowest);
        std::mem::replace(&mut self.bytes, bytes) != bytes
    }

    fn target(&self, common: &UnsentLimit) -> u64 {
        let common_bytes = common.bytes.load(Relaxed);
        let for_memory = match self.bytes_per_ms >= FAST_BYTES_PER_MS {
            true => common_bytes.max(FAST_BYTES),
            false => common_bytes,
        };
        let for_delay = (self.bytes_per_ms * LINK_UNSENT_MS).clamp(LINK_BYTES_MIN, BYTES_MAX);
        match self.kind {
            // These are too few for their memory to matter.
            OriginKind::Route | OriginKind::Gateway => for_delay,
            OriginKind::Leaf => for_delay.min(for_memory),
            _ => for_memory,
        }
    }
}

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
    fn a_connection_has_a_higher_limit_only_while_it_is_fast() {
        let common = UnsentLimit::new(128 << 10);
        let mut limit = SocketLimit::new(OriginKind::Client);
        limit.follow(&common, false, 0);
        assert!(!limit.update(&common, 1000, 1 << 20) && !limit.update(&common, 1010, 50 << 20));
        assert!(limit.update(&common, 1100, 50 << 20));
        assert_eq!(limit.bytes(), Some(1 << 20));
        assert!(limit.update(&common, 1600, 53 << 20));
        assert_eq!(limit.bytes(), Some(16 << 10));
    }

    #[test]
    fn the_limit_of_a_link_follows_its_rate() {
        let common = UnsentLimit::new(u64::MAX);
        for kind in [OriginKind::Route, OriginKind::Gateway, OriginKind::Leaf] {
            let mut limit = SocketLimit::new(kind);
            limit.follow(&common, false, 0);
            assert_eq!(limit.bytes(), Some(128 << 10));
            let mut age_ms = 0;
            let mut sent_bytes = 0;
            for (bytes_per_ms, expected) in [
                (2500, Some(128 << 10)),
                (25_000, Some(800_000)),
                (250_000, None),
                (2500, Some(128 << 10)),
            ] {
                for _ in 0..50 {
                    age_ms += RATE_INTERVAL_MS;
                    sent_bytes += bytes_per_ms * RATE_INTERVAL_MS;
                    limit.update(&common, age_ms, sent_bytes);
                }
                assert_eq!(limit.bytes(), expected, "{kind:?} at {bytes_per_ms}");
            }
        }
    }

    #[test]
    fn a_full_socket_takes_writes_while_its_limit_falls() {
        const READ_BYTES_PER_SECOND: u64 = 100_000;
        let common = UnsentLimit::new(128 << 10);
        let mut limit = SocketLimit::new(OriginKind::Client);
        let mut held_bytes = BYTES_MAX;
        let mut sent_bytes = BYTES_MAX;
        limit.follow(&common, true, sent_bytes);
        for second in 1..200 {
            held_bytes = held_bytes.saturating_sub(READ_BYTES_PER_SECOND);
            let written_bytes = limit.bytes.saturating_sub(held_bytes);
            assert!(written_bytes > 0, "{second}");
            held_bytes += written_bytes;
            sent_bytes += written_bytes;
            limit.update(&common, 1000 * second, sent_bytes);
        }
        assert_eq!(limit.bytes(), common.bytes());
    }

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
