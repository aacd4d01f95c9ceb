//! Token buckets, each of which holds one second of its rate.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;

const BURST_NS: i64 = 1_000_000_000;

/// Limits per second. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rates {
    pub messages: u64,
    pub bytes: u64,
    pub api_requests: u64,
}

impl Rates {
    pub fn is_unlimited(&self) -> bool {
        *self == Rates::default()
    }

    /// Raises each limited rate to that of `floor`.
    pub fn at_least(self, floor: Rates) -> Rates {
        let raised = |rate: u64, floor: u64| if rate == 0 { 0 } else { rate.max(floor) };
        Rates {
            messages: raised(self.messages, floor.messages),
            bytes: raised(self.bytes, floor.bytes),
            api_requests: raised(self.api_requests, floor.api_requests),
        }
    }

    /// The stricter of both for each rate.
    pub fn stricter(self, other: Rates) -> Rates {
        let min = |a: u64, b: u64| {
            [a, b]
                .into_iter()
                .filter(|rate| *rate > 0)
                .min()
                .unwrap_or(0)
        };
        Rates {
            messages: min(self.messages, other.messages),
            bytes: min(self.bytes, other.bytes),
            api_requests: min(self.api_requests, other.api_requests),
        }
    }
}

/// The tokens that one message costs.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub bytes: u64,
    pub is_api_request: bool,
}

/// The buckets of an account, a user or a stream. Times are those of one monotonic clock.
#[derive(Debug, Default)]
pub struct Limiter {
    is_limited: AtomicBool,
    buckets: Mutex<Buckets>,
}

#[derive(Debug, Default)]
struct Buckets {
    rates: Rates,
    buckets: [Bucket; 3],
}

impl Buckets {
    /// The buckets that a message takes tokens from, each with the time to refill the tokens taken.
    fn charged(&mut self, cost: Cost) -> impl Iterator<Item = (&mut Bucket, i64)> {
        let amounts = [
            (1, self.rates.messages),
            (cost.bytes, self.rates.bytes),
            (u64::from(cost.is_api_request), self.rates.api_requests),
        ];
        let buckets = self.buckets.iter_mut().zip(amounts);
        buckets
            .filter(|(_, (amount, rate))| *amount > 0 && *rate > 0)
            .map(|(bucket, (amount, rate))| {
                let nanos = amount.saturating_mul(1_000_000_000).div_ceil(rate);
                (bucket, i64::try_from(nanos).unwrap_or(i64::MAX))
            })
    }
}

fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

impl Limiter {
    /// Sets the rates. If they have changed, the buckets start full.
    pub fn set_rates(&self, rates: Rates) {
        let mut buckets = self.buckets.lock();
        if buckets.rates != rates {
            *buckets = Buckets {
                rates,
                ..Buckets::default()
            };
            self.is_limited.store(!rates.is_unlimited(), Relaxed);
        }
    }

    #[inline]
    pub fn is_limited(&self) -> bool {
        self.is_limited.load(Relaxed)
    }

    /// Whether all buckets are full, so that the limiter is equivalent to a new one.
    pub fn is_idle(&self, now: Duration) -> bool {
        let is_full = |bucket: &Bucket| bucket.ready_at_ns(BURST_NS) <= nanos(now);
        self.buckets.lock().buckets.iter().all(is_full)
    }

    /// Takes the tokens, and returns how long the message has to wait for them. So senders take turns, and a message that
    /// is larger than a bucket only waits longer.
    pub fn reserve(&self, cost: Cost, now: Duration) -> Duration {
        let (now_ns, mut wait_ns) = (nanos(now), 0);
        for (bucket, cost_ns) in self.buckets.lock().charged(cost) {
            bucket.take(cost_ns, BURST_NS, now_ns);
            wait_ns = wait_ns.max(bucket.empty_at_ns - now_ns);
        }
        Duration::from_nanos(wait_ns.unsigned_abs())
    }

    /// Takes the tokens for work that cannot be refused, unless the buckets are already `debt_max` in debt. Returns
    /// whether the debt is below that limit.
    pub fn borrow(&self, cost: Cost, now: Duration, debt_max: Duration) -> bool {
        let (limit_ns, mut is_below) = (nanos(now + debt_max) - BURST_NS, true);
        for (bucket, cost_ns) in self.buckets.lock().charged(cost) {
            let before_ns = bucket.empty_at_ns;
            bucket.take(cost_ns, BURST_NS, nanos(now));
            bucket.empty_at_ns = bucket.empty_at_ns.min(limit_ns).max(before_ns);
            is_below &= bucket.empty_at_ns < limit_ns || cost_ns >= nanos(debt_max);
        }
        is_below
    }

    /// Takes the tokens if they are there. A message that is larger than a bucket needs a full one.
    pub fn try_take(&self, cost: Cost, now: Duration) -> bool {
        let mut buckets = self.buckets.lock();
        let fits = (buckets.charged(cost))
            .all(|(bucket, cost_ns)| bucket.ready_at_ns(cost_ns.min(BURST_NS)) <= nanos(now));
        for (bucket, cost_ns) in buckets.charged(cost).filter(|_| fits) {
            bucket.take(cost_ns, BURST_NS, nanos(now));
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BURST: Duration = Duration::from_secs(1);
    const NOW: Duration = Duration::from_secs(100);

    fn limiter(messages: u64, bytes: u64, api_requests: u64) -> Limiter {
        let limiter = Limiter::default();
        limiter.set_rates(Rates {
            messages,
            bytes,
            api_requests,
        });
        limiter
    }

    fn message(bytes: u64) -> Cost {
        Cost {
            bytes,
            is_api_request: false,
        }
    }

    #[test]
    fn a_second_passes_at_once_and_the_rest_at_the_rate() {
        let limiter = limiter(4, 0, 0);
        let waits = [(); 6].map(|()| limiter.reserve(message(1), NOW).as_millis());
        assert_eq!(waits, [0, 0, 0, 0, 250, 500]);
        assert!(!limiter.is_idle(NOW + BURST) && limiter.is_idle(NOW + 2 * BURST));
    }

    #[test]
    fn a_message_larger_than_the_bucket_passes() {
        assert_eq!(limiter(0, 100, 0).reserve(message(300), NOW), 2 * BURST);
        let limiter = limiter(0, 100, 0);
        assert!(limiter.try_take(message(300), NOW));
        assert!(!limiter.try_take(message(1), NOW + BURST));
        assert!(limiter.try_take(message(100), NOW + 3 * BURST));
    }

    #[test]
    fn waiting_api_requests_do_not_delay_messages() {
        let limiter = limiter(0, 0, 1);
        let request = Cost {
            bytes: 1,
            is_api_request: true,
        };
        assert_eq!(
            [(); 2].map(|()| limiter.reserve(request, NOW)),
            [Duration::ZERO, BURST]
        );
        assert_eq!(limiter.reserve(message(1), NOW), Duration::ZERO);
    }

    #[test]
    fn a_refusal_takes_nothing() {
        let limiter = limiter(2, 10, 0);
        let taken = [6, 6, 4].map(|bytes| limiter.try_take(message(bytes), NOW));
        assert_eq!(taken, [true, false, true]);
    }
}
