//! Gets that have to wait. Those of one connection share a task, wait concurrently, and are answered in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use budget::{Queue, Reason, Share, Ticket as QueueTicket};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::Instant;

use super::answer::{Answer, Rest};
use super::barrier::{self, Ticket, Verdict};
use super::{UNAVAILABLE, forward, refusal};
use crate::bus::{Incoming, Outgoing};
use crate::leader::LocalStream;
use crate::leader::inbox::Settlement;
use crate::leader::receiver::SMALL_REPLY_BYTES;
use crate::peer::Forwarded;
use crate::replica::archive::ArchivedGet;

/// Limits of a stream's waiting gets.
const WAITING_MAX: usize = 200_000;
const WAITING_BYTES_MAX: u64 = 64 << 20;
/// A reply above `SMALL_REPLY_BYTES` is buffered behind earlier gets only if the memory budget allows it and the
/// stream's gets hold less than `BUFFERED_BYTES_MAX`. Otherwise it is read again when its turn comes. Above
/// `HELD_BYTES_MAX`, the senders of gets must wait, which the replies to a client that does not read must not cause.
const BUFFERED_BYTES_MAX: u64 = 12 << 20;
const HELD_BYTES_MAX: u64 = 16 << 20;
/// Gets of one lane that are in progress at once.
const CONCURRENT_MAX: usize = 64;
/// Bytes of replies after which a lane sends them and yields.
const SEND_BYTES_MAX: u64 = 256 << 10;
/// How long a get waits for a leader, and the pause between attempts.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(20);
/// Gets from other servers share this connection number.
const REMOTE: u64 = 0;

pub(super) struct Lanes {
    /// The open lanes, by connection. [`Lanes::usage`] bounds the channels.
    open: Mutex<BTreeMap<u64, UnboundedSender<Get>>>,
    usage: Arc<Usage>,
}

struct Usage {
    gets: AtomicUsize,
    queue: Arc<Queue>,
}

/// Counts a get until its reply is sent.
struct Charge {
    usage: Arc<Usage>,
    bytes: u64,
}

impl Charge {
    /// Charges replies to the memory budget. Returns false if they do not fit.
    fn add(&mut self, bytes: u64, is_first: bool) -> bool {
        let queue = &self.usage.queue;
        let is_full = || queue.bytes() + bytes > BUFFERED_BYTES_MAX || queue.share().is_congested();
        if !is_first && bytes > SMALL_REPLY_BYTES as u64 && is_full() {
            return false;
        }
        queue.push(bytes);
        self.bytes += bytes;
        true
    }

    fn release(&mut self, bytes: u64) {
        self.usage.queue.pop(bytes);
        self.bytes -= bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.usage.queue.pop(self.bytes);
        self.usage.gets.fetch_sub(1, Ordering::AcqRel);
    }
}

struct Get {
    request: Forwarded,
    ticket: Ticket,
    unsettled: Option<Settlement>,
    arrived: Instant,
    charge: Charge,
    /// Present if the get is first in its lane and is finished there.
    unfinished: Option<(Box<Answer>, Rest)>,
}

/// The replies to a get that have been read.
enum Replies {
    /// Empty if the leader or another task sends them.
    Small(Vec<Outgoing>),
    /// The first piece of a response that may have to wait for its receiver.
    Large(Box<Answer>, Rest),
}

impl Replies {
    fn size(&self) -> u64 {
        match self {
            Replies::Small(replies) => replies.iter().map(Outgoing::size).sum::<usize>() as u64,
            Replies::Large(answer, _) => answer.size() as u64,
        }
    }
}

