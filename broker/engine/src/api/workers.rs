//! Runs the handlers of requests.
//!
//! Requests leave the queue a few at a time, so that a flood leaves the server time for messages. Each stream with requests
//! has a task of its own, and each account one for the rest: a stream that is busy or has no quorum delays nobody else.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::yield_now;

use super::{Api, Job, serve};
use crate::meta::StreamKey;
use crate::router::lookup;
use budget::Holding;

/// Requests of one lane that are handled at the same time. They begin in their order.
const BEGUN_MAX: usize = 64;
/// Requests that leave the queue before the other tasks have their turn. A server hears every request of its cluster, and
/// with one for each turn its queue would grow whenever the CPU is busy.
const DISPATCHED_PER_TURN: usize = 32;

type Lanes = Arc<Mutex<BTreeMap<StreamKey, Lane>>>;

struct Lane {
    jobs: VecDeque<Job>,
    memory: Holding,
    arrived: Arc<Notify>,
}

/// Handles requests until JetStream stops.
pub fn start(api: &Arc<Api>) {
    api.cluster
        .tasks
        .spawn_as("api_dispatcher", dispatch(api.clone()));
}

async fn dispatch(api: Arc<Api>) {
    let (router, lanes) = (&api.router, Lanes::default());
    let mut dispatched = 0;
    loop {
        let overflow = enqueue(&api, &lanes, router.queue.next().await);
        let dropped = router.queue.take_dropped() + u64::from(overflow.is_some());
        if dropped > 0 {
            crate::replica::advisory::api_limit_reached(&api.cluster.env, dropped);
            router
                .queue
                .take_shed()
                .iter()
                .chain(&overflow)
                .for_each(|job| router.shed(job));
        }
        dispatched = (dispatched + 1) % DISPATCHED_PER_TURN;
        if dispatched == 0 && router.queue.waiting() > 0 {
            yield_now().await;
        }
    }
}

/// Returns a request that its lane has no space for.
fn enqueue(api: &Arc<Api>, lanes: &Lanes, job: Job) -> Option<Job> {
    let key = lookup::stream_of(&api.cluster.meta, &job)?;
    let mut all = lanes.lock();
    let lane = all.entry(key).or_insert_with_key(|key| {
        let arrived = Arc::<Notify>::default();
        api.cluster.tasks.spawn_as(
            "api",
            work(api.clone(), lanes.clone(), key.clone(), arrived.clone()),
        );
        Lane {
            jobs: VecDeque::new(),
            memory: api.cluster.env.memory.queues.holding(&key.0),
            arrived,
        }
    });
    // One always fits, so that the API works while publishes hold all of the memory.
    if lane.jobs.is_empty() {
        lane.memory.set(job.size() as u64);
    } else if lane.jobs.len() >= api.cluster.env.offer().ceilings.max_waiting_requests
        || !lane.memory.try_add(job.size() as u64)
    {
        return Some(job);
    }
    lane.jobs.push_back(job);
    lane.arrived.notify_one();
    None
}

/// Ends when the lane is idle.
async fn work(api: Arc<Api>, lanes: Lanes, key: StreamKey, arrived: Arc<Notify>) {
    let mut begun = FuturesUnordered::new();
    loop {
        let has_more = {
            let mut all = lanes.lock();
            let Some(lane) = all.get_mut(&key) else {
                return;
            };
            if let Some(job) = lane.jobs.pop_front_if(|_| begun.len() < BEGUN_MAX) {
                lane.memory.release(job.size() as u64);
                begun.push(serve(&api, job));
            }
            if begun.is_empty() {
                all.remove(&key);
                return;
            }
            !lane.jobs.is_empty() && begun.len() < BEGUN_MAX
        };
        tokio::select! {
            // Else the simulation would not play the same way twice.
            biased;
            _ = begun.next() => {}
            () = std::future::ready(()), if has_more => {}
            () = arrived.notified() => {}
        }
        if has_more {
            yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[tokio::test]
    async fn others_have_their_turn_while_requests_wait() {
        let (engine, _start) = testing::lone_server();
        start(&engine.api);
        let requests = &engine.api.router.queue;
        for _ in 0..10 * BEGUN_MAX {
            requests.add(testing::job("INFO"));
        }
        yield_now().await;
        assert!(requests.waiting() > 0, "this task had to wait for all");
        while requests.waiting() > 0 {
            yield_now().await;
        }
    }
}
