//! The gets of one account whose replies wait for their receivers, and what is known about receivers on other servers.
//!
//! Only a receiver's own server can tell whether it may get more, so waiting gets poll. Those at both ends of the line poll
//! often: the oldest so that none starves, and the newest so that clients that never read delay a newcomer only until the
//! first of them have stalled. A get that leaves the line wakes the next.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};

/// The bytes of an account's replies that may be on their way to other servers while the probes for them are unanswered.
pub(crate) const WINDOW_BYTES: usize = 8 << 20;
/// The bounds of the pause between two polls.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The distance from the ends of the line at which the pause has reached its maximum.
const DISTANCE_MAX: usize = 22;

/// The lines by account.
#[derive(Default)]
pub(crate) struct Lines(Mutex<BTreeMap<String, Weak<Line>>>);

impl Lines {
    pub(crate) fn of(&self, account: &str) -> Arc<Line> {
        let mut lines = self.0.lock();
        if let Some(line) = lines.get(account).and_then(Weak::upgrade) {
            return line;
        }
        let line = Arc::new(Line {
            waiting: Mutex::default(),
            arrivals: AtomicU64::new(0),
            window: Arc::new(Semaphore::new(WINDOW_BYTES)),
            unprobed_bytes: AtomicUsize::new(0),
            is_congested: AtomicBool::new(false),
        });
        lines.retain(|_, line| line.strong_count() > 0);
        lines.insert(account.to_owned(), Arc::downgrade(&line));
        line
    }
}

pub(crate) struct Line {
    /// By order of arrival.
    waiting: Mutex<BTreeMap<u64, Arc<Notify>>>,
    arrivals: AtomicU64,
    /// Has a permit for each byte of [`WINDOW_BYTES`].
    pub window: Arc<Semaphore>,
    /// The bytes sent to other servers since the last probe began.
    pub unprobed_bytes: AtomicUsize,
    /// The answer to the latest probe.
    pub is_congested: AtomicBool,
}

/// A get's place in its line, until it is dropped.
pub(crate) struct Place {
    line: Arc<Line>,
    number: u64,
    since: Instant,
    wake: Arc<Notify>,
}

impl Line {
    /// The rank of a get that begins to wait. It keeps that for all pieces of its response.
    pub(crate) fn next_number(&self) -> u64 {
        self.arrivals.fetch_add(1, Relaxed)
    }

    pub(crate) fn join(self: &Arc<Self>, number: u64) -> Place {
        let wake = Arc::<Notify>::default();
        self.waiting.lock().insert(number, wake.clone());
        Place {
            line: self.clone(),
            number,
            since: Instant::now(),
            wake,
        }
    }
}

impl Place {
    /// Waits until it is time to poll again.
    pub(crate) async fn pause(&self) {
        timeout(self.pause_length(), self.wake.notified())
            .await
            .ok();
    }

    fn pause_length(&self) -> Duration {
        let waiting = self.line.waiting.lock();
        let older = waiting.range(..=self.number).take(DISTANCE_MAX).count();
        let newer = waiting.range(self.number..).take(DISTANCE_MAX).count();
        let by_distance = PAUSE_MIN * older.min(newer).pow(2) as u32;
        (by_distance.min(self.since.elapsed() / 2)).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut waiting = self.line.waiting.lock();
        waiting.remove(&self.number);
        if let Some((_, next)) = waiting.range(self.number..).next() {
            next.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn both_ends_of_a_long_line_poll_often_and_the_rest_seldom() {
        let line = Lines::default().of("A");
        let mut places = Vec::from_iter((0..1000).map(|_| line.join(line.next_number())));
        tokio::time::advance(Duration::from_secs(10)).await;
        let pauses = Vec::from_iter(places.iter().map(Place::pause_length));
        assert_eq!([pauses[0], pauses[999]], [PAUSE_MIN; 2]);
        let polls_per_second: f64 = pauses.iter().map(|it| it.as_secs_f64().recip()).sum();
        assert!(polls_per_second < 3000.0, "{polls_per_second}");
        places.remove(500);
        let is_woken = |at: usize| places[at].pause().now_or_never().is_some();
        assert_eq!([499, 500, 501].map(is_woken), [false, true, false]);
    }
}
