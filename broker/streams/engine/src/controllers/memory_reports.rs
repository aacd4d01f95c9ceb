//! Tells the peers which accounts are short of memory here, so that each leader can apply the highest memory pressure
//! among its replicas.
//!
//! Nothing is sent while memory is plentiful.

use std::sync::Arc;
use std::time::Duration;

use replicas::env::Env;
use replicas::memory::{REPORT_LIFETIME, Shortages};
use replicas::peer::rpc;
use tokio::time::{Instant, sleep};

/// Short, so that a follower's report arrives before it has applied much more.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
const REPEAT_INTERVAL: Duration = REPORT_LIFETIME.checked_div(5).unwrap();

pub(crate) async fn run(env: Arc<Env>) {
    let (mut sent, mut sent_at) = (Shortages::default(), Instant::now());
    loop {
        let report = env.memory.own_report();
        if is_due(&report, &sent, sent_at.elapsed()) {
            let request = rpc::ReportPressure {
                accounts: report.state.clone(),
                consumers: report.consumers.clone(),
            };
            for peer in env.peers.online() {
                tokio::spawn(rpc::call(&*env.peers, peer, &request, REPEAT_INTERVAL));
            }
            (sent, sent_at) = (report, Instant::now());
        }
        match sent.is_empty() {
            true => env.memory.has_watched.notified().await,
            false => sleep(CHECK_INTERVAL).await,
        }
    }
}

fn is_due(report: &Shortages, sent: &Shortages, age: Duration) -> bool {
    report != sent || !report.is_empty() && age >= REPEAT_INTERVAL
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_sent_at_once_and_only_pressure_is_repeated() {
        let none = Shortages::default();
        let some = Shortages {
            consumers: [("A".into(), budget::Pressure::Exhausted)].into(),
            ..Shortages::default()
        };
        assert!(is_due(&some, &none, Duration::ZERO) && is_due(&none, &some, Duration::ZERO));
        assert!(!is_due(&some, &some, Duration::ZERO) && is_due(&some, &some, REPORT_LIFETIME / 2));
        assert!(!is_due(&none, &none, Duration::MAX));
    }
}
