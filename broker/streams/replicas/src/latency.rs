//! Histograms of the latencies that clients observe. They are recorded once for each batch, not for each message.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use storage::wal::{BUCKETS, Histogram};
use tokio::time::Instant;

use crate::executions::RequestId;

/// The number of requests whose arrival time is remembered for a later response. Responses to older ones are not
/// measured.
const ARRIVALS_MAX: usize = 1024;

#[derive(Default)]
pub struct Latencies {
    /// From a publish's arrival at the stream's leader until it is acknowledged.
    pub publish: Recorder,
    /// From a message's timestamp until its first delivery to a consumer.
    pub delivery: Recorder,
    /// From an API request's arrival until its response.
    pub api: Recorder,
    arrivals: Mutex<VecDeque<(RequestId, Instant)>>,
}

impl Latencies {
    /// Notes a request that this server may respond to once the meta group has applied it.
    pub fn expect_late_response(&self, request: RequestId, arrived: Instant) {
        let mut arrivals = self.arrivals.lock();
        if arrivals.len() == ARRIVALS_MAX {
            arrivals.pop_front();
        }
        arrivals.push_back((request, arrived));
    }

    pub fn record_late_response(&self, request: RequestId) {
        let arrivals = self.arrivals.lock();
        if let Some((_, arrived)) = arrivals.iter().rfind(|(id, _)| *id == request) {
            self.api.record(arrived.elapsed(), 1);
        }
    }
}

/// A [`Histogram`] of microseconds that many threads add to.
#[derive(Default)]
pub struct Recorder {
    buckets: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

impl Recorder {
    /// Counts `count` operations that each took `latency`.
    pub fn record(&self, latency: Duration, count: usize) {
        let (micros, count) = (latency.as_micros() as u64, count as u64);
        self.buckets[Histogram::bucket_of(micros)].fetch_add(count, Relaxed);
        self.sum_us.fetch_add(micros.saturating_mul(count), Relaxed);
    }

    pub fn histogram(&self) -> Histogram {
        let buckets = self.buckets.each_ref().map(|count| count.load(Relaxed));
        Histogram {
            buckets,
            count: buckets.iter().sum(),
            sum: self.sum_us.load(Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_response_counts_from_its_arrival_while_that_is_remembered() {
        let latencies = Latencies::default();
        let id = |number: usize| RequestId::of(&[&number.to_le_bytes()]);
        for number in 0..=ARRIVALS_MAX {
            latencies.expect_late_response(id(number), Instant::now());
        }
        tokio::time::advance(Duration::from_millis(3)).await;
        latencies.record_late_response(id(0));
        latencies.record_late_response(id(1));
        let histogram = latencies.api.histogram();
        assert_eq!((histogram.count, histogram.sum), (1, 3000));
        assert_eq!(histogram.quantile(1.0), 4096);
    }
}
