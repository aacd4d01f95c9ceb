//! Transfers a stream's leadership without disturbing its clients.
//!
//! The leader suspends its deliveries, commits their progress and reports the waiting pulls and the token buckets to its
//! successor. Publishes continue meanwhile, but publishers that meet a backlog are paused until the successor serves:
//! an object upload fails if one of its chunks is lost or overtaken.

use std::time::Duration;

use consensus::{ChangeError, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::inbox::Inbox;
use super::{Consumers, Leadership, LocalStream};
use crate::peer::{WaitingPulls, rpc};

const RPC_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for the successor to accept publishes.
const SUCCESSOR_WAIT_MAX: Duration = Duration::from_secs(3);
/// Longest wait for the backlog of publishes to be stored. The rest is forwarded to the successor.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(3);
/// After this time without a backlog, the bulk publishers on other servers are assumed to have paused.
const QUIET: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum number of pull requests and tenants in one RPC to another server, unless they are of one consumer.
const REQUEST_ENTRIES_MAX: usize = 10_000;

impl LocalStream {
    /// Transfers the leadership, and logs the reason. `consumer` is the one whose step-down was requested, if any.
    pub async fn transfer_leader(
        &self,
        to: NodeId,
        consumer: Option<&str>,
        reason: &str,
    ) -> Result<NodeId, ChangeError> {
        let replica = &self.replica;
        let group = replica.group().ok_or(ChangeError::NoTarget)?;
        let (account, stream) = replica.key();
        tracing::info!(account, stream, ?reason, "handing over stream leadership");
        let carries_pulls = to != replica.env.node();
        let Some(leadership) = self.leadership().filter(|_| carries_pulls) else {
            self.commit_progress().await;
            return group.transfer_leader(Some(to)).await;
        };
        let _only_transfer = leadership.transfer.lock().await;
        let (inbox, begun) = (&leadership.inbox, Instant::now());
        inbox.hold_publishers(true);
        let _hold = PublisherHold(inbox);
        while replica.is_leader() && inbox.had_backlog(QUIET) && begun.elapsed() < DRAIN_WAIT_MAX {
            sleep(POLL_INTERVAL).await;
        }
        if !replica.is_leader() {
            // A concurrent transfer came first. Suspending again would end the pulls that it handed over.
            return group.transfer_leader(Some(to)).await;
        }
        let suspension = Suspension::begin(self, &leadership);
        self.commit_progress().await;
        suspension.report(to, consumer).await;
        let leader = group.transfer_leader(Some(to)).await?;
        leadership.over().await;
        drop(suspension);
        if inbox.had_backlog(begun.elapsed() + QUIET) {
            let handed_over = async {
                self.until_successor_serves().await;
                while !replica.log.unproposed.is_empty() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            timeout(SUCCESSOR_WAIT_MAX, handed_over).await.ok();
        }
        Ok(leader)
    }

    /// Waits until this replica's successor accepts publishes, or until the wait times out.
    pub async fn until_successor_serves(&self) {
        let (env, deadline) = (&self.replica.env, Instant::now() + SUCCESSOR_WAIT_MAX);
        // Only a leader that serves accepts a batch, even an empty one.
        let probe = rpc::ForwardPublishes {
            group: self.replica.id(),
            batch: None,
            messages: Vec::new(),
        };
        while !self.replica.has_ended() {
            let serves = match self.replica.group().and_then(|group| group.leader()) {
                Some(node) if node == env.node() => self.leadership().is_some(),
                Some(node) => rpc::call(&*env.peers, node, &probe, RPC_TIMEOUT).await == Some(true),
                None => false,
            };
            if serves || Instant::now() >= deadline {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The other servers with a replica of the stream.
    pub fn other_replicas(&self) -> Vec<NodeId> {
        let here = self.replica.env.node();
        let assignment = self.replica.assignment();
        assignment.holders().filter(|node| *node != here).collect()
    }
}

/// Keeps the publishers of a backlog paused until it is dropped.
struct PublisherHold<'a>(&'a Inbox);

impl Drop for PublisherHold<'_> {
    fn drop(&mut self) {
        self.0.hold_publishers(false);
    }
}

/// Suspends deliveries. They resume if this is dropped while the replica still leads.
struct Suspension<'a> {
    local: &'a LocalStream,
    leadership: &'a Leadership,
    role_count: u64,
}

impl<'a> Suspension<'a> {
    fn begin(local: &'a LocalStream, leadership: &'a Leadership) -> Self {
        let role_count = local.replica.role_count();
        leadership.with_settled_consumers(&local.replica, Consumers::suspend);
        Suspension {
            local,
            leadership,
            role_count,
        }
    }

    fn with_consumers<T>(&self, work: impl FnOnce(&mut Consumers) -> T) -> T {
        self.leadership.with_consumers(&self.local.replica, work)
    }

    fn still_leads(&self) -> bool {
        self.local.replica.is_leader() && self.local.replica.role_count() == self.role_count
    }

    /// Sends the final reports. Any replica may win the election, but only the successor is waited for.
    async fn report(&self, successor: NodeId, consumer: Option<&str>) {
        let (local, env) = (self.local, &self.local.replica.env);
        let mut statuses = Vec::new();
        let reports = self.with_consumers(|it| it.final_reports(local, consumer, &mut statuses));
        env.bus.publish(&local.replica.account(), &statuses);
        for request in report_requests(reports) {
            let send = |node| rpc::call(&*env.peers, node, &request, RPC_TIMEOUT);
            for node in local.other_replicas() {
                if node != successor {
                    tokio::spawn(send(node));
                }
            }
            if send(successor).await.is_none() {
                return;
            }
            for waiting in request.told {
                local.remote_pulls.note(env.node(), waiting);
            }
        }
        if self.still_leads() {
            self.with_consumers(Consumers::set_handed_over);
        }
    }
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        if self.still_leads() {
            self.local.remote_pulls.clear(self.local.replica.env.node());
            crate::blocking::lock(&self.leadership.consumers).cancel_suspension();
            self.leadership.inbox.wake.notify_one();
        }
    }
}

/// Divides reports into requests of a bounded size.
pub fn report_requests(reports: Vec<WaitingPulls>) -> Vec<rpc::ReportPulls> {
    let (mut requests, mut count) = (Vec::<rpc::ReportPulls>::new(), 0);
    for waiting in reports {
        count += waiting.entry_count();
        match requests.last_mut() {
            Some(last) if count <= REQUEST_ENTRIES_MAX => last.told.push(waiting),
            _ => {
                count = waiting.entry_count();
                requests.push(rpc::ReportPulls {
                    told: vec![waiting],
                });
            }
        }
    }
    requests
}
