//! Estimates the CPU time of a poll, usually without a system call.
//!
//! A short poll is charged its elapsed time. A long one may have blocked or been preempted, so it is charged no more
//! than the thread's CPU clock leaves unaccounted for. Reading that clock is a system call.

use std::cell::Cell;
use std::time::{Duration, Instant};

use cpu_time::ThreadTime;

const LONG_POLL: Duration = Duration::from_micros(50);
/// Bounds the unmeasured work that a blocked poll can be charged for.
const BASELINE_AGE_MAX: Duration = Duration::from_millis(1);

thread_local! {
    /// When this thread last read its CPU clock.
    static READ_AT: Cell<Option<Instant>> = const { Cell::new(None) };
    /// That reading, plus the short polls since.
    static ACCOUNTED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

pub(crate) fn start() -> Instant {
    let now = Instant::now();
    if READ_AT.get().is_none_or(|at| now - at > BASELINE_AGE_MAX) {
        take_unaccounted(now);
    }
    now
}

pub(crate) fn stop(started: Instant) -> Duration {
    let now = Instant::now();
    let elapsed = now - started;
    if elapsed >= LONG_POLL {
        return elapsed.min(take_unaccounted(now));
    }
    ACCOUNTED.set(ACCOUNTED.get() + elapsed);
    elapsed
}

fn take_unaccounted(now: Instant) -> Duration {
    let used = ThreadTime::try_now().map_or(Duration::ZERO, |time| time.as_duration());
    READ_AT.set(Some(now));
    used.saturating_sub(ACCOUNTED.replace(used))
}
