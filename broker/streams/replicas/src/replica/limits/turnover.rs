//! Tells a stream that replaces what it removes from one that grows.
//!
//! The pool's threshold cannot: two accounts hold the same amounts whichever of them has grown. So beyond the threshold, a
//! stream may still return to the size that it was recently admitted at.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// A stream's peak counts for one to two of these periods.
const PERIOD: Duration = Duration::from_secs(600);
/// A level size fluctuates, so a stream may exceed its peak by as much as it has removed. The limit on that is the peak
/// divided by this, and at least the second value.
const PEAK_PER_FLUCTUATION: u64 = 16;
const FLUCTUATION_MIN: u64 = 128 << 10;

/// Follows one size of a replica.
pub(super) struct Tracker {
    turnover: Mutex<Turnover>,
    /// The last admission was beyond the threshold.
    is_frozen: AtomicBool,
}

impl Tracker {
    pub(super) fn new() -> Tracker {
        Tracker {
            turnover: Mutex::new(Turnover::new(Instant::now())),
            is_frozen: AtomicBool::new(false),
        }
    }

    /// Only a leader admits growth, so whatever another replica holds has been admitted.
    pub(super) fn record(&self, size: u64, is_leader: bool) {
        let is_admitted = !is_leader || !self.is_frozen.load(Relaxed);
        (self.turnover.lock()).record(Instant::now(), size, is_admitted);
    }

    /// The size that was recorded last.
    pub(super) fn size(&self) -> u64 {
        self.turnover.lock().size
    }

    /// Notes an admission within the threshold.
    pub(super) fn thaw(&self) {
        self.is_frozen.store(false, Relaxed);
    }

    /// The size up to which it is admitted beyond the threshold.
    pub(super) fn limit(&self, is_removing: bool) -> u64 {
        self.freeze(is_removing).limit()
    }

    /// Decides an admission beyond the threshold.
    pub(super) fn may_grow(&self, is_removing: bool) -> bool {
        self.freeze(is_removing).may_grow()
    }

    fn freeze(&self, is_removing: bool) -> MutexGuard<'_, Turnover> {
        self.is_frozen.store(true, Relaxed);
        let mut turnover = self.turnover.lock();
        if is_removing {
            turnover.expect_removals();
        }
        turnover
    }
}

struct Turnover {
    size: u64,
    /// The largest recent size, as far as the threshold has admitted it.
    peak: u64,
    /// The largest size in the current period, and when that began.
    period_peak: u64,
    period_start: Instant,
    /// The sum of the decreases in size.
    removed: u64,
}

impl Turnover {
    fn new(now: Instant) -> Turnover {
        Turnover {
            size: 0,
            peak: 0,
            period_peak: 0,
            period_start: now,
            removed: 0,
        }
    }

    /// `is_admitted` is false beyond the threshold. Growth then raises no peak, or a leak would creep on.
    fn record(&mut self, now: Instant, size: u64, is_admitted: bool) {
        let elapsed = now.duration_since(self.period_start);
        if elapsed >= PERIOD {
            // Without a record in the last period, the size has not changed in it.
            let is_idle = elapsed >= 2 * PERIOD;
            let recent = if is_idle { self.size } else { self.period_peak };
            self.peak = self.peak.min(recent);
            self.period_peak = self.size;
            self.period_start = now;
        }
        self.removed = self.removed.saturating_add(self.size.saturating_sub(size));
        self.size = size;
        self.period_peak = self.period_peak.max(size);
        if is_admitted {
            self.peak = self.peak.max(size);
        }
    }

    /// Notes that the stream removes its contents by itself. That shows in no size while they are replaced at once.
    fn expect_removals(&mut self) {
        self.removed = u64::MAX;
    }

    fn may_grow(&self) -> bool {
        self.size < self.limit()
    }

    fn limit(&self) -> u64 {
        let fluctuation = (self.peak / PEAK_PER_FLUCTUATION).max(FLUCTUATION_MIN);
        self.peak + self.removed.min(fluctuation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEAK: u64 = 16 << 20;

    fn at_peak(now: Instant) -> Turnover {
        let mut turnover = Turnover::new(now);
        turnover.record(now, PEAK, true);
        turnover
    }

    #[tokio::test]
    async fn a_stream_that_removes_nothing_may_not_grow() {
        assert!(!at_peak(Instant::now()).may_grow());
    }

    #[tokio::test]
    async fn a_level_size_may_fluctuate_for_days() {
        let start = Instant::now();
        let mut turnover = at_peak(start);
        turnover.expect_removals();
        for minute in 0..5000 {
            let size = PEAK - PEAK / 50 + minute * 7919 % 100 * (PEAK / 2500);
            turnover.record(start + Duration::from_mins(minute), size, false);
            assert!(turnover.may_grow(), "{minute}");
        }
    }

    #[tokio::test]
    async fn a_leak_that_also_removes_does_not_creep() {
        let start = Instant::now();
        let mut turnover = at_peak(start);
        let mut size = PEAK;
        for minute in 0..5000 {
            let now = start + Duration::from_mins(minute);
            size -= 1000;
            turnover.record(now, size, false);
            size += if turnover.may_grow() { 50_000 } else { 0 };
            turnover.record(now, size, false);
        }
        assert!(size.abs_diff(PEAK + PEAK / 16) <= 50_000, "{size}");
    }

    #[tokio::test]
    async fn a_peak_lapses() {
        for (periods, may_grow) in [(0, true), (1, true), (2, false)] {
            let start = Instant::now();
            let mut turnover = at_peak(start);
            turnover.record(start, PEAK / 4, false);
            turnover.record(start + PERIOD * periods, PEAK / 2, false);
            assert_eq!(turnover.may_grow(), may_grow, "{periods}");
        }
    }
}
