//! The queue of client messages that a stream leader's task has not handled yet.
//!
//! Filled on the tasks that read connections, emptied by the stream's own task. Publishes are
//! copied once, into buffers for the whole batch, so that a message costs no allocation. If one buffer holds the batch,
//! it becomes the command.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use budget::{QUEUE_FLOOR_BYTES, Queue, Reason, Share, Ticket};
use bytes::{Bytes, BytesMut};
use jetstream::Publish;
use jetstream::command::{MAX_BATCH_BYTES, MAX_BATCH_MESSAGES, Packed, Packer};
use jetstream::consumer::status;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::bus::{Bus, Follower, Incoming, Outgoing};
use crate::env::Ceilings;
use crate::peer::Forwarded;
use crate::replica::batch::{PublishBatch, Settled, Unsettled};
use crate::replica::traces::{DryRun, Traces};

/// The maximum number of acks and pull requests that are queued for one stream.
const MAX_WAITING_REQUESTS: usize = 200_000;
/// The maximum bytes of queued requests and of dry runs.
const MAX_REQUEST_BYTES: usize = 64 * 1024 * 1024;
/// Backpressure thresholds: senders wait while a stream has more bytes than this of queued requests, or of unapplied
/// publishes. The publish window is enough to keep a slow disk busy; a larger one would only add latency.
const REQUEST_WINDOW_BYTES: u64 = 4 * 1024 * 1024;
const PUBLISH_WINDOW_BYTES: usize = 16 * 1024 * 1024;
/// Memory that a request takes besides its text.
const REQUEST_OVERHEAD_BYTES: usize = 192;
/// Memory that a publish takes besides its text until it is answered: its command, outcome and acknowledgement.
const PUBLISH_OVERHEAD_BYTES: usize = 512;
/// Two publishes of this size are not batched together, because a second command costs less than copying both
/// into one.
const LARGE_PUBLISH_BYTES: usize = 96 * 1024;
/// With fewer publishes and fewer bytes than this, most of a command's cost does not depend on its size.
const SMALL_BATCH_MESSAGES: usize = 32;
const SMALL_BATCH_BYTES: usize = 256 * 1024;
/// Longest time that [`Inbox::settle`] waits.
pub(crate) const SETTLE_MAX: Duration = Duration::from_secs(2);

/// A message to a consumer of the stream: an acknowledgement, a pull request or a flow control reply, distinguished by
/// its subject.
#[derive(Debug, Clone)]
pub struct Request {
    pub kind: RequestKind,
    pub subject: Bytes,
    pub reply: Option<Bytes>,
    pub headers: Bytes,
    pub payload: Bytes,
}

impl Request {
    pub fn into_forwarded(self) -> Forwarded {
        Forwarded {
            subject: self.subject.into(),
            reply: self.reply.map(Vec::from),
            headers: self.headers.into(),
            payload: self.payload.into(),
        }
    }

