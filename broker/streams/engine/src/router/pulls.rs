//! Pull requests while a stream has no leader.
//!
//! A client that gets "no responders" pulls again only when it has missed heartbeats, half a minute later. So the
//! replicas buffer pull requests until there is a leader, and then forward them. After a leadership transfer, the
//! former leader also buffers and forwards acks.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use jetstream::consumer::AckVerb;
use replicas::bus::{Bus, Handler, Incoming, Outgoing};
use replicas::env::Env;
use replicas::leader::inbox::{Request, RequestKind};
use replicas::leader::{LocalStream, Requests, ack_subjects, nobody_listens};
use replicas::meta::Phase;
use replicas::peer::{Forwarded, rpc};
use replicas::replica::Replica;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Listening, RETRY, Router, offer, reply};

/// The maximum number of requests that wait for a leader. Further ones are dropped, and their clients repeat them.
const WAITING_MAX: usize = 10_000;
/// The part of the buffer that acks may not use.
const RESERVED_FOR_PULLS: usize = 2_000;
/// How long acks may still reach a former leader once its successor serves.
const ACK_LINGER: Duration = Duration::from_millis(100);
/// Requests that are passed on together.
const BATCH: usize = 256;
/// How long a request waits until its client gets "no responders".
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a new leader's subscriptions may take to reach all servers.
const LINGER: Duration = Duration::from_secs(1);

/// The queue group for a stream's pull requests. Its member is the leader, or the other replicas while there is no leader.
pub(super) const PULL_GROUP: &str = "_sys_";

/// The subject of the pull requests for a stream's consumers.
pub(super) fn pull_subject(stream: &str) -> String {
    format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.*")
}

/// Buffers pull requests until the stream has had a leader for a moment.
pub(crate) struct PullBuffer {
    hold: Arc<Hold>,
    task: JoinHandle<()>,
    local: Arc<LocalStream>,
}

struct Parked {
    /// Boxed, because each replica's channel preallocates a block of 32 entries.
    request: Box<Forwarded>,
    since: Instant,
    _buffered: Arc<()>,
}

impl PullBuffer {
    /// Starts buffering, or reuses `former` if it is still active.
    pub(crate) fn start(
        router: &Arc<Router>,
        local: &Arc<LocalStream>,
        former: Option<PullBuffer>,
    ) -> PullBuffer {
        if let Some(former) = former.filter(PullBuffer::works) {
            return former;
        }
        let (waiting, requests) = mpsc::channel(WAITING_MAX);
        let (account, stream) = local.replica.key();
        let hold = Arc::new(Hold {
            waiting,
            buffered: Arc::downgrade(&local.buffered),
        });
        let bus = router.cluster.env.bus.clone();
        let id = bus.subscribe_in_group(&account, &pull_subject(&stream), PULL_GROUP, hold.clone());
        let listening = Listening { bus, ids: vec![id] };
        let task = task_cpu::spawn(
            "follower",
            run(router.clone(), local.clone(), listening, requests),
        );
        PullBuffer {
            hold,
            task,
            local: local.clone(),
        }
    }

    fn works(&self) -> bool {
        !self.hold.waiting.is_closed()
    }

    /// Buffers a request that the local leader did not handle before it stepped down.
    pub(crate) fn hold(&self, request: Request) {
        self.hold.push(request);
    }

    /// Also buffers the stream's acks, until the other servers send them to the next leader.
    pub(crate) fn hold_late_acks(&self, router: &Router) {
        let local = self.local.clone();
        if local.replica.read(|machine| machine.consumers().is_empty()) {
            return;
        }
        let (bus, account) = (router.cluster.env.bus.clone(), local.replica.account());
        let ids = ack_subjects(&local.replica)
            .into_iter()
            .map(|subject| bus.subscribe(&account, &subject, self.hold.clone()))
            .collect();
        let listening = Listening { bus, ids };
        router.cluster.tasks.spawn(async move {
            local.until_successor_serves().await;
            sleep(ACK_LINGER).await;
            drop(listening);
        });
    }
}

impl Drop for PullBuffer {
    fn drop(&mut self) {
        // A task that has stopped buffering is not aborted. It ends by itself once it has forwarded everything.
        if self.works() && !self.local.replica.has_ended() {
            self.task.abort();
        }
    }
}

struct Hold {
    waiting: mpsc::Sender<Parked>,
    buffered: Weak<()>,
}

impl Handler for Hold {
    fn deliver(&self, message: &Incoming<'_>) {
        let kind = kind_of(message.subject);
        // The next leader may also get this ack directly, and `+NXT` and `-NAK` would then take effect twice.
        let is_repeatable = || {
            !matches!(
                AckVerb::parse(message.payload),
                AckVerb::Next(_) | AckVerb::Nak { .. }
            )
        };
        if kind == RequestKind::Pull || is_repeatable() {
            self.push(Request::new(kind, message));
        }
    }
}

