//! Exponential backoff for resources whose reconciliation failed, and for watches.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use budget::Backoff;
use parking_lot::Mutex;

const FIRST: Duration = Duration::from_secs(1);
/// The longest delay. Healthy resources are also reconciled this often, and an external problem may end without an event.
const LONGEST: Duration = Duration::from_secs(60);

const FIRST_WATCH_PAUSE: Duration = Duration::from_millis(100);
/// kube suspends all watches of a controller whenever one fails, and a restart of the API server fails each in turn. With kube's
/// own limit, the requests of the suspended watches time out, which causes the next pause.
const LONGEST_WATCH_PAUSE: Duration = Duration::from_millis(1600);

/// The pauses of a controller whose watches fail.
#[derive(Default)]
pub struct WatchPauses {
    failures: u64,
}

impl Iterator for WatchPauses {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        let pause = Backoff::new(FIRST_WATCH_PAUSE, LONGEST_WATCH_PAUSE).delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        Some(pause)
    }
}

impl kube::runtime::utils::Backoff for WatchPauses {
    fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Counts consecutive failures. It has one entry for each failing resource.
pub struct Failures<Key> {
    failures: Mutex<HashMap<Key, u64>>,
}

impl<Key> Default for Failures<Key> {
    fn default() -> Self {
        let failures = Mutex::default();
        Failures { failures }
    }
}

impl<Key: Hash + Eq> Failures<Key> {
    /// Records a failure and returns the delay, which doubles each time.
    pub fn failed(&self, key: Key) -> Duration {
        let mut failures = self.failures.lock();
        let count = failures.entry(key).or_default();
        let wait = Backoff::new(FIRST, LONGEST).delay(*count);
        *count = count.saturating_add(1);
        wait
    }

    /// Resets the count of a resource that succeeded or was deleted.
    pub fn forget(&self, key: &Key) {
        self.failures.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_times_out_while_each_other_watch_of_a_controller_fails_twice() {
        let after_an_outage = WatchPauses::default().skip(1000);
        let suspended: Duration = after_an_outage.take(2 * 7).sum();
        assert!(suspended < crate::api_client::TIMEOUT);
    }

    #[test]
    fn waits_double_up_to_a_limit_and_start_again_after_success() {
        let backoff = Failures::default();
        let waits: Vec<u64> = (0..10).map(|_| backoff.failed("a").as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
        assert_eq!(backoff.failed("b").as_secs(), 1);
        for _ in 0..100 {
            assert_eq!(backoff.failed("a"), LONGEST);
        }
        backoff.forget(&"a");
        assert_eq!(backoff.failed("a").as_secs(), 1);
    }
}
