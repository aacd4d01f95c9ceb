//! Handles API requests during a leader change.
//!
//! Every server receives every request, and only the leader responds. While there is no leader, each server parks the
//! request. During a transfer, a request may reach the next leader too early and the former leader too late, so the
//! former leader forwards it. A leader executes only the first copy that it gets. A new leader first asks the other
//! replicas whether the request was already executed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use jetstream::ApiError;
use jetstream::api::{self, ApiRequest};
use replicas::bus::Outgoing;
use replicas::peer::{ForwardedRequest, rpc};
use tokio::time::Instant;

use super::lookup::{
    answering, has_just_led, is_for_stream, is_read, may_wait, recent_predecessors, stream_of,
    taken,
};
use super::parking::Permit;
use super::{Job, Router, offer, reply, retry};

/// How long a request waits for a leader. This is a little less than the clients' timeout, so that nothing is executed
/// after the client has given up.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// No failover is quicker than this.
const FAILOVER_MIN: Duration = Duration::from_millis(50);

/// What to do with a request that is not parked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Serve,
    /// Another copy of the request was served.
    Duplicate,
    /// An unreachable former leader may have executed the request.
    InDoubt,
    /// This server led until a moment ago. If it cannot respond, it forwards the request to the next leader.
    Late,
    /// The request timed out waiting for a leader. If this server cannot respond, no other will.
    Overdue,
}

impl Router {
    /// Parks a request that cannot be handled yet, to be queued again later. Returns the request if it can be handled now.
    pub(crate) fn park(self: &Arc<Self>, mut job: Job) -> Option<Job> {
        let (cluster, request) = (&self.cluster, ApiRequest::parse(&job.subject)?);
        if !may_wait(request.verb) || !cluster.env.is_clustered() {
            return Some(job);
        }
        if job.routing.waits_until.is_none() {
            if !job.routing.is_repeat_known || is_read(request.verb) {
                job.routing.is_repeat = self.cluster.env.executions.hear(job.id());
            }
            job.routing.is_delayed = job.routing.arrived.elapsed() >= FAILOVER_MIN;
        }
        if cluster.member.is_unavailable() || !answering(cluster, &job.account, &request).is_empty()
        {
            return Some(job);
        }
        let deadline = job.deadline(WAIT_MAX);
        let Some(permit) = self.reserve(&job).filter(|_| Instant::now() < deadline) else {
            // If there is no space to wait, the request is overdue at once.
            job.routing.waits_until = Some(deadline.min(Instant::now()));
            return Some(job);
        };
        let router = self.clone();
        cluster.tasks.spawn(async move {
            router.await_leader(job, deadline).await;
            drop(permit);
        });
        None
    }

    fn reserve(&self, job: &Job) -> Option<Permit> {
        let stream = stream_of(&self.cluster.meta, job)?;
        let permit = self.parking.reserve(stream, job.size());
        if permit.is_none() {
            let share = self.cluster.env.memory.pool.share(&job.account);
            share.refuse(budget::Reason::RequestQueue, 1);
        }
        permit
    }

    /// The servers that may respond after a pause; none if the deadline comes first.
    async fn next_leaders(&self, job: &Job, deadline: Instant) -> Vec<NodeId> {
        while let Some(request) = ApiRequest::parse(&job.subject)
            && retry(deadline).await
        {
            let leaders = answering(&self.cluster, &job.account, &request);
            if !leaders.is_empty() {
                return leaders;
            }
        }
        Vec::new()
    }

    async fn await_leader(self: &Arc<Self>, job: Job, deadline: Instant) {
        let Some(request) = ApiRequest::parse(&job.subject) else {
            return;
        };
        let cluster = &self.cluster;
        // A server that has just started may be the only one that got the request, because its clients' messages do not
        // reach the others yet.
        let is_starting = !cluster.member.is_ready() && job.connection != 0;
        let has_led = has_just_led(cluster, &job.account, &request);
        let taken_before = taken(cluster, &job.account, &request);
        let connected_before = cluster.servers.connected();
        let leaders = self.next_leaders(&job, deadline).await;
        let (here, is_read) = (cluster.env.node(), is_read(request.verb));
        if has_led && !leaders.is_empty() && !leaders.contains(&here) {
            return self.forward(job);
        }
        // Repeating a change might undo a later one. So it is forwarded only to a server that cannot have received it, and
        // executed here only if no other leader can have executed it.
        let has_missed =
            |node: &NodeId| *node != here && (is_read || !connected_before.contains(node));
        if is_starting && !leaders.is_empty() && leaders.iter().all(has_missed) {
            let request = Outgoing {
                reply: Some(Bytes::from(job.reply)),
                headers: job.headers,
                ..Outgoing::new(job.subject, job.payload)
            };
            cluster.env.bus.publish(&job.account, &[request]);
        } else if is_read || taken(cluster, &job.account, &request) == taken_before {
            self.queue.add(job);
        }
    }

    /// Forwards a request to the next leader. The other servers ignored it when it arrived, because this server was the
    /// leader.
    pub(crate) fn forward(self: &Arc<Self>, mut job: Job) {
        if std::mem::take(&mut job.routing.is_claimed) {
            self.cluster.env.executions.replace(job.id(), false);
        } else if !job.routing.is_repeat && self.cluster.env.executions.contains(job.id()) {
            return;
        }
        let deadline = job.deadline(WAIT_MAX);
        let Some(permit) = self.reserve(&job) else {
            return self.refuse(&job);
        };
        let router = self.clone();
        self.cluster.tasks.spawn(async move {
            router.hand_over(job, deadline).await;
            drop(permit);
        });
    }