impl Hold {
    fn push(&self, request: Request) {
        if request.kind == RequestKind::Pull || self.waiting.capacity() > RESERVED_FOR_PULLS {
            let parked = Parked {
                request: Box::new(request.into_forwarded()),
                since: Instant::now(),
                _buffered: self.buffered.upgrade().unwrap_or_default(),
            };
            self.waiting.try_send(parked).ok();
        }
    }
}

fn kind_of(subject: &[u8]) -> RequestKind {
    match subject.starts_with(wire::reserved::ACK) {
        true => RequestKind::Ack,
        false => RequestKind::Pull,
    }
}

async fn run(
    router: Arc<Router>,
    local: Arc<LocalStream>,
    listening: Listening,
    mut requests: mpsc::Receiver<Parked>,
) {
    let mut roles = local.replica.role_changes();
    let mut end = Instant::now() + LINGER;
    let mut parked = Vec::new();
    loop {
        tokio::select! {
            biased;
            () = local.replica.ended() => break,
            // The sender lives as long as the replica.
            _ = roles.changed() => end = Instant::now() + LINGER,
            _ = requests.recv_many(&mut parked, BATCH) => place(&router, &local, &mut parked).await,
            () = sleep_until(end) => match local.replica.leader() {
                Some(_) if !local.replica.read(|machine| machine.is_frozen()) => break,
                _ => end = Instant::now() + LINGER,
            },
        }
    }
    drop(listening);
    requests.close();
    while requests.recv_many(&mut parked, BATCH).await > 0 {
        place(&router, &local, &mut parked).await;
    }
    send_after(&*router.cluster.env.bus, &local.replica, parked).await;
}

/// Whether the replica has ended because another cluster serves its stream now.
fn has_moved(replica: &Replica) -> bool {
    let assignment = replica.assignment();
    let departure = assignment.departure();
    replica.has_ended() && departure.is_some_and(|departure| departure.phase == Phase::Committed)
}

/// Publishes requests again, for the cluster that the stream has moved to.
async fn send_after(bus: &dyn Bus, replica: &Replica, parked: Vec<Parked>) {
    let account = replica.account();
    let Some(first) = parked.first() else { return };
    reply::until_awaited(
        bus,
        &account,
        &String::from_utf8_lossy(&first.request.subject),
    )
    .await;
    for Parked { request, .. } in parked {
        let again = Outgoing {
            reply: request.reply.clone().map(Bytes::from),
            headers: request.headers.clone().into(),
            ..Outgoing::new(request.subject.clone(), request.payload.clone())
        };
        if !bus.deliver(&account, &[again]).is_empty() {
            bus.publish(&account, refusal(*request).as_slice());
        }
    }
}

/// Passes parked requests to the current leader, and refuses those that have waited too long.
async fn place(router: &Router, local: &LocalStream, parked: &mut Vec<Parked>) {
    while !parked.is_empty() && !has_moved(&local.replica) {
        let requests: Vec<Forwarded> = parked
            .iter()
            .map(|parked| (*parked.request).clone())
            .collect();
        if take(router, local, &requests)
            || pass_on(&router.cluster.env, &local.replica, requests).await
        {
            return parked.clear();
        }
        let is_over =
            |parked: &mut Parked| local.replica.has_ended() || parked.since.elapsed() >= WAIT_MAX;
        let refused = parked.extract_if(.., is_over);
        let refusals = refused.filter_map(|parked| refusal(*parked.request));
        let refusals: Vec<Outgoing> = refusals.collect();
        local.replica.send(&refusals);
        sleep(RETRY).await;
    }
}

fn refusal(request: Forwarded) -> Option<Outgoing> {
    let account = String::new();
    let message = Incoming::from_forwarded(&request, &account);
    let reply = Bytes::copy_from_slice(message.reply?);
    Some(nobody_listens(message.subject, reply))
}

/// Queues requests as if they came from their clients. Returns false unless this replica leads.
pub(crate) fn take(router: &Router, local: &LocalStream, requests: &[Forwarded]) -> bool {
    let Some(leadership) = local.leadership() else {
        return false;
    };
    let account = local.replica.account();
    for request in requests {
        let handler: Arc<dyn Handler> = Requests::new(
            &router.cluster.env.bus,
            &leadership,
            kind_of(&request.subject),
        );
        reply::take(
            router,
            &handler,
            &Incoming::from_forwarded(request, &account),
        );
    }
    true
}

async fn pass_on(env: &Env, replica: &Replica, requests: Vec<Forwarded>) -> bool {
    let leader = replica.remote_leader();
    let Some(leader) = leader else { return false };
    let group = replica.id();
    offer(env, leader, rpc::ForwardPulls { group, requests }).await == Some(true)
}
