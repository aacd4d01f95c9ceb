//! Processes keys as they become due, with a bounded number of tasks for each [`Lane`].

mod queue;

use std::hash::Hash;
use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use queue::Queue;
pub use queue::{Lane, Priority};

/// When a key is due again even if nothing changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action(Option<Duration>);

impl Action {
    pub fn requeue(after: Duration) -> Action {
        Action(Some(after))
    }

    pub fn await_change() -> Action {
        Action(None)
    }
}

/// Runs until `requests` ends and the running tasks have finished. Dropping it cancels them.
///
/// `classify` gives a key's lane, and whether its object has changed.
pub async fn run<Key, Work>(
    requests: impl Stream<Item = Key>,
    lane_limit: u16,
    classify: impl Fn(&Key) -> (Lane, bool),
    work: impl Fn(Key) -> Work,
) where
    Key: Clone + Eq + Hash + Send + 'static,
    Work: Future<Output = Action> + Send + 'static,
{
    let mut requests = pin!(requests);
    let (mut queue, mut tasks) = (Queue::new(lane_limit.into()), JoinSet::new());
    let request = |queue: &mut Queue<Key>, key, cause| {
        let (lane, has_changed) = classify(&key);
        let is_urgent = has_changed && cause == Priority::Triggered;
        queue.request(key, lane, if is_urgent { Priority::Changed } else { cause });
    };
    loop {
        while let Some(key) = queue.take_expired(Instant::now().into_std()) {
            request(&mut queue, key, Priority::Timer);
        }
        while let Some(key) = queue.start() {
            let work = work(key.clone());
            tasks.spawn(async move { (key, work.await) });
        }
        let timer = queue.next_timer().map(Instant::from_std);
        tokio::select! {
            key = requests.next() => match key {
                Some(key) => request(&mut queue, key, Priority::Triggered),
                None => break,
            },
            Some(ended) = tasks.join_next() => {
                let (key, Action(after)) = ended.expect("a reconciliation panicked");
                queue.finish(key, after.and_then(|after| Instant::now().into_std().checked_add(after)));
            }
            () = sleep_until(timer.unwrap_or_else(Instant::now)), if timer.is_some() => {}
        }
    }
    tasks.join_all().await;
}