    pub fn new(kind: RequestKind, message: &Incoming<'_>) -> Self {
        Request {
            kind,
            subject: Bytes::copy_from_slice(message.subject),
            reply: message.reply.map(Bytes::copy_from_slice),
            headers: match message.headers {
                b"" => Bytes::new(),
                headers => Bytes::copy_from_slice(headers),
            },
            payload: match message.payload {
                b"+ACK" => Bytes::from_static(b"+ACK"),
                payload => Bytes::copy_from_slice(payload),
            },
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    Ack,
    Pull,
    FlowControl,
    /// The headers of a publish that exceeded the stream's rate limit.
    Throttled,
}

/// Lets a read wait for the earlier publishes without a reply subject. Their publishers get no ack, so they cannot wait
/// for these themselves.
pub struct Settlement {
    settled: Arc<Settled>,
    arrived: u64,
    deadline: Instant,
}

impl Settlement {
    /// Waits until those publishes are stored or lost, but at most until [`SETTLE_MAX`] after the read arrived.
    pub(crate) async fn wait(&self) {
        let settled = async {
            loop {
                let grown = self.settled.grown.notified();
                if self.settled.count.load(Ordering::Acquire) >= self.arrived {
                    return;
                }
                grown.await;
            }
        };
        tokio::time::timeout_at(self.deadline, settled).await.ok();
    }
}

pub struct Inbox {
    /// The maximum number and bytes of messages that wait to be proposed while the stream is stalled.
    max_messages: usize,
    max_bytes: usize,
    queues: Mutex<Queues>,
    /// Wakes the stream's task when something arrives.
    pub wake: Arc<Notify>,
    settled: Arc<Settled>,
    /// Accounts for the memory of queued requests and dry runs.
    requests: Arc<Queue>,
}

#[derive(Default)]
struct Queues {
    full: VecDeque<ClosedBatch>,
    open: OpenBatch,
    publishes: VecDeque<Lengths>,
    bytes: usize,
    traces: Traces,
    requests: Vec<Request>,
    dry_runs: Vec<DryRun>,
    /// The total number of publishes without a reply subject that have arrived.
    unanswered: u64,
    /// When the last batch arrived that was part of a backlog.
    last_backlog: Option<Instant>,
    /// The connection of the last publish, and whether the publish before it came from another one.
    last_connection: u64,
    has_changed_connection: bool,
}

struct Lengths {
    /// Of the subject, reply subject, headers and payload together.
    total: usize,
    reply: Option<usize>,
}

/// The batch that takes the next publish.
#[derive(Default)]
struct OpenBatch {
    messages: Packer,
    /// The reply subjects have their own buffer, because they are not part of the command.
    replies: BytesMut,
    count: usize,
    bytes: usize,
    /// When its first publish arrived.
    arrived: Option<Instant>,
}

struct ClosedBatch {
    messages: Packed,
    replies: Bytes,
    count: usize,
    arrived: Instant,
}

impl OpenBatch {
    fn takes(&self, size: usize) -> bool {
        let limit_bytes = match size < LARGE_PUBLISH_BYTES {
            true => MAX_BATCH_BYTES,
            false => MAX_BATCH_BYTES.min(LARGE_PUBLISH_BYTES + size),
        };
        self.count == 0 || self.count < MAX_BATCH_MESSAGES && self.bytes + size <= limit_bytes
    }

    fn push(&mut self, message: &Incoming<'_>) {
        let reply = message.reply.unwrap_or_default();
        self.messages
            .push(message.subject, message.headers, message.payload);
        self.replies.extend_from_slice(reply);
        self.count += 1;
        self.bytes += message.size_with_reply();
        self.arrived.get_or_insert_with(Instant::now);
    }

    fn close(&mut self) -> ClosedBatch {
        self.bytes = 0;
        ClosedBatch {
            messages: self.messages.finish(),
            replies: std::mem::take(&mut self.replies).freeze(),
            count: std::mem::take(&mut self.count),
            arrived: self.arrived.take().unwrap_or_else(Instant::now),
        }
    }
}

impl ClosedBatch {
    /// Takes its first publishes, which have these lengths.
    fn split_to(&mut self, lengths: &[Lengths]) -> PublishBatch {
        let encoded = self.messages.take_encoded();
        let mut batch = PublishBatch {
            encoded: encoded.filter(|_| lengths.len() == self.count),
            publishes: Vec::with_capacity(lengths.len()),
            replies: Vec::with_capacity(lengths.len()),
            ..PublishBatch::default()
        };
        for (length, message) in lengths.iter().zip(&mut self.messages) {
            let reply = length.reply.map(|reply| self.replies.split_to(reply));
            batch.publishes.push(message);
            batch.replies.push(reply);
        }
        self.count -= lengths.len();
        batch
    }
}

impl Inbox {
    pub(crate) fn new(ceilings: &Ceilings, memory: &Arc<Share>) -> Self {
        let window = PUBLISH_WINDOW_BYTES.min(ceilings.max_buffered_bytes).min(
            ceilings
                .max_buffered_messages
                .saturating_mul(PUBLISH_OVERHEAD_BYTES),
        );
        Inbox {
            requests: Queue::new(memory, REQUEST_WINDOW_BYTES),
            max_messages: ceilings.max_buffered_messages,
            max_bytes: ceilings.max_buffered_bytes,
            queues: Mutex::default(),
            wake: Arc::default(),
            settled: Arc::new(Settled {
                queue: Queue::new(memory, window as u64),
                count: AtomicU64::new(0),
                grown: Notify::new(),
            }),
        }
    }

    /// The backpressure ticket that the sender of the last publish must wait for, if any.
    pub(crate) fn publish_ticket(&self) -> Option<Ticket> {
        self.settled.queue.ticket()
    }

    /// Sets whether publishers that meet a backlog stay paused after it has been stored.
    pub(super) fn hold_publishers(&self, holds: bool) {
        self.settled.queue.hold_senders(holds);
    }

    /// Whether the stream is storing a backlog of publishes, or has received one within this time.
    pub(super) fn had_backlog(&self, within: Duration) -> bool {
        let (queue, last) = (&self.settled.queue, self.queues.lock().last_backlog);
        let is_recent = last.is_some_and(|at| at.elapsed() < within);
        (is_recent || queue.bytes() > QUEUE_FLOOR_BYTES) && !queue.is_stalled()
    }

    /// The backpressure ticket that the sender of the last request must wait for, if any.
    pub(crate) fn request_ticket(&self) -> Option<Ticket> {
        self.requests.ticket()
    }

    /// Queues a publish, even beyond the backpressure window. It fails only if the stream is stalled and its queue is full.
    pub fn publish(&self, message: &Incoming<'_>) -> Result<(), Reason> {
        self.add(message, None)
    }

    /// Queues a traced publish.
    pub fn publish_followed(
        &self,
        message: &Incoming<'_>,
        follower: Arc<dyn Follower>,
    ) -> Result<(), Reason> {
        self.add(message, Some(follower))
    }

    fn add(
        &self,
        message: &Incoming<'_>,
        follower: Option<Arc<dyn Follower>>,
    ) -> Result<(), Reason> {
        let mut queues = self.queues.lock();
        let size = message.size();
        let queue = &self.settled.queue;
        let is_stalled = queue.is_stalled();
        let is_at_limit = queues.publishes.len() >= self.max_messages
            || queues.bytes + size > self.max_bytes && !queues.publishes.is_empty();
        let charge = message.size_with_reply() + PUBLISH_OVERHEAD_BYTES;
        if is_stalled && is_at_limit || !queue.try_push(charge as u64) {
            return Err(match is_stalled {
                true => Reason::StreamStalled,
                false => Reason::QueueMemory,
            });
        }
        let first = queues.publishes.is_empty();
        if let Some(follower) = follower {
            let position = queues.publishes.len();
            queues.traces.add(position, follower);
        }
        let was_holdable = queues.may_hold_batch();
        queues.push(message);
        // The stream's task may be waiting for a small batch to grow.
        let ends_hold = was_holdable && !queues.may_hold_batch();
        drop(queues);
        if first || ends_hold {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Queues a request, or notifies its sender that too many are queued. An ack gets no response, because any response
    /// would confirm it; its message is redelivered.
    pub(crate) fn request_or_refuse(
        &self,
        bus: &dyn Bus,
        kind: RequestKind,
        message: &Incoming<'_>,
    ) {
        let Err(reason) = self.request(kind, message) else {
            return;
        };
        self.requests.share().refuse(reason, 1);
        if kind == RequestKind::Pull
            && let Some(reply) = message.reply
        {
            let refusal = Outgoing::status(reply.to_vec(), status::line("429 Too Many Requests"));
            bus.publish(message.account, &[refusal]);
        }
    }

    pub(crate) fn request(&self, kind: RequestKind, message: &Incoming<'_>) -> Result<(), Reason> {
        let request = Request::new(kind, message);
        let mut queues = self.queues.lock();
        let count = queues.requests.len();
        self.count_request(count, message)?;
        queues.requests.push(request);
        let first = queues.requests.len() == 1;
        drop(queues);
        if first {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Queues a publish that is only traced. It is evaluated once the publishes before it are stored.
    pub(crate) fn start_dry_run(
        &self,
        message: &Incoming<'_>,
        follower: Arc<dyn Follower>,
    ) -> Result<(), Reason> {
        let mut queues = self.queues.lock();
        let count = queues.dry_runs.len();
        self.count_request(count, message)?;
        let after = queues.unanswered;
        queues.dry_runs.push(DryRun {
            message: Publish {
                subject: Bytes::copy_from_slice(message.subject),
                headers: Bytes::copy_from_slice(message.headers),
                payload: Bytes::copy_from_slice(message.payload),
            },
            reply: message.reply.map(Bytes::copy_from_slice),
            follower,
            after,
        });
        drop(queues);
        self.wake.notify_one();
        Ok(())
    }

    /// Takes the publishes that are only traced and can be evaluated now.
    pub(crate) fn take_dry_runs(&self) -> Vec<DryRun> {
        let mut queues = self.queues.lock();
        if queues.dry_runs.is_empty() {
            return Vec::new();
        }
        let settled = self.settled.count.load(Ordering::Acquire);
        let ready = queues.dry_runs.partition_point(|one| one.after <= settled);
        let ready: Vec<DryRun> = queues.dry_runs.drain(..ready).collect();
        self.requests.set(queues.request_bytes());
        ready
    }

    /// Takes the publishes that make one command; empty if none wait.
    pub(crate) fn take_batch(&self) -> PublishBatch {
        self.take_while(|_| true)
    }

    /// Takes publishes until `fits` rejects the size of one.
    pub(crate) fn take_while(&self, mut fits: impl FnMut(usize) -> bool) -> PublishBatch {
        let mut queues = self.queues.lock();
        if queues.publishes.is_empty() {
            return PublishBatch::default();
        }
        let mut closed = queues
            .full
            .pop_front()
            .unwrap_or_else(|| queues.open.close());
        let arrived = closed.arrived;
        let sizes = queues.publishes.range(..closed.count).map(|it| it.total);
        let (count, bytes) = sizes
            .take_while(|size| fits(*size))
            .fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        queues.bytes -= bytes;
        if self.settled.queue.bytes() > QUEUE_FLOOR_BYTES {
            queues.last_backlog = Some(arrived);
        }
        let lengths: Vec<Lengths> = queues.publishes.drain(..count).collect();
        if queues.publishes.is_empty() {
            queues.publishes.shrink_to(MAX_BATCH_MESSAGES);
        }
        let traces = queues.traces.split_to(count);
        let mut batch = if count < closed.count {
            let first = closed.split_to(&lengths);
            queues.full.push_front(closed);
            drop(queues);
            first
        } else {
            drop(queues);
            closed.split_to(&lengths)
        };
        batch.traces = traces;
        let count = batch.replies.iter().filter(|reply| reply.is_none()).count() as u64;
        if !batch.publishes.is_empty() {
            let unsettled = Unsettled {
                arrived,
                count,
                bytes: (bytes + batch.publishes.len() * PUBLISH_OVERHEAD_BYTES) as u64,
                settled: self.settled.clone(),
                wake: self.wake.clone(),
            };
            batch.unanswered._unsettled = Some(Arc::new(unsettled));
        }
        batch
    }

    pub(crate) fn take_requests(&self) -> Vec<Request> {
        let mut queues = self.queues.lock();
        let ready = std::mem::take(&mut queues.requests);
        self.requests.set(queues.request_bytes());
        ready
    }

    /// The earlier publishes that a read arriving now must wait for, if any.
    pub(crate) fn unsettled(&self) -> Option<Settlement> {
        let arrived = self.queues.lock().unanswered;
        (self.settled.count.load(Ordering::Acquire) < arrived).then(|| Settlement {
            settled: self.settled.clone(),
            arrived,
            deadline: Instant::now() + SETTLE_MAX,
        })
    }

    /// Waits for [`Inbox::unsettled`].
    pub async fn settle(&self) {
        if let Some(unsettled) = self.unsettled() {
            unsettled.wait().await;
        }
    }

    /// How many publishes wait, and how many requests.
    pub fn waiting(&self) -> (usize, usize) {
        let queues = self.queues.lock();
        (queues.publishes.len(), queues.requests.len())
    }

    pub fn is_empty(&self) -> bool {
        self.waiting() == (0, 0)
    }

    /// Whether the waiting publishes are so few that more should share their command, and all ask for an ack.
    pub(super) fn may_hold_batch(&self) -> bool {
        self.queues.lock().may_hold_batch()
    }

    /// Whether a batch may be held, and the last two publishes came from different connections.
    pub(super) fn may_hold_batch_among_publishers(&self) -> bool {
        let queues = self.queues.lock();
        queues.has_changed_connection && queues.may_hold_batch()
    }

    /// Charges a request to the queue if it fits beside the `count` requests already queued. The caller holds the lock.
    fn count_request(&self, count: usize, message: &Incoming<'_>) -> Result<(), Reason> {
        let added = REQUEST_OVERHEAD_BYTES + message.size_with_reply();
        let held = self.requests.bytes() as usize;
        if count >= MAX_WAITING_REQUESTS || held + added > MAX_REQUEST_BYTES && held > 0 {
            return Err(Reason::RequestQueue);
        }
        match self.requests.try_push(added as u64) {
            true => Ok(()),
            false => Err(Reason::QueueMemory),
        }
    }
}

impl Drop for Inbox {
    /// Releases the senders of messages that arrived after the leadership had ended.
    fn drop(&mut self) {
        while !self.take_batch().publishes.is_empty() {}
        self.requests.set(0);
    }
}

impl Queues {
    /// The memory of the queued requests and dry runs. It is recomputed after some were taken, when few are left.
    fn request_bytes(&self) -> u64 {
        let requests = self.requests.iter().map(|one| {
            one.subject.len()
                + one.reply.as_ref().map_or(0, Bytes::len)
                + one.headers.len()
                + one.payload.len()
        });
        let dry_runs = self.dry_runs.iter().map(|one| one.message.size());
        let sizes = requests.chain(dry_runs);
        sizes
            .map(|size| (REQUEST_OVERHEAD_BYTES + size) as u64)
            .sum()
    }

    /// A publish without a reply subject is never held. Its publisher cannot wait for it, so a request that follows it,
    /// such as a purge, would overtake it.
    fn may_hold_batch(&self) -> bool {
        (1..SMALL_BATCH_MESSAGES).contains(&self.publishes.len())
            && self.bytes < SMALL_BATCH_BYTES
            && self.publishes.iter().all(|it| it.reply.is_some())
    }

    /// Adds a publish to the open batch, or begins a new batch with it.
    fn push(&mut self, message: &Incoming<'_>) {
        let size = message.size_with_reply();
        if !self.open.takes(size) {
            self.full.push_back(self.open.close());
        }
        self.open.push(message);
        self.publishes.push_back(Lengths {
            total: size,
            reply: message.reply.map(<[u8]>::len),
        });
        self.bytes += size;
        self.unanswered += u64::from(message.reply.is_none());
        self.has_changed_connection = self.last_connection != message.connection;
        self.last_connection = message.connection;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn incoming<'a>(subject: &'a [u8], payload: &'a [u8]) -> Incoming<'a> {
        Incoming {
            account: "A",
            subject,
            reply: Some(b"r"),
            headers: b"",
            payload,
            connection: 0,
            trace: None,
        }
    }

    #[test]
    fn a_batch_wakes_the_leader_when_it_begins_and_when_it_stops_being_small() {
        for (size_bytes, count) in [(1, SMALL_BATCH_MESSAGES), (SMALL_BATCH_BYTES / 4, 4)] {
            let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
            let payload = vec![0; size_bytes];
            for number in 1..=count + 1 {
                inbox.publish(&incoming(b"a", &payload)).unwrap();
                let is_woken = inbox.wake.notified().now_or_never().is_some();
                assert_eq!(is_woken, number == 1 || number == count, "{number}");
                assert_eq!(inbox.may_hold_batch(), number < count, "{number}");
            }
        }
    }

    #[test]
    fn a_publish_without_a_reply_subject_ends_a_hold() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        inbox.publish(&incoming(b"a", b"")).unwrap();
        assert!(inbox.wake.notified().now_or_never().is_some());
        assert!(inbox.may_hold_batch());
        let unanswered = Incoming {
            reply: None,
            ..incoming(b"a", b"")
        };
        inbox.publish(&unanswered).unwrap();
        assert!(inbox.wake.notified().now_or_never().is_some());
        inbox.publish(&incoming(b"a", b"")).unwrap();
        assert!(!inbox.may_hold_batch());
    }

    #[test]
    fn a_batch_keeps_order_and_contents() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        inbox.publish(&incoming(b"a", b"one")).unwrap();
        inbox.publish(&incoming(b"b", b"two")).unwrap();
        let batch = inbox.take_batch();
        let payloads: Vec<_> = batch.publishes.iter().map(|p| &p.payload[..]).collect();
        assert_eq!(payloads, [b"one", b"two"]);
        assert_eq!(batch.publishes[1].subject, "b");
        assert_eq!(batch.replies[1].as_deref(), Some(&b"r"[..]));
        assert!(inbox.take_batch().publishes.is_empty());
    }

    #[test]
    fn only_a_whole_batch_brings_its_encoding() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        let publish_two = || {
            for payload in [b"one", b"two"] {
                inbox.publish(&incoming(b"a", payload)).unwrap();
            }
        };
        publish_two();
        inbox.take_batch();

        publish_two();
        let mut batch = inbox.take_batch();
        let end = batch.publishes[1].payload.as_ptr_range().end;
        let (publishes, encoded) = batch.lend();
        let command = jetstream::Command {
            time_ns: 1,
            proposal: None,
            action: jetstream::command::Action::PublishBatch(publishes),
        };
        let bytes = command.encode_around(encoded.expect("one buffer"));
        assert_eq!(bytes.as_ptr_range().end, end);
        batch.restore();
        assert_eq!(batch.publishes.len(), 2);
        assert_eq!(batch.publishes[0].payload, "one");

        publish_two();
        let mut is_first = true;
        let first = inbox.take_while(|_| std::mem::take(&mut is_first));
        for part in [first, inbox.take_batch()] {
            assert!(part.publishes.len() == 1 && part.encoded.is_none());
        }
    }

    #[test]
    fn the_rest_of_a_divided_batch_precedes_later_publishes() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        let payloads = |batch: PublishBatch| -> Vec<_> {
            batch.publishes.into_iter().map(|it| it.payload).collect()
        };
        for payload in ["1", "22", "333"] {
            inbox.publish(&incoming(b"a", payload.as_bytes())).unwrap();
        }
        assert_eq!(payloads(inbox.take_while(|size| size < 4)), ["1"]);
        inbox.publish(&incoming(b"a", b"4")).unwrap();
        assert_eq!(payloads(inbox.take_batch()), ["22", "333"]);
        assert_eq!(payloads(inbox.take_batch()), ["4"]);
        assert_eq!(inbox.settled.queue.bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_waits_for_publishes_that_nobody_is_told_about() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        let silent = Incoming {
            reply: None,
            ..incoming(b"a", b"one")
        };
        inbox.publish(&silent).unwrap();
        let read = inbox.unsettled().expect("the publish");
        inbox
            .request(RequestKind::Pull, &incoming(b"pull", b""))
            .unwrap();
        let taken = inbox.take_requests();
        assert_eq!(
            taken.iter().map(|r| r.kind).collect::<Vec<_>>(),
            [RequestKind::Pull]
        );
        assert!(!inbox.is_empty(), "the publish");
        let batch = inbox.take_batch();
        let waiter = batch.unanswered.clone();
        drop(batch);
        assert!(read.wait().now_or_never().is_none() && inbox.is_empty());
        // A later publish does not hold it up.
        inbox.publish(&silent).unwrap();
        drop(waiter);
        assert!(read.wait().now_or_never().is_some());
    }

    #[test]
    fn a_read_does_not_wait_for_publishes_that_are_acknowledged() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        inbox.publish(&incoming(b"a", b"one")).unwrap();
        assert!(inbox.unsettled().is_none());
    }

    #[tokio::test]
    async fn who_asks_the_api_waits_for_publishes_that_nobody_is_told_about() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        inbox.publish(&incoming(b"a", b"zero")).unwrap();
        inbox.settle().await;
        let silent = Incoming {
            reply: None,
            ..incoming(b"a", b"one")
        };
        inbox.publish(&silent).unwrap();
        let batch = inbox.take_batch();
        let mut settle = std::pin::pin!(inbox.settle());
        tokio::select! {
            biased;
            () = settle.as_mut() => panic!("the publish is not stored"),
            () = tokio::task::yield_now() => {}
        }
        drop(batch);
        tokio::select! {
            biased;
            () = settle => {}
            () = tokio::task::yield_now() => panic!("the publish is stored"),
        }
    }

    #[test]
    fn batches_are_bounded() {
        let inbox = Inbox::new(&Ceilings::default(), &budget::Pool::unlimited().share("A"));
        for _ in 0..MAX_BATCH_MESSAGES + 1 {
            inbox.publish(&incoming(b"a", b"x")).unwrap();
        }
        assert_eq!(inbox.take_batch().publishes.len(), MAX_BATCH_MESSAGES);
        assert_eq!(inbox.take_batch().publishes.len(), 1);
        let big = vec![0; MAX_BATCH_BYTES];
        inbox.publish(&incoming(b"a", &big)).unwrap();
        inbox.publish(&incoming(b"a", &big)).unwrap();
        assert_eq!(inbox.take_batch().publishes.len(), 1);
    }

    #[test]
    fn a_flood_is_paused_and_refused_only_once_the_stream_has_stalled() {
        let inbox = Inbox::new(
            &Ceilings {
                max_buffered_messages: 2,
                max_buffered_bytes: 100,
                ..Ceilings::default()
            },
            &budget::Pool::unlimited().share("A"),
        );
        let publish = |size: usize| inbox.publish(&incoming(b"a", &vec![0; size]));
        assert_eq!([publish(1), publish(1), publish(1)], [Ok(()); 3]);
        let ticket = inbox.publish_ticket().expect("backpressure");
        assert!(!ticket.is_ready());
        inbox.requests.share().pool().tick(Duration::from_secs(2));
        assert_eq!(publish(1), Err(Reason::StreamStalled));
        inbox.take_batch();
        assert!(ticket.is_ready());
        assert_eq!([publish(200), publish(1)], [Ok(()); 2]);
        let large = vec![0; MAX_REQUEST_BYTES / 2];
        let ask = || inbox.request(RequestKind::Pull, &incoming(b"pull", &large));
        assert_eq!([ask(), ask()], [Ok(()), Err(Reason::RequestQueue)]);
        assert_eq!(inbox.take_requests().len(), 1);
        assert_eq!(ask(), Ok(()));
    }
}
