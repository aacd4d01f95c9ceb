//! Delays the next transfer of a snapshot that did not fit. Each one loads the leader and fills the volume again.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// Transfers never stop for good, because the stream may have shrunk.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// A failure that comes this long after the end of a pause counts as a first one.
const REMEMBERED: Duration = Duration::from_secs(3600);

/// The failures by group. They outlast the reopening of a replica.
#[derive(Default)]
pub(crate) struct Backoff(BTreeMap<u64, Failures>);

struct Failures {
    since: Instant,
    retry_at: Instant,
    /// The free space that ends the pause.
    retry_bytes: u64,
}

impl Backoff {
    /// Records that a transfer which began with `free_bytes` did not fit. The pause lasts as long as the failures have.
    pub(crate) fn fail(&mut self, group: u64, free_bytes: u64, now: Instant) {
        self.0.retain(|_, it| now < it.retry_at + REMEMBERED);
        let since = self.0.get(&group).map_or(now, |it| it.since);
        let failures = Failures {
            since,
            retry_at: now + PAUSE_MAX.min(now - since),
            retry_bytes: free_bytes.saturating_add(free_bytes / 8 + 1),
        };
        self.0.insert(group, failures);
    }

    pub(crate) fn admits(&self, group: u64, free_bytes: u64, now: Instant) -> bool {
        let failures = self.0.get(&group);
        failures.is_none_or(|it| now >= it.retry_at || free_bytes >= it.retry_bytes)
    }

    pub(crate) fn reset(&mut self, group: u64) {
        self.0.remove(&group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_become_rare_until_there_is_more_space() {
        for free_bytes in [0, 1000, 1 << 40] {
            let (mut backoff, start, mut seconds) = (Backoff::default(), Instant::now(), vec![]);
            for second in 0..2400 {
                let now = start + Duration::from_secs(second);
                if backoff.admits(1, free_bytes, now) {
                    backoff.fail(1, free_bytes, now);
                    seconds.push(second);
                }
                assert!(backoff.admits(1, free_bytes / 4 * 5 + 1, now));
                assert!(backoff.admits(2, free_bytes, now));
            }
            assert_eq!(seconds[8..], [128, 256, 512, 1024, 1624, 2224]);
            let next_day = start + 24 * REMEMBERED;
            backoff.fail(1, free_bytes, next_day);
            assert!(backoff.admits(1, free_bytes, next_day));
            backoff.reset(1);
            assert!(backoff.admits(1, free_bytes, start));
        }
    }
}
