//! Direct gets, which every replica answers outside the leader's task.
//!
//! A get that needs no waiting is answered on the task that read it. Any other joins its connection's [`lane`], where it
//! waits for the read [`barrier`], the disk and its [`Receiver`].

mod answer;
mod barrier;
mod lane;
mod turnstile;

use std::sync::{Arc, OnceLock, Weak};

use answer::Answer;
use bytes::Bytes;
use consensus::NodeId;
use jetstream::consumer::status;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::LocalStream;
use super::receiver::Receiver;
use crate::bus::{Handler, Incoming, Outgoing};
use crate::memory::readers::Line;
use crate::replica::Replica;

/// Replaces `$JS.API.` in a get that a follower forwards to the leader.
pub const TO_LEADER: &str = "$JS.LEADER.";

/// The maximum number of one stream's gets that wait for the disk at the same time.
const COLD_GETS_MAX: usize = 64;
/// The maximum number of one stream's gets that continue outside their lane, because they are long or wait for their
/// receiver.
const LONG_GETS_MAX: usize = 4096;

const UNAVAILABLE: &str = "503 No Leader";

/// The direct gets that are under way at one replica.
pub struct Gets {
    lanes: lane::Lanes,
    barrier: barrier::Barrier,
    turnstile: turnstile::Turnstile,
    cold: Semaphore,
    long: Arc<Semaphore>,
    /// The account's line, from the first large reply on.
    line: OnceLock<Arc<Line>>,
}

impl Gets {
    pub(super) fn new(replica: &Replica) -> Gets {
        Gets {
            lanes: lane::Lanes::new(replica.memory_share()),
            barrier: barrier::Barrier::default(),
            turnstile: turnstile::Turnstile::default(),
            cold: Semaphore::new(COLD_GETS_MAX),
            long: Arc::new(Semaphore::new(LONG_GETS_MAX)),
            line: OnceLock::new(),
        }
    }

    pub fn waiting(&self) -> usize {
        self.lanes.waiting()
    }

    /// Lets a get continue on a task of its own for as long as it holds the result, unless too many do.
    pub fn try_detach(&self) -> Option<OwnedSemaphorePermit> {
        self.long.clone().try_acquire_owned().ok()
    }
}

impl LocalStream {
    /// Paces the replies to one get.
    pub fn receiver(&self, reply: &[u8]) -> Receiver {
        let replica = &self.replica;
        let find = || (replica.env.memory.readers).of(replica.memory_share().account());
        Receiver::new(replica, self.gets.line.get_or_init(find), reply)
    }
}

/// Handles `DIRECT.GET.<stream>[.<subject>]`, whatever the replica's role.
pub struct GetHandler(Weak<LocalStream>);

impl GetHandler {
    pub fn new(local: &Arc<LocalStream>) -> Arc<GetHandler> {
        Arc::new(GetHandler(Arc::downgrade(local)))
    }
}

impl Handler for GetHandler {
    fn deliver(&self, message: &Incoming<'_>) {
        let (Some(local), Some(reply)) = (self.0.upgrade(), message.reply) else {
            return;
        };
        let leadership = local.leadership();
        let unsettled = leadership.as_ref().and_then(|it| it.inbox.unsettled());
        let may_answer = unsettled.is_none() && !local.gets.lanes.is_open(message.connection);
        if may_answer && answer_at_once(&local, leadership.is_some(), message) {
            return;
        }
        if let Err(reason) = lane::enqueue(&local, message, unsettled) {
            local.replica.memory_share().refuse(reason, 1);
            let refusal = refusal(reply, "429 Too Many Requests");
            local.replica.env.bus.publish(message.account, &[refusal]);
        }
    }

    fn backpressure(&self) -> Option<budget::Ticket> {
        self.0.upgrade()?.gets.lanes.backpressure()
    }
}

/// Answers a get, unless that needs a wait or much work.
fn answer_at_once(local: &LocalStream, is_leader: bool, message: &Incoming<'_>) -> bool {
    let turnstile = &local.gets.turnstile;
    if !barrier::is_open(local, is_leader) || turnstile.is_needed() {
        return false;
    }
    Answer::parse(message).is_ok_and(|mut answer| {
        answer.read_single(&local.replica) && {
            turnstile.note_reply(answer.size());
            answer.try_send(local)
        }
    })
}

/// Sends a get to the leader. False if that is unreachable, or the get was forwarded before.
fn forward(replica: &Replica, message: &Incoming<'_>) -> bool {
    let call = message.subject.strip_prefix(b"$JS.API.");
    let (Some(call), Some(_)) = (call, remote_leader(replica)) else {
        return false;
    };
    let subject = [TO_LEADER.as_bytes(), call].concat();
    let forwarded = Outgoing {
        reply: message.reply.map(Bytes::copy_from_slice),
        headers: Bytes::copy_from_slice(message.headers),
        ..Outgoing::new(subject, Bytes::copy_from_slice(message.payload))
    };
    let missed = replica.env.bus.deliver(message.account, &[forwarded]);
    missed.is_empty()
}

fn remote_leader(replica: &Replica) -> Option<NodeId> {
    let leader = replica.group()?.leader()?;
    (leader != replica.env.node() && replica.env.peers.is_online(leader)).then_some(leader)
}

fn refusal(reply: &[u8], status: &str) -> Outgoing {
    Outgoing::status(Bytes::copy_from_slice(reply), status::line(status))
}
