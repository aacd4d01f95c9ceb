//! Reports the pulls that a failed route carried, so that their readers do not wait for a server that is gone.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use routing::link::{Link, pulls::Interrupted};
use tokio::time::{Instant, sleep};

const RETRY: Duration = Duration::from_millis(100);
/// How long a pull waits for a replica of its stream.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// The limit on pulls that wait for a replica. Beyond it, the oldest are dropped.
const WAITING_MAX: usize = 10_000;

/// For a route that has closed, or whose server has become unresponsive.
pub(super) fn report(link: Arc<Link>) {
    task_cpu::spawn("route", run(link));
}

async fn run(link: Arc<Link>) {
    let mut waiting: VecDeque<(Instant, Interrupted)> = VecDeque::new();
    // Keep collecting pulls while the route is open but unresponsive, because they are still sent on it until another
    // server takes over.
    let mut takes_pulls = true;
    while takes_pulls || !waiting.is_empty() {
        let now = Instant::now();
        if takes_pulls {
            let connection = &link.connection;
            takes_pulls =
                !connection.is_closed() && connection.is_unresponsive.load(Ordering::Relaxed);
            waiting.extend(link.take_pulls().into_iter().map(|pull| (now, pull)));
        }
        waiting.retain(|(since, pull)| !pull.try_report() && now - *since < WAIT_MAX);
        waiting.drain(..waiting.len().saturating_sub(WAITING_MAX));
        sleep(RETRY).await;
    }
}
