//! Gets that have to wait. Those of one connection share a task, wait concurrently, and are answered in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use budget::{Queue, Reason, Share, Ticket as QueueTicket};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::Instant;

use super::answer::{Answer, Rest};
use super::barrier::{self, Ticket, Verdict};
use super::{forward, refusal};
use crate::bus::{Incoming, Outgoing};
use crate::leader::LocalStream;
use crate::leader::inbox::Settlement;
use crate::peer::Forwarded;
use crate::replica::archive::ArchivedGet;

/// Limits of a stream's waiting gets.
const WAITING_MAX: usize = 200_000;
const WAITING_BYTES_MAX: u64 = 64 << 20;
/// A reply above `SMALL_REPLY_BYTES` is buffered behind earlier gets only if the memory budget allows it and the
/// stream's gets hold less than `HELD_BYTES_MAX`. Otherwise it is read again when its turn comes. Above
/// `HELD_BYTES_MAX`, the senders of gets must wait.
const SMALL_REPLY_BYTES: u64 = 4 << 10;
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

const UNAVAILABLE: &str = "503 No Leader";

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
    /// Charges these replies to the memory budget. Returns false if they do not fit.
    fn add(&mut self, replies: &[Outgoing], is_first: bool) -> bool {
        let bytes = replies.iter().map(Outgoing::size).sum::<usize>() as u64;
        let queue = &self.usage.queue;
        let is_full = || queue.bytes() + bytes > HELD_BYTES_MAX || queue.share().is_congested();
        if !is_first && bytes > SMALL_REPLY_BYTES && is_full() {
            return false;
        }
        queue.push(bytes);
        self.bytes += bytes;
        true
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
            && let Some((get, held)) = first.take().or_else(|| running.next().now_or_never()?)
        {
            let Some(held) = held else {
                running.push_front(serve(&local, &account, get, true));
                continue;
            };
            replies.extend(held);
            bytes += get.charge.bytes;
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
) -> (Get, Option<Vec<Outgoing>>) {
    let message = Incoming::from_forwarded(&get.request, account);
    let replies = replies(local, &get, &message).await;
    let replies =
        replies.unwrap_or_else(|status| vec![refusal(message.reply.unwrap_or_default(), status)]);
    let held = get.charge.add(&replies, is_first).then_some(replies);
    (get, held)
}

/// The replies to a get; empty if the leader or another task sends them. The error is the status for the client.
async fn replies(
    local: &Arc<LocalStream>,
    get: &Get,
    message: &Incoming<'_>,
) -> Result<Vec<Outgoing>, &'static str> {
    let (replica, mut answer, mut ticket) = (&local.replica, Answer::parse(message)?, get.ticket);
    if let Some(unsettled) = &get.unsettled {
        unsettled.wait().await;
    }
    loop {
        match barrier::wait(local, ticket).await {
            Verdict::Read => break,
            Verdict::Forward if forward(replica, message) => return Ok(Vec::new()),
            _ if get.arrived.elapsed() >= LEADER_WAIT_MAX || replica.has_ended() => {
                return Err(UNAVAILABLE);
            }
            _ => tokio::time::sleep(RETRY).await,
        }
        ticket = local.gets.barrier.ticket();
    }
    let mut rest = answer.read_piece(local).await;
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
        Rest::Nothing | Rest::Unreadable(_) => return Ok(answer.piece),
        rest @ (Rest::Readable | Rest::Archived(_)) => {
            let archived = (rest != Rest::Readable).then(|| ArchivedGet::new(replica, get.arrived));
            let slot = match archived {
                Some(_) => None,
                None => local.gets.long.clone().try_acquire_owned().ok(),
            };
            if slot.is_some() || archived.as_ref().is_some_and(ArchivedGet::may_detach) {
                let local = local.clone();
                task_cpu::spawn("gets", async move {
                    answer.finish(&local, rest, archived).await;
                    drop(slot);
                });
            } else {
                Box::pin(answer.finish(local, rest, archived)).await;
            }
        }
    }
    Ok(Vec::new())
}
