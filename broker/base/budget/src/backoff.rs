//! Exponential backoff.

use std::time::Duration;

/// Delays that double up to a limit. Callers count their attempts, and add any jitter.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max }
    }

    /// The delay that follows `retries` earlier ones.
    pub fn delay(self, retries: u64) -> Duration {
        let factor = 1 << retries.min(31);
        self.first.saturating_mul(factor).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_and_stay_at_the_limit() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
        let delays = [0, 1, 4, 5, 32, u64::MAX].map(|retries| backoff.delay(retries).as_secs());
        assert_eq!(delays, [1, 2, 16, 30, 30, 30]);
    }
}
