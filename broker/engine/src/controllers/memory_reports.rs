//! Tells the peers which accounts are short of memory here, so that each leader can apply the highest memory pressure
//! among its replicas.
//!
//! Nothing is sent while memory is plentiful. A server of an earlier release gets no report, and considers only its
//! own memory.

use std::sync::Arc;
use std::time::Duration;

use replicas::env::Env;
use replicas::memory::REPORT_LIFETIME;
use replicas::peer::{PressureReport, rpc};
use tokio::time::{Instant, sleep};

/// Short, so that a follower's report arrives before it has applied much more.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
const REPEAT_INTERVAL: Duration = REPORT_LIFETIME.checked_div(5).unwrap();

pub(crate) async fn run(env: Arc<Env>) {
    let (mut sent, mut sent_at) = (PressureReport::new(), Instant::now());
    loop {
        let accounts = env.memory.own_report();
        if accounts != sent || !accounts.is_empty() && sent_at.elapsed() >= REPEAT_INTERVAL {
            let request = rpc::ReportPressure { accounts };
            for peer in env.peers.online() {
                tokio::spawn(rpc::call(&*env.peers, peer, &request, REPEAT_INTERVAL));
            }
            (sent, sent_at) = (request.accounts, Instant::now());
        }
        match sent.is_empty() {
            true => env.memory.has_watched.notified().await,
            false => sleep(CHECK_INTERVAL).await,
        }
    }
}
