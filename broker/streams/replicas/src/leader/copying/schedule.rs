//! Tracks which sources have work, so that a round visits only those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// See [`StreamSource::key`](jetstream::config::StreamSource::key).
pub(super) type Key = Arc<str>;

/// A round runs at most this many sources that were woken, and as many that have reached their deadline. It holds a
/// worker thread and the lock that stream info needs.
const ROUND_SOURCES_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Schedule {
    ready: Arc<Mutex<BTreeSet<Key>>>,
    deadlines: BTreeMap<Key, i64>,
    by_deadline: BTreeSet<(i64, Key)>,
}

/// Marks one mirror or source as ready, and wakes the leader's task to run it.
#[derive(Clone)]
pub(super) struct Waker {
    key: Key,
    ready: Arc<Mutex<BTreeSet<Key>>>,
    leader: Arc<Notify>,
}

impl Waker {
    pub(crate) fn wake(&self) {
        self.ready.lock().insert(self.key.clone());
        self.leader.notify_one();
    }
}

impl Schedule {
    pub(crate) fn waker(&self, key: Key, leader: Arc<Notify>) -> Waker {
        let ready = self.ready.clone();
        Waker { key, ready, leader }
    }

    /// Replaces the deadline of a source.
    pub(crate) fn run_at(&mut self, key: Key, due_ns: i64) {
        if let Some(former_ns) = self.deadlines.insert(key.clone(), due_ns) {
            self.by_deadline.remove(&(former_ns, key.clone()));
        }
        self.by_deadline.insert((due_ns, key));
    }

    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.by_deadline.first().map(|(due_ns, _)| *due_ns)
    }

    /// The sources that were woken or have reached their deadline. Some may have been removed since. Those that do not fit
    /// into the round stay due, and keep their place.
    pub(crate) fn take_due(&mut self, now_ns: i64) -> BTreeSet<Key> {
        let mut due = std::mem::take(&mut *self.ready.lock());
        while due.len() > ROUND_SOURCES_MAX
            && let Some(key) = due.pop_last()
        {
            let due_ns = self
                .deadlines
                .get(&key)
                .map_or(now_ns, |it| now_ns.min(*it));
            self.run_at(key, due_ns);
        }
        let count_max = due.len() + ROUND_SOURCES_MAX;
        while due.len() < count_max
            && self.next_deadline().is_some_and(|due_ns| due_ns <= now_ns)
            && let Some((_, key)) = self.by_deadline.pop_first()
        {
            self.deadlines.remove(&key);
            due.insert(key);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_sources_run_in_bounded_rounds_and_none_is_left_out() {
        let mut schedule = Schedule::default();
        let keys = BTreeSet::from_iter((0..1000).map(|it| Key::from(it.to_string())));
        for key in &keys {
            schedule.run_at(key.clone(), i64::MAX);
            schedule.waker(key.clone(), Arc::default()).wake();
        }
        let mut ran = BTreeSet::new();
        for _ in 0..keys.len().div_ceil(ROUND_SOURCES_MAX) {
            let due = schedule.take_due(5);
            assert!(due.len() <= 2 * ROUND_SOURCES_MAX);
            ran.extend(due);
        }
        assert_eq!(ran, keys);
    }
}
