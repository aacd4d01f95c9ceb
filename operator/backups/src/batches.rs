//! Decides how many streams are staged or read at once. Pure.
//!
//! A small stream mostly waits for responses and fsyncs, and concurrent ones share those waits. But servers give a
//! transfer up after about 4 s of silence, and a rate limit makes concurrent streams wait for each other. So a batch is
//! at most twice as large as the one before it, which must have been quick.

use std::time::Duration;

/// It is below the number of snapshots that a broker sends to one account at once.
pub(crate) const STREAMS_MAX: usize = 8;
/// The limit on the size of a batch. A larger stream is transferred alone.
const BYTES_MAX: u64 = 256 * 1024;
/// A rate limit allows a burst of one second. So a batch that ends within this time has sent at most what the limit
/// allows in 1.5 s, and one of twice its size takes at most 3 s.
const QUICK: Duration = Duration::from_millis(500);

/// The limits of the next batch. By default, it has one stream.
#[derive(Clone, Copy, Default)]
pub(crate) struct BatchLimits {
    streams: usize,
    bytes: u64,
}

impl BatchLimits {
    /// The limits after a batch of streams with these sizes.
    pub fn after(sizes: &[u64], elapsed: Duration) -> BatchLimits {
        if elapsed > QUICK {
            return BatchLimits::default();
        }
        let bytes: u64 = sizes.iter().sum();
        BatchLimits {
            streams: STREAMS_MAX.min(2 * sizes.len()),
            bytes: BYTES_MAX.min(2 * bytes),
        }
    }

    /// How many of the remaining streams, whose sizes these are, form the next batch. It is at least one.
    pub fn count(self, sizes: &[u64]) -> usize {
        let mut bytes = 0;
        let fitting = sizes.iter().take(self.streams).take_while(|size| {
            bytes += **size;
            bytes <= self.bytes
        });
        fitting.count().max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of streams in each batch, if every stream takes this long.
    fn counts(mut sizes: &[u64], per_stream: Duration) -> Vec<usize> {
        let mut limits = BatchLimits::default();
        let mut counts = Vec::new();
        while !sizes.is_empty() {
            let (batch, later) = sizes.split_at(limits.count(sizes));
            limits = BatchLimits::after(batch, per_stream * batch.len() as u32);
            counts.push(batch.len());
            sizes = later;
        }
        counts
    }

    #[test]
    fn batches_grow_only_while_they_are_quick() {
        assert_eq!(counts(&[100; 24], Duration::ZERO), [1, 2, 4, 8, 8, 1]);
        assert_eq!(counts(&[100; 6], QUICK), [1, 2, 1, 2]);
        assert_eq!(counts(&[100; 3], 2 * QUICK), [1, 1, 1]);
    }

    #[test]
    fn a_large_stream_is_staged_alone() {
        let sizes = [100, 100, 100, BYTES_MAX + 1, 100, 100];
        assert_eq!(counts(&sizes, Duration::ZERO), [1, 2, 1, 2]);
        assert_eq!(counts(&[BYTES_MAX; 3], Duration::ZERO), [1, 1, 1]);
    }
}
