//! Reports the pulls that wait at a stream's leader to the other replicas, so that the next leader can continue them.
//!
//! A leader that is killed cannot hand them over, and their clients would wait until they miss its heartbeats. Pulls that are
//! served at once are never reported.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::Registry;
use futures::FutureExt;
use replicas::activity::Duty;
use replicas::leader::handover::report_requests;
use replicas::leader::{Leadership, LocalStream};
use replicas::peer::{Rpc, WaitingPulls, rpc};
use tokio::time::{Instant, sleep, timeout};

use super::{OFFER_TIMEOUT, Router};

/// Time between two rounds of reports while pulls keep changing.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// Rounds that are sent without delay after a quiet period.
const REPORT_BURST: u32 = 32;

/// Stores a leader's reports.
pub(crate) fn note(registry: &Registry, leader: NodeId, reports: Vec<WaitingPulls>) {
    for waiting in reports {
        if let Some(local) = registry.of_group(waiting.group) {
            local.remote_pulls.note(leader, waiting);
        }
    }
}

/// Sends the reports of the streams that this server leads. Never ends.
pub(crate) async fn run(router: Arc<Router>) {
    // The time at which the whole burst is available again.
    let mut refilled = Instant::now();
    loop {
        let changed = router.pulls_changed.notified();
        if timeout(REPORT_INTERVAL, changed).await.is_ok() {
            let now = Instant::now();
            refilled = refilled.max(now) + REPORT_INTERVAL;
            if let Some(delay) = (refilled - now).checked_sub(REPORT_INTERVAL * REPORT_BURST) {
                sleep(delay).await;
            }
        }
        for (node, reports) in changes(&router.cluster.registry) {
            for request in report_requests(reports) {
                send(&router, node, request);
            }
        }
    }
}

fn changes(registry: &Registry) -> BTreeMap<NodeId, Vec<WaitingPulls>> {
    let mut changes: BTreeMap<NodeId, Vec<WaitingPulls>> = BTreeMap::new();
    for local in registry.due(Duty::ReportPulls) {
        let others = local.other_replicas();
        let Some(leadership) = local.leadership().filter(|_| !others.is_empty()) else {
            continue;
        };
        for waiting in leadership.waiting_pulls(&local) {
            for node in &others {
                changes.entry(*node).or_default().push(waiting.clone());
            }
        }
    }
    changes
}

fn send(router: &Router, node: NodeId, request: impl Rpc<Reply = ()> + 'static) {
    let call = rpc::call(&*router.cluster.env.peers, node, &request, OFFER_TIMEOUT);
    router.cluster.tasks.spawn(call.map(drop));
}

/// On a former leader that has ended its waiting pull requests: notifies the other replicas, so that the next leader
/// does not continue them.
pub(crate) fn dismissed(router: &Router, local: &LocalStream) {
    local.remote_pulls.clear(router.cluster.env.node());
    let group = local.replica.id();
    for node in local.other_replicas() {
        send(router, node, rpc::PullsDismissed { group });
    }
}

/// On a new leader, before its first round: continues the pulls of the previous one.
pub(crate) fn resume(router: &Router, local: &LocalStream, leadership: &Leadership) {
    let replica = &local.replica;
    let statuses = leadership.with_consumers(replica, |consumers| {
        consumers.resume_pulls(local, router.pulls_changed.clone())
    });
    replica.send(&statuses);
}
