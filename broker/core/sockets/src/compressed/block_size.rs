//! Chooses the size of compressed blocks. Pure.
//!
//! The peer can use nothing of a block before all of it has arrived, so a slow link needs small blocks. Large ones take
//! less CPU time. Socket buffers hide the link's rate at first, so it counts as slow until it has shown otherwise.

use std::time::{Duration, Instant};

use wire::route::block::CONTENT_BYTES;

/// The compressed size to aim for on a slow link: 1.3 s at 50 kbit/s.
pub(super) const SMALL_BYTES: usize = 8 * 1024;
/// A link is fast while it takes this much, which exceeds the usual socket buffers, in each period.
const FAST_BYTES: usize = 8 * 1024 * 1024;
const PERIOD: Duration = Duration::from_secs(10);

pub(super) struct BlockSize {
    /// The content that is expected to compress to [`SMALL_BYTES`].
    small_content: usize,
    is_fast: bool,
    period_start: Instant,
    period_bytes: usize,
}

impl BlockSize {
    pub fn new(now: Instant) -> BlockSize {
        BlockSize {
            small_content: SMALL_BYTES,
            is_fast: false,
            period_start: now,
            period_bytes: 0,
        }
    }

    /// The most content for the next block; at least [`SMALL_BYTES`].
    pub fn limit(&mut self, now: Instant) -> usize {
        let is_in_period = now.duration_since(self.period_start) < PERIOD;
        if !is_in_period || self.period_bytes >= FAST_BYTES {
            self.is_fast = is_in_period;
            (self.period_start, self.period_bytes) = (now, 0);
        }
        match self.is_fast {
            true => CONTENT_BYTES,
            false => self.small_content,
        }
    }

    pub fn record(&mut self, content: usize, compressed: usize) {
        self.period_bytes = self.period_bytes.saturating_add(compressed);
        // It grows gradually, because the next content may compress less.
        let most = (2 * self.small_content).min(CONTENT_BYTES);
        self.small_content = (content * SMALL_BYTES / compressed.max(1)).clamp(SMALL_BYTES, most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_follow_the_rate_and_the_compression_ratio() {
        let mut now = Instant::now();
        let mut size = BlockSize::new(now);
        for (bytes_per_second, ratio, expected) in [
            (6e3, 1, SMALL_BYTES),
            (1e7, 1, CONTENT_BYTES),
            (6e3, 4, 4 * SMALL_BYTES),
            (6e3, 1000, CONTENT_BYTES),
            (1e5, 1, SMALL_BYTES),
        ] {
            for _ in 0..3000 {
                let content = size.limit(now);
                size.record(content, content / ratio);
                now += Duration::from_secs_f64((content / ratio) as f64 / bytes_per_second);
            }
            assert_eq!(size.limit(now), expected, "{bytes_per_second} {ratio}");
        }
    }
}