impl Lanes {
    pub(super) fn new(share: &Arc<Share>) -> Lanes {
        let (gets, queue) = (AtomicUsize::new(0), Queue::new(share, HELD_BYTES_MAX));
        Lanes {
            open: Mutex::default(),
            usage: Arc::new(Usage { gets, queue }),
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.usage.gets.load(Ordering::Acquire)
    }

    pub(super) fn backpressure(&self) -> Option<QueueTicket> {
        self.usage.queue.ticket()
    }

    /// Whether a client of this server has gets that a new one must not overtake.
    pub(super) fn is_open(&self, connection: u64) -> bool {
        connection != REMOTE && self.waiting() > 0 && self.open.lock().contains_key(&connection)
    }

    fn charge(&self, message: &Incoming<'_>) -> Result<Charge, Reason> {
        let bytes = (size_of::<Get>() + message.size_with_reply()) as u64;
        let queue = &self.usage.queue;
        if self.waiting() >= WAITING_MAX || queue.bytes() + bytes > WAITING_BYTES_MAX {
            return Err(Reason::RequestQueue);
        }
        if !queue.try_push(bytes) {
            return Err(Reason::QueueMemory);
        }
        self.usage.gets.fetch_add(1, Ordering::AcqRel);
        let usage = self.usage.clone();
        Ok(Charge { usage, bytes })
    }
}

pub(super) fn enqueue(
    local: &Arc<LocalStream>,
    message: &Incoming<'_>,
    unsettled: Option<Settlement>,
) -> Result<(), Reason> {
    let get = Get {
        charge: local.gets.lanes.charge(message)?,
        request: message.to_forwarded(),
        ticket: local.gets.barrier.ticket(),
        unsettled,
        arrived: Instant::now(),
        unfinished: None,
    };
    let mut open = local.gets.lanes.open.lock();
    let lane = open.entry(message.connection).or_insert_with(|| {
        let (lane, gets) = mpsc::unbounded_channel();
        task_cpu::spawn("gets", run(local.clone(), message.connection, gets));
        lane
    });
    lane.send(get).map_err(|_| {
        // The lane's task has panicked. The next get starts another.
        open.remove(&message.connection);
        Reason::RequestQueue
    })
}

/// Serves the gets of one connection, and ends when the lane is empty.
async fn run(local: Arc<LocalStream>, connection: u64, mut gets: UnboundedReceiver<Get>) {
    let (account, mut running) = (local.replica.account(), FuturesOrdered::new());
    loop {
        let mut first = tokio::select! {
            biased;
            Some(get) = gets.recv(), if running.len() < CONCURRENT_MAX => {
                running.push_back(serve(&local, &account, get, running.is_empty()));
                continue;
            }
            Some(served) = running.next() => Some(served),
        };
        let (mut replies, mut charges, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < SEND_BYTES_MAX
            && let Some((mut get, held)) = first.take().or_else(|| running.next().now_or_never()?)
        {
            let Some(held) = held else {
                running.push_front(serve(&local, &account, get, true));
                continue;
            };
            bytes += get.charge.bytes;
            let size = held.size();
            match held {
                Replies::Small(small) => replies.extend(small),
                Replies::Large(mut answer, rest) => {
                    local.replica.env.bus.publish(&account, &replies);
                    replies.clear();
                    get.charge.release(size);
                    let is_long = rest == Rest::Readable;
                    if !answer.try_send(&local) || is_long {
                        // Other servers' clients share their lane, and must not wait for each other.
                        let slot =
                            (is_long || connection == REMOTE).then(|| local.gets.try_detach());
                        let Some(slot) = slot.flatten() else {
                            get.unfinished = Some((answer, rest));
                            running.push_front(serve(&local, &account, get, true));
                            continue;
                        };
                        detach(&local, *answer, rest, None, Some(slot));
                    }
                }
            }
            charges.push(get.charge);
        }
        local.replica.env.bus.publish(&account, &replies);
        drop((replies, charges));
        if bytes >= SEND_BYTES_MAX {
            task_cpu::yield_now().await;
        }
        let mut open = local.gets.lanes.open.lock();
        if running.is_empty() && gets.is_empty() {
            open.remove(&connection);
            return;
        }
    }
}

/// Returns the get with its replies. If the replies do not fit in memory and the get is not first in its lane, it
/// returns `None` in their place, and the get is served again later.
async fn serve(
    local: &Arc<LocalStream>,
    account: &str,
    mut get: Get,
    is_first: bool,
) -> (Get, Option<Replies>) {
    if let Some((answer, rest)) = get.unfinished.take() {
        Box::pin(answer.finish(local, rest, None)).await;
        return (get, Some(Replies::Small(Vec::new())));
    }
    let message = Incoming::from_forwarded(&get.request, account);
    let replies = replies(local, &get, &message).await;
    let reply = message.reply.unwrap_or_default();
    let replies = replies.unwrap_or_else(|status| Replies::Small(vec![refusal(reply, status)]));
    let held = get.charge.add(replies.size(), is_first).then_some(replies);
    (get, held)
}

/// The replies to a get. The error is the status for the client.
async fn replies(
    local: &Arc<LocalStream>,
    get: &Get,
    message: &Incoming<'_>,
) -> Result<Replies, &'static str> {
    let parsed = Answer::parse(message);
    if matches!(parsed, Err(Answer::TOO_LARGE)) {
        local.replica.memory_share().refuse(Reason::RequestSize, 1);
    }
    let (replica, mut answer, mut ticket) = (&local.replica, parsed?, get.ticket);
    if let Some(unsettled) = &get.unsettled {
        unsettled.wait().await;
    }
    loop {
        match barrier::wait(local, ticket).await {
            Verdict::Read => break,
            Verdict::Forward if forward(replica, message) => return Ok(Replies::Small(Vec::new())),
            _ if get.arrived.elapsed() >= LEADER_WAIT_MAX || replica.has_ended() => {
                return Err(UNAVAILABLE);
            }
            _ => tokio::time::sleep(RETRY).await,
        }
        ticket = local.gets.barrier.ticket();
    }
    local.gets.turnstile.pass().await;
    let mut rest = answer.read_piece(local).await;
    local.gets.turnstile.note_reply(answer.size());
    // The leader cannot forward the get, so it repairs the corrupt message itself.
    if let Rest::Unreadable(Some(seq)) = rest
        && replica.is_leader()
    {
        Box::pin(crate::replica::repair::repair(replica, seq)).await;
        rest = answer.read_piece(local).await;
    }
    match rest {
        Rest::Unreadable(_) | Rest::Offline if forward(replica, message) => {}
        Rest::Unreadable(_) if answer.piece.is_empty() => return Err(UNAVAILABLE),
        Rest::Offline => return Err(UNAVAILABLE),
        Rest::Nothing | Rest::Unreadable(_) if answer.size() > SMALL_REPLY_BYTES => {
            return Ok(Replies::Large(Box::new(answer), rest));
        }
        Rest::Nothing | Rest::Unreadable(_) => return Ok(Replies::Small(answer.piece)),
        Rest::Readable => return Ok(Replies::Large(Box::new(answer), rest)),
        Rest::Archived(_) => {
            let archived = ArchivedGet::new(replica, get.arrived);
            match archived.may_detach() {
                true => detach(local, answer, rest, Some(archived), None),
                false => Box::pin(answer.finish(local, rest, Some(archived))).await,
            }
        }
    }
    Ok(Replies::Small(Vec::new()))
}

/// Finishes a get outside its lane.
fn detach(
    local: &Arc<LocalStream>,
    answer: Answer,
    rest: Rest,
    archived: Option<ArchivedGet>,
    slot: Option<OwnedSemaphorePermit>,
) {
    let local = local.clone();
    task_cpu::spawn("gets", async move {
        answer.finish(&local, rest, archived).await;
        drop(slot);
    });
}
