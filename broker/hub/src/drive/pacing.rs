//! Slows a publisher down while its subscribers lag: first with shorter reads, then with pauses.

use std::time::Duration;

use routing::backpressure::Lag;

/// Every read and write of a socket may wake its peer, which costs as much as copying tens of kilobytes; what one read
/// sends to one target should still fit in a core's cache.
pub(super) const READ_BYTES_MAX: usize = 256 * 1024;
/// A subscriber with a backlog gets long writes anyway, so longer reads would only take memory.
pub(super) const READ_BYTES_MIN: usize = 64 * 1024;
/// The read size grows by this much after each read whose subscribers have no backlog.
const READ_BYTES_STEP: usize = 2 * 1024;
/// How long a publisher waits when a subscriber falls behind: long enough for the subscriber to catch up while its
/// backlog is still small.
const PAUSE: Duration = Duration::from_millis(1);
/// A publisher that sends less than this at a time is assumed to do request-reply, not bulk publishing.
const FLOOD_BYTES: usize = 16 * 1024;
/// The minimum time that a publisher waits when a subscriber is about to be closed as a slow consumer.
const STALL: Duration = Duration::from_millis(4);
/// The length of that stall for each 64 KiB that the publisher has sent. It equals nats-server's longest stall, so a
/// subscriber that keeps up with nats-server also keeps up here.
const STALL_PER_64_KIB: Duration = Duration::from_millis(10);

/// The size of the next read, after one of at most `current` bytes met `lag`.
pub(super) fn next_read_bytes(current: usize, lag: Lag) -> usize {
    match lag {
        Lag::None => READ_BYTES_MAX.min(current + READ_BYTES_STEP),
        Lag::Backlog | Lag::Behind => READ_BYTES_MIN,
        // Use long reads: with short ones, the publisher would be stalled more often before a stuck subscriber reaches
        // its limit and is closed.
        Lag::Critical => READ_BYTES_MAX,
    }
}

/// The delay for a publisher that sent `sent` bytes at once to lagging subscribers.
pub(super) fn pause(lag: Lag, sent: usize) -> Option<Duration> {
    match lag {
        Lag::Behind if sent >= FLOOD_BYTES => Some(PAUSE),
        Lag::Critical => Some(STALL.max(STALL_PER_64_KIB * (sent / 1024) as u32 / 64)),
        Lag::None | Lag::Backlog | Lag::Behind => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_publishers_stall_only_at_critical_lag() {
        let lags = [Lag::None, Lag::Backlog, Lag::Behind, Lag::Critical];
        let pauses = |sent| lags.map(|lag| pause(lag, sent));
        assert_eq!(pauses(100), [None, None, None, Some(STALL)]);
        assert_eq!(pauses(FLOOD_BYTES), [None, None, Some(PAUSE), Some(STALL)]);
        assert_eq!(
            pause(Lag::Critical, READ_BYTES_MAX),
            Some(4 * STALL_PER_64_KIB)
        );
    }

    #[test]
    fn reads_shrink_at_once_and_recover_gradually() {
        let short = next_read_bytes(READ_BYTES_MAX, Lag::Backlog);
        let after = |reads| (0..reads).fold(short, |bytes, _| next_read_bytes(bytes, Lag::None));
        assert_eq!(short, READ_BYTES_MIN);
        assert!((short + 1..READ_BYTES_MAX).contains(&after(10)));
        assert_eq!(after(1000), READ_BYTES_MAX);
    }
}