    async fn hand_over(&self, job: Job, deadline: Instant) {
        let env = &self.cluster.env;
        loop {
            let leaders = self.next_leaders(&job, deadline).await;
            if leaders.is_empty() {
                return self.refuse(&job);
            }
            if leaders.contains(&env.node()) {
                return self.queue.add(job);
            }
            for leader in leaders {
                let request = job.to_forwarded(deadline.saturating_duration_since(Instant::now()));
                if offer(env, leader, rpc::ForwardRequest { request }).await == Some(true) {
                    return;
                }
            }
        }
    }

    /// Takes a request that another server forwards; false unless this one can answer it now.
    pub(crate) fn accept(self: &Arc<Self>, request: &ForwardedRequest) -> bool {
        let Some(job) = Job::from_forwarded(request).filter(|job| self.answers(job)) else {
            return false;
        };
        let router = self.clone();
        self.cluster.tasks.spawn(async move {
            reply::until_awaited(&*router.cluster.env.bus, &job.account, &job.reply).await;
            router.queue.add(job);
        });
        true
    }

    /// Queues a request that another cluster has relayed. It may arrive before its client's subscription to the reply
    /// subject.
    pub(crate) fn take_relayed(self: &Arc<Self>, job: Job) {
        let is_move =
            || ApiRequest::parse(&job.subject).is_some_and(|it| it.verb.is_account_move());
        if job.account == self.cluster.env.system_account() && !is_move() {
            return;
        }
        let is_awaited = self.cluster.env.bus.has_interest(&job.account, &job.reply);
        let permit = self.awaiting_interest.clone().try_acquire_owned().ok();
        let Some(permit) = permit.filter(|_| !is_awaited) else {
            return self.queue.add(job);
        };
        let router = self.clone();
        self.cluster.tasks.spawn(async move {
            reply::until_awaited(&*router.cluster.env.bus, &job.account, &job.reply).await;
            router.queue.add(job);
            drop(permit);
        });
    }

    /// Whether this server knows that a request was executed. A new leader asks this before it executes the request.
    pub(crate) fn has_executed(&self, request: &ForwardedRequest) -> bool {
        Job::from_forwarded(request)
            .is_some_and(|job| self.cluster.env.executions.contains(job.id()))
    }

    /// Why a new leader must not execute a request, if an earlier one did or may have.
    async fn query_predecessors(&self, job: &Job, request: &ApiRequest<'_>) -> Option<Admission> {
        let cluster = &self.cluster;
        if is_read(request.verb) || job.routing.is_repeat {
            return None;
        }
        let (elected, others) =
            recent_predecessors(cluster, &job.account, request, job.routing.arrived)?;
        let ask = |node| {
            let query = rpc::WasExecuted {
                request: job.to_forwarded(Duration::ZERO),
            };
            async move {
                match cluster.servers.is_leader_reachable(node) {
                    true => offer(&cluster.env, node, query).await,
                    false => None,
                }
            }
        };
        let answers = futures::future::join_all(others.into_iter().map(ask)).await;
        if answers.contains(&Some(true)) {
            return Some(Admission::Duplicate);
        }
        (answers.contains(&None) && job.routing.is_delayed && job.routing.arrived < elected)
            .then_some(Admission::InDoubt)
    }

    /// Decides what becomes of a request, and claims it if it is executed here.
    pub(crate) async fn admit(&self, job: &mut Job, request: &ApiRequest<'_>) -> Admission {
        let cluster = &self.cluster;
        if !cluster.env.is_clustered()
            || !may_wait(request.verb)
            || job.account == cluster.env.system_account()
        {
            return Admission::Serve;
        }
        if let Some(admission) = self.query_predecessors(job, request).await {
            return admission;
        }
        let leaders = answering(cluster, &job.account, request);
        let deadline = job.routing.waits_until;
        if leaders.is_empty() && deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Admission::Overdue;
        }
        if !leaders.contains(&cluster.env.node()) {
            return match has_just_led(cluster, &job.account, request) {
                true => Admission::Late,
                false => Admission::Serve,
            };
        }
        if self.cluster.env.executions.replace(job.id(), true) && !job.routing.is_repeat {
            return Admission::Duplicate;
        }
        job.routing.is_claimed = true;
        if !is_for_stream(request.verb) && !is_read(request.verb) {
            self.proposed.add(job);
        }
        Admission::Serve
    }

    /// Refuses a request for which no queue has space, unless another server answers it.
    pub(crate) fn shed(&self, job: &Job) {
        if self.answers(job) {
            self.refuse(job);
        }
    }

    fn answers(&self, job: &Job) -> bool {
        ApiRequest::parse(&job.subject).is_some_and(|request| {
            answering(&self.cluster, &job.account, &request).contains(&self.cluster.env.node())
        })
    }

    fn refuse(&self, job: &Job) {
        if let Some(request) = ApiRequest::parse(&job.subject) {
            let refusal = api::refuse(request.verb.response_name(), &ApiError::CLUSTER_NOT_AVAIL);
            let message = Outgoing::new(job.reply.clone(), refusal);
            self.cluster.env.bus.publish(&job.account, &[message]);
        }
    }
}
