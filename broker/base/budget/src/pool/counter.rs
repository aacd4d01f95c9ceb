//! A sum that all threads change with every message, without writing to the same cache line.

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed};

const SHARDS: usize = 16;
const STEP_BYTES_MAX: u64 = 64 << 10;
/// An estimate is off by less than the pool's limit divided by this, however many streams and accounts there are.
const PRECISION: u64 = 512;

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = NEXT_SHARD.fetch_add(1, Relaxed) % SHARDS;
}

/// A value on a cache line of its own.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Padded<T>(pub T);

/// Each thread collects its changes in a shard, and moves them to the total once they amount to a step. The default
/// has no steps, so it is exact even during concurrent changes.
#[derive(Debug, Default)]
pub(super) struct Counter {
    step: u64,
    total: AtomicI64,
    shards: [Padded<AtomicI64>; SHARDS],
}

impl Counter {
    pub(super) fn for_limit(limit: u64) -> Counter {
        Counter {
            step: STEP_BYTES_MAX.min(limit / PRECISION / SHARDS as u64),
            ..Counter::default()
        }
    }

    #[inline]
    pub(super) fn add(&self, mut change: i64) {
        if change.unsigned_abs() < self.step {
            let shard = &self.shards[SHARD.with(|shard| *shard)].0;
            if (shard.fetch_add(change, Relaxed) + change).unsigned_abs() < self.step {
                return;
            }
            change = shard.swap(0, Relaxed);
        }
        self.total.fetch_add(change, Relaxed);
    }

    #[inline]
    pub(super) fn estimate(&self) -> u64 {
        self.total.load(Relaxed).max(0) as u64
    }

    pub(super) fn sum(&self) -> u64 {
        let collected: i64 = self.shards.iter().map(|shard| shard.0.load(Relaxed)).sum();
        (self.total.load(Relaxed) + collected).max(0) as u64
    }
}
