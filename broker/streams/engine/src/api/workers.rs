//! Runs the handlers of requests.
//!
//! Each lane of the queue has a task while it has requests, so a stream that is busy or has no quorum delays no other.
//! The task yields between requests, so that a flood leaves the server time for messages.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use replicas::replica::advisory;
use replicas::turns::Turns;
use task_cpu::yield_now;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

use super::{Api, serve};
use crate::router::{Job, Lane};

/// The maximum number of one lane's requests that are handled concurrently. They start in arrival order,
/// unless a large one has to wait for memory.
const BEGUN_MAX: usize = 64;
/// A [turn](replicas::turns) of requests: its normal and its slow size for each worker thread, and its maximum duration.
const TURN_REQUESTS: usize = 1;
const SLOW_TURN_REQUESTS: usize = 16;
const TURN_TIME: Duration = Duration::from_millis(10);
/// The memory of a request in progress, as a multiple of its size: its text, its parsed form and its proposal.
const MEMORY_PER_BYTE: u64 = 8;

/// Handles requests until JetStream stops.
pub(crate) fn start(api: &Arc<Api>) {
    let (weak, runtime) = (Arc::downgrade(api), Handle::current());
    api.router.queue.start(move |lane| {
        if let Some(api) = weak.upgrade() {
            // This callback may run on any thread that publishes a request, so enter the runtime first.
            let _context = runtime.enter();
            api.cluster.tasks.spawn_as("api", work(api.clone(), lane));
        }
    });
    api.cluster.tasks.spawn(refuse_overflow(api.clone()));
}

async fn refuse_overflow(api: Arc<Api>) {
    loop {
        let overflow = api.router.queue.overflow().await;
        advisory::api_limit_reached(&api.cluster.env, overflow.count);
        overflow.jobs.iter().for_each(|job| api.router.shed(job));
        yield_now().await;
    }
}

async fn serve_in_turn(api: &Arc<Api>, job: Job) {
    let pool = &api.cluster.env.memory.pool;
    let bytes = job.size() as u64;
    let needed = bytes * MEMORY_PER_BYTE;
    let _memory = api
        .large_requests
        .reserve(pool, &job.account, bytes, needed)
        .await;
    serve(api, job).await;
}

/// Handles the requests of one lane, and ends when the lane is idle.
async fn work(api: Arc<Api>, lane: Lane) {
    let mut begun = FuturesUnordered::new();
    let mut turns = Turns::new(TURN_REQUESTS, SLOW_TURN_REQUESTS, TURN_TIME);
    loop {
        let (mut has_more, now) = (false, Instant::now());
        let next_turn = match api.cluster.env.contention.affects(lane.account(), now) {
            true => turns.allowance(now, begun.is_empty()).err(),
            false => None,
        };
        if begun.len() < BEGUN_MAX
            && next_turn.is_none()
            && let Some((job, more_wait)) = lane.pop()
        {
            turns.spend(1);
            begun.push(serve_in_turn(&api, job));
            has_more = more_wait && begun.len() < BEGUN_MAX;
        }
        if begun.is_empty() && lane.try_close() {
            return;
        }
        tokio::select! {
            // A random choice of branch would make the simulation non-deterministic.
            biased;
            _ = begun.next() => {}
            () = std::future::ready(()), if has_more => {}
            () = lane.arrived.notified() => {}
            () = async { sleep_until(next_turn.unwrap_or(now)).await }, if next_turn.is_some() => {}
        }
        if next_turn.is_some() && lane.has_requests() {
            let share = api.cluster.env.memory.pool.share(lane.account());
            share.add_paused(now.elapsed());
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
