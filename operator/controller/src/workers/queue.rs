//! The work queue, which decides which key is processed next. Pure.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::time::Instant;

/// A group's worker limit, as a multiple of the lane limit.
const LANES_PER_GROUP: usize = 4;

/// Keys that share workers. Lanes of different groups never wait for each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lane {
    /// The shared dependency that can slow down all of the lane's keys at once, such as the brokers of a Cluster.
    pub group: String,
    pub namespace: String,
}

/// Why a key is due, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// The key's object has changed.
    Changed,
    /// One of the object's dependencies has changed.
    Triggered,
    /// A periodic check or a retry.
    Timer,
}

/// Holds each key at most once, so its size is bounded by the number of objects. A key never runs twice concurrently.
pub struct Queue<Key> {
    lane_limit: usize,
    states: HashMap<Key, State>,
    timers: BTreeMap<(Instant, u64), Key>,
    /// The lanes that have waiting or running keys.
    lanes: HashMap<Lane, Backlog<Key>>,
    running_by_group: HashMap<String, usize>,
    /// A counter that numbers requests in arrival order.
    tickets: u64,
}

enum State {
    Delayed((Instant, u64)),
    Waiting(Lane, (Priority, u64)),
    /// The key is running. The second field is a request that arrived in the meantime.
    Running(Lane, Option<(Lane, Priority)>),
}

struct Backlog<Key> {
    waiting: BTreeMap<(Priority, u64), Key>,
    running: usize,
}

impl<Key: Clone + Eq + Hash> Queue<Key> {
    pub fn new(lane_limit: usize) -> Queue<Key> {
        Queue {
            lane_limit,
            states: HashMap::new(),
            timers: BTreeMap::new(),
            lanes: HashMap::new(),
            running_by_group: HashMap::new(),
            tickets: 0,
        }
    }

    /// Makes a key due. A key that is already waiting keeps its place, unless this request is more urgent.
    pub fn request(&mut self, key: Key, lane: Lane, priority: Priority) {
        let mut place = (priority, self.ticket());
        match self.states.remove(&key) {
            Some(State::Running(running, again)) => {
                let priority = again.map_or(priority, |(_, earlier)| earlier.min(priority));
                self.states
                    .insert(key, State::Running(running, Some((lane, priority))));
                return;
            }
            Some(State::Delayed(timer)) => drop(self.timers.remove(&timer)),
            Some(State::Waiting(former, earlier)) => {
                self.change_lane(&former, |backlog| backlog.waiting.remove(&earlier));
                place = place.min(earlier);
            }
            None => {}
        }
        self.change_lane(&lane, |backlog| backlog.waiting.insert(place, key.clone()));
        self.states.insert(key, State::Waiting(lane, place));
    }

    /// The next key that has a free worker. Among equally urgent ones, the least busy lane goes first.
    pub fn start(&mut self) -> Option<Key> {
        let has_worker = |lane: &Lane, backlog: &Backlog<Key>| {
            let in_group = self.running_by_group.get(&lane.group).copied();
            backlog.running < self.lane_limit && in_group < Some(self.lane_limit * LANES_PER_GROUP)
        };
        let candidates = self.lanes.iter().filter_map(|(lane, backlog)| {
            let (&(priority, ticket), _) = backlog.waiting.first_key_value()?;
            has_worker(lane, backlog).then_some(((priority, backlog.running, ticket), lane))
        });
        let lane = candidates.min_by_key(|(rank, _)| *rank)?.1.clone();
        let (_, key) = self.change_lane(&lane, |backlog| {
            backlog.running += 1;
            backlog.waiting.pop_first()
        })?;
        *self.running_by_group.entry(lane.group.clone()).or_default() += 1;
        self.states.insert(key.clone(), State::Running(lane, None));
        Some(key)
    }

    /// Frees the worker of a started key, and sets its timer.
    pub fn finish(&mut self, key: Key, due: Option<Instant>) {
        let Some(State::Running(lane, again)) = self.states.remove(&key) else {
            return;
        };
        self.change_lane(&lane, |backlog| backlog.running -= 1);
        if let Some(running) = self
            .running_by_group
            .remove(&lane.group)
            .filter(|it| *it > 1)
        {
            self.running_by_group.insert(lane.group, running - 1);
        }
        if let Some((lane, priority)) = again {
            self.request(key, lane, priority);
        } else if let Some(due) = due {
            let timer = (due, self.ticket());
            self.timers.insert(timer, key.clone());
            self.states.insert(key, State::Delayed(timer));
        }
    }

    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes a key whose timer has expired.
    pub fn take_expired(&mut self, now: Instant) -> Option<Key> {
        let key = self
            .timers
            .first_entry()
            .filter(|it| it.key().0 <= now)?
            .remove();
        self.states.remove(&key);
        Some(key)
    }

    fn ticket(&mut self) -> u64 {
        self.tickets += 1;
        self.tickets
    }

    fn change_lane<T>(&mut self, lane: &Lane, change: impl FnOnce(&mut Backlog<Key>) -> T) -> T {
        let backlog = self.lanes.entry(lane.clone()).or_insert_with(|| Backlog {
            waiting: BTreeMap::new(),
            running: 0,
        });
        let result = change(backlog);
        if backlog.running == 0 && backlog.waiting.is_empty() {
            self.lanes.remove(lane);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn lane(group: &str, namespace: impl ToString) -> Lane {
        Lane {
            group: group.to_owned(),
            namespace: namespace.to_string(),
        }
    }

    fn start_all(queue: &mut Queue<u32>) -> Vec<u32> {
        Vec::from_iter(std::iter::from_fn(|| queue.start()))
    }

    #[test]
    fn a_stuck_group_or_namespace_leaves_workers_to_the_others() {
        let mut queue = Queue::new(2);
        for key in 0..1000 {
            queue.request(key, lane("silent", key % 100), Priority::Changed);
            queue.request(1000 + key, lane("healthy", "busy"), Priority::Changed);
        }
        assert_eq!(start_all(&mut queue).len(), 2 * LANES_PER_GROUP + 2);
        queue.request(5000, lane("healthy", "quiet"), Priority::Timer);
        assert_eq!(start_all(&mut queue), [5000]);
    }

    #[test]
    fn changed_objects_go_before_triggered_ones_and_timers() {
        let mut queue = Queue::new(10);
        for (key, priority) in [
            (1, Priority::Timer),
            (2, Priority::Timer),
            (3, Priority::Triggered),
            (2, Priority::Changed),
            (2, Priority::Timer),
        ] {
            queue.request(key, lane("a", "a"), priority);
        }
        assert_eq!(start_all(&mut queue), [2, 3, 1]);
    }

    #[test]
    fn a_request_for_a_running_key_waits_and_replaces_its_timer() {
        let (mut queue, now) = (Queue::new(10), Instant::now());
        let later = now + Duration::from_secs(1);
        for _ in 0..2 {
            queue.request(1, lane("a", "a"), Priority::Changed);
            queue.start();
        }
        assert_eq!(queue.start(), None);
        queue.finish(1, Some(later));
        assert_eq!((queue.next_timer(), queue.start()), (None, Some(1)));
        queue.finish(1, Some(later));
        assert_eq!(
            (queue.take_expired(now), queue.take_expired(later)),
            (None, Some(1))
        );
        assert!(
            queue.states.is_empty() && queue.lanes.is_empty() && queue.running_by_group.is_empty()
        );
    }
}
