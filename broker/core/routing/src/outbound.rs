//! The outbound queue of a connection.
//!
//! A queue of chunks, so that a slow reader's backlog grows without copying what is already there.
//! A drained queue owns no memory: its chunks go back to a small pool of the thread that wrote
//! them, where the next message finds them warm.

mod accounts;
mod chunk;
mod payload;
mod turns;

use std::{cell::RefCell, sync::Arc, time::Instant};

use budget::{Holding, Purpose, Registration, STALL, Share};

pub use self::chunk::Chunk;
use self::chunk::{Chunks, Insert};
use self::payload::Payload;
pub(crate) use self::payload::SharedBody;
pub(crate) use self::turns::QueueKey;
use self::turns::Turns;
use crate::traffic::{Tally, Traffic};

/// A chunk is closed when it has this many bytes; the next message starts another. It is somewhat larger than one
/// socket read, so that the messages of one read reach each target in a single write.
pub(crate) const CHUNK_BYTES: usize = 288 * 1024;
/// Chunks kept by one thread for reuse.
const POOL_CHUNKS: usize = 8;
/// Smaller chunks are cheaper to allocate than to keep.
const POOL_CHUNK_MIN_BYTES: usize = 4 * 1024;
/// Larger chunks held a single large message, and are freed instead of pooled.
const POOL_CHUNK_MAX_BYTES: usize = 2 * CHUNK_BYTES;
/// First allocation of a queue when the pool is empty.
const FIRST_CHUNK_BYTES: usize = 1024;
/// A shorter queue is neither charged nor evicted. That keeps shared counters off the path of a request.
pub(crate) const NEGLIGIBLE_BYTES: usize = 4 * 1024;
/// JetStream waits for a connection whose unsent bytes exceed this, or a quarter of its limit if that is less.
pub(crate) const CONGESTED_BYTES: usize = 2 * 1024 * 1024;

thread_local! {
    static POOL: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

fn take_chunk(at_least: usize) -> Vec<u8> {
    POOL.with_borrow_mut(Vec::pop)
        .unwrap_or_else(|| Vec::with_capacity(at_least.max(FIRST_CHUNK_BYTES)))
}

fn recycle(mut chunk: Vec<u8>) {
    if !(POOL_CHUNK_MIN_BYTES..=POOL_CHUNK_MAX_BYTES).contains(&chunk.capacity()) {
        return;
    }
    POOL.with_borrow_mut(|pool| {
        if pool.len() < POOL_CHUNKS {
            chunk.clear();
            pool.push(chunk);
        }
    });
}

/// The policy of the write deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteTimeout {
    /// A whole chunk must be written before the deadline.
    Close,
    /// Any progress before the deadline is enough.
    Retry,
}

/// The party responsible for writing the queued bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writer {
    /// No writer: the next task that appends must schedule one.
    Idle,
    /// Some thread has the connection on its list and writes at the end of its batch.
    Scheduled,
    /// Some thread is writing now, and checks the queue again when it has finished.
    Writing,
    /// The socket is full: the connection's own task writes when it drains.
    Blocked,
}

pub struct Outbound {
    /// The queue that is appended to. On a link it may be that of the [selected](Outbound::select) account.
    chunks: Chunks,
    /// Present from when a link has a backlog until it has drained.
    turns: Option<Box<Turns>>,
    /// Unwritten bytes in all chunks, including one that a writer holds.
    pending: usize,
    /// Bytes that the socket has taken so far.
    sent: u64,
    /// The capacity of all chunks. Shared payloads have their own charge.
    capacity: usize,
    /// The memory charge for `capacity`. It is not updated while the queue holds only a few bytes that are about to be
    /// written.
    memory: Holding,
    /// The part of it that consumers and gets may have caused.
    deliveries: Holding,
    /// A sender that can wait has asked about this queue.
    is_paced: bool,
    /// The largest message since the queue was last empty.
    largest_bytes: usize,
    /// The rules for backlogs are applied again when `pending` reaches this, and after any allocation.
    pub(crate) next_check: usize,
    /// The connection was closed for its account's memory rather than for `max_pending`.
    pub lacked_memory: bool,
    /// The memory in the buffers of the connection's transport and protocol.
    pub(crate) buffered: usize,
    /// Present once the connection has had a backlog.
    pub(crate) registration: Option<Registration>,
    pub writer: Writer,
    /// While [`Writer::Blocked`]: when the socket last accepted bytes.
    blocked_since: Option<Instant>,
    /// While [`Writer::Blocked`]: when the oldest chunk began to wait.
    chunk_since: Option<Instant>,
    pub messages: u64,
    pub bytes: u64,
    /// The messages that consumers have delivered, and that the peer may therefore acknowledge.
    pub(crate) consumer_deliveries: u64,
    /// The traffic total of a client's account. `reported` is the part of `messages` and `bytes` that has been added to
    /// it.
    total: Option<Arc<Tally>>,
    reported: Traffic,
}

impl Outbound {
    pub fn new(share: &Arc<Share>) -> Outbound {
        Outbound {
            capacity: 0,
            memory: share.holding(Purpose::Backlogs),
            deliveries: share.holding(Purpose::Deliveries),
            is_paced: false,
            largest_bytes: 0,
            next_check: 0,
            lacked_memory: false,
            buffered: 0,
            registration: None,
            consumer_deliveries: 0,
            chunks: Chunks::default(),
            turns: None,
            pending: 0,
            sent: 0,
            writer: Writer::Idle,
            blocked_since: None,
            chunk_since: None,
            messages: 0,
            bytes: 0,
            total: None,
            reported: Traffic::default(),
        }
    }

    /// The account that is charged for the queue.
    pub fn share(&self) -> &Arc<Share> {
        self.memory.share()
    }

    pub fn charge_to(&mut self, share: &Arc<Share>) {
        self.memory = share.hold(Purpose::Backlogs, self.memory.amount());
        self.deliveries = share.hold(Purpose::Deliveries, self.deliveries.amount());
    }

    pub(crate) fn set_total(&mut self, total: Option<Arc<Tally>>) {
        self.report_traffic();
        self.total = total;
    }

    /// Updates the account's total. Called for each write and each step of a backlog, and not for each message.
    pub(crate) fn report_traffic(&mut self) {
        let (messages, bytes) = (self.messages, self.bytes);
        if let Some(total) = &self.total
            && messages != self.reported.messages
        {
            total.add(
                messages - self.reported.messages,
                bytes - self.reported.bytes,
            );
            self.reported = Traffic { messages, bytes };
        }
    }

    /// Bytes not yet accepted by the socket.
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Bytes queued since the connection began, sent or not.
    pub fn offset(&self) -> u64 {
        self.sent + self.pending as u64
    }

    /// Bytes queued since the connection began, up to the position where [`Outbound::prepend`] inserts.
    pub fn front_offset(&mut self) -> u64 {
        self.deselect();
        let begun = self
            .chunks
            .full
            .front()
            .filter(|chunk| !chunk.is_untouched());
        self.sent + begun.map_or(0, Chunk::unwritten) as u64
    }

    /// Lets `encode` append about `size` bytes to the queue.
    #[inline]
    pub fn append(&mut self, size: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.chunks.tail.len() + size >= self.chunks.tail.capacity().min(CHUNK_BYTES) {
            self.make_room(size);
        }
        let (before, capacity) = (self.chunks.tail.len(), self.chunks.tail.capacity());
        encode(&mut self.chunks.tail);
        self.pending += self.chunks.tail.len() - before;
        if self.chunks.tail.capacity() != capacity {
            self.grow(self.chunks.tail.capacity() - capacity, 0);
        }
    }

    /// Appends a head of about `head_size` bytes and a body. `end` follows it: a line end, or nothing.
    #[inline]
    pub fn append_message<const END: usize>(
        &mut self,
        head_size: usize,
        head: impl FnOnce(&mut Vec<u8>),
        body: &[u8],
        end: &[u8; END],
    ) {
        let shared = payload::shared(body, END, self.share(), self.writer == Writer::Blocked);
        let copied = shared.as_ref().map_or(body.len() + END, |_| 0);
        self.append(head_size + copied, |buf| {
            head(buf);
            if shared.is_none() {
                buf.extend_from_slice(body);
                buf.extend_from_slice(end);
            }
        });
        if let Some(payload) = shared {
            self.append_shared(payload);
        }
    }

    /// Like [`Outbound::append_message`], for a stored message, which each of its recipients appends by itself.
    #[inline]
    pub fn append_stored(
        &mut self,
        head_size: usize,
        head: impl FnOnce(&mut Vec<u8>),
        body: &[u8],
    ) {
        let Some(payload) = payload::shared_by_content(body, self.share()) else {
            return self.append_message(head_size, head, body, b"");
        };
        self.append(head_size, head);
        self.append_shared(payload);
    }

    #[cold]
    fn append_shared(&mut self, payload: Payload) {
        self.pending += payload.bytes().len();
        if payload.bytes().len() < payload::SMALL_BYTES {
            let (at, before) = (self.chunks.tail.len(), self.chunks.tail_inserts.capacity());
            self.chunks.tail_inserts.push(Insert { at, payload });
            if let grown @ 1.. = self.chunks.tail_inserts.capacity() - before {
                self.grow(grown * size_of::<Insert>(), 0);
            }
            return;
        }
        self.next_check = 0;
        // Copy the line out of an oversized pooled buffer, which would otherwise stay nearly empty for as long as the
        // backlog lasts.
        let line = (self.chunks.tail.capacity() > 4 * self.chunks.tail.len())
            .then(|| self.chunks.tail.clone());
        if let Some(line) = line {
            self.grow(line.capacity(), 0);
            let unused = std::mem::replace(&mut self.chunks.tail, line);
            self.free(Chunk::new(unused));
        }
        let mut chunk = self.replace_tail(Vec::new());
        chunk.payload = Some(payload);
        self.push_closed(chunk);
    }

    fn push_closed(&mut self, mut chunk: Chunk) {
        chunk.closed_at = Some(Instant::now());
        self.chunks.full.push_back(chunk);
    }

    fn replace_tail(&mut self, next: Vec<u8>) -> Chunk {
        let mut chunk = Chunk::new(std::mem::replace(&mut self.chunks.tail, next));
        chunk.inserts = std::mem::take(&mut self.chunks.tail_inserts);
        chunk
    }

    /// Lets `encode` insert whole operations ahead of every chunk that is not partly written.
    pub fn prepend(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        self.deselect();
        let mut bytes = Vec::new();
        encode(&mut bytes);
        self.pending += bytes.len();
        self.grow(bytes.capacity(), 0);
        let is_begun = self
            .chunks
            .full
            .front()
            .is_some_and(|it| !it.is_untouched());
        self.chunks
            .full
            .insert(usize::from(is_begun), Chunk::new(bytes));
    }

    #[cold]
    fn make_room(&mut self, size: usize) {
        self.largest_bytes = self.largest_bytes.max(size);
        let mut charged = self.chunks.tail.capacity();
        let next = if charged == 0 {
            Some(take_chunk(size))
        } else if self.chunks.tail.is_empty() {
            None
        } else if self.share().is_backlogged() {
            // Grow in small steps. The queues of one subject's subscribers fill together, so doubling them all for one
            // message would cause an eviction.
            let small = (self.capacity / 16).clamp(FIRST_CHUNK_BYTES, CHUNK_BYTES);
            let capacity = self.fitted_capacity(small, size).unwrap_or(small);
            Some(Vec::with_capacity(size.max(capacity)))
        } else if self.chunks.tail.len() + size > CHUNK_BYTES {
            // There is a backlog, so the next chunk will be filled too: it starts at its full size,
            // where growing it would copy what is in it again and again.
            Some(match self.fitted_capacity(CHUNK_BYTES, size) {
                Some(capacity) => Vec::with_capacity(capacity),
                None => take_chunk(size.max(CHUNK_BYTES)),
            })
        } else {
            None
        };
        if let Some(next) = next {
            let closed = self.replace_tail(next);
            if charged > 0 {
                self.push_closed(closed);
            }
            charged = 0;
        }
        let needed = self.chunks.tail.len() + size;
        if needed > self.chunks.tail.capacity() {
            // All large chunks have one size, so that the allocator reuses their memory.
            let capacity = match needed.next_power_of_two() {
                small if small <= CHUNK_BYTES / 2 => small,
                _ => needed.max(CHUNK_BYTES),
            };
            self.chunks
                .tail
                .reserve_exact(capacity - self.chunks.tail.len());
        }
        self.grow(self.chunks.tail.capacity() - charged, size);
    }

    /// A smaller capacity for a link's next chunk, if messages of `size` would leave more than an eighth of `capacity`
    /// unused. That part is charged too, and would make the link drop replies or close for a burst that fits in memory.
    fn fitted_capacity(&self, capacity: usize, size: usize) -> Option<usize> {
        let unused = capacity.checked_rem(size)?;
        (self.takes_turns() && size < capacity && unused > capacity / 8)
            .then_some(capacity - unused)
    }

    /// Records an allocation for `incoming` more bytes.
    fn grow(&mut self, capacity: usize, incoming: usize) {
        self.capacity += capacity;
        self.next_check = 0;
        if self.pending + incoming > NEGLIGIBLE_BYTES || self.memory.amount() > 0 {
            self.charge();
        }
    }

    /// Counts the queue among the deliveries from now on. The replies to gets cannot be told from other messages.
    pub(crate) fn note_paced(&mut self) {
        if !std::mem::replace(&mut self.is_paced, true) && self.memory.amount() > 0 {
            self.charge();
        }
    }

    pub(crate) fn charge(&self) {
        if self.is_paced || self.consumer_deliveries > 0 {
            // Senders must not wait for a connection that has stalled. It is evicted if they need its memory.
            let bytes = if self.is_stalled() { 0 } else { self.capacity };
            let bytes_max = CONGESTED_BYTES.max(self.largest_bytes);
            self.deliveries.set(bytes.min(bytes_max) as u64);
        }
        let chunks = self.chunks.full.len() * size_of::<Chunk>();
        self.memory
            .set((self.capacity + chunks + self.buffered) as u64);
    }

    fn free(&mut self, chunk: Chunk) {
        // The queue may have been cleared while a writer held this chunk.
        self.capacity = self.capacity.saturating_sub(chunk.capacity());
        if self.memory.amount() > 0 {
            self.charge();
        }
        recycle(chunk.bytes);
    }

    /// Hands the next waiting bytes to a writer, and records that writer. An empty queue has none.
    pub fn take_for(&mut self, writer: Writer) -> Option<Chunk> {
        self.report_traffic();
        self.deselect();
        let Some(chunk) = self.take_front().or_else(|| self.take_turn()) else {
            (self.writer, self.blocked_since, self.chunk_since) = (Writer::Idle, None, None);
            self.chunks.full.shrink_to_fit();
            self.turns = None;
            self.largest_bytes = 0;
            return None;
        };
        self.writer = writer;
        Some(chunk)
    }

    #[inline]
    fn take_front(&mut self) -> Option<Chunk> {
        let chunk = match self.chunks.full.pop_front() {
            Some(chunk) => chunk,
            None if !self.chunks.tail.is_empty() => self.replace_tail(Vec::new()),
            None => return None,
        };
        Some(match chunk.inserts.is_empty() {
            true => chunk,
            false => self.take_expanded(chunk),
        })
    }

    #[cold]
    fn take_expanded(&mut self, mut chunk: Chunk) -> Chunk {
        let expanded = chunk.expand_front();
        self.grow(expanded.capacity(), 0);
        match chunk.bytes.is_empty() {
            true => self.free(chunk),
            false => self.chunks.full.push_front(chunk),
        }
        Chunk::new(expanded)
    }

    /// Accounts for the bytes that a writer wrote of its chunk, and records the next writer. The rest, if any, goes back
    /// to the front.
    pub fn put_back(&mut self, chunk: Chunk, written: usize, writer: Writer) {
        self.deselect();
        self.pending = self.pending.saturating_sub(written);
        self.sent += written as u64;
        self.next_check = self.next_check.saturating_sub(written);
        self.blocked_since.take_if(|_| written > 0);
        if chunk.rest().is_empty() {
            self.chunk_since = None;
            self.free(chunk);
        } else {
            self.chunks.full.push_front(chunk);
        }
        self.writer = writer;
        if writer == Writer::Blocked {
            self.charge();
            let since = *self.blocked_since.get_or_insert_with(Instant::now);
            self.chunk_since.get_or_insert(since);
        }
    }

    /// The socket accepted bytes that a transport had buffered.
    pub fn note_progress(&mut self) {
        self.blocked_since = self.blocked_since.map(|_| Instant::now());
    }

    /// The start of the write deadline, if the socket is full. It restarts when a chunk is fully written or with any
    /// progress, depending on `timeout`.
    pub fn stuck_since(&self, timeout: WriteTimeout) -> Option<Instant> {
        match timeout {
            WriteTimeout::Close => self.chunk_since,
            WriteTimeout::Retry => self.blocked_since,
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.blocked_since.is_some_and(|it| it.elapsed() >= STALL)
    }

    /// How far behind the peer is: its backlog times the age of the oldest part. Size alone would single out a healthy
    /// receiver of a burst among many that have stopped reading.
    pub(crate) fn lag(&self) -> Option<u64> {
        let bytes = self.pending + self.buffered;
        let others = self.turns.iter().flat_map(|turns| turns.chunks());
        let queues = others.chain([&self.chunks]);
        let closed = queues.filter_map(|it| it.full.iter().find_map(|chunk| chunk.closed_at));
        let since = closed.chain(self.chunk_since).min();
        let age_ms = since.map_or(0, |since| since.elapsed().as_millis() as u64);
        (bytes > NEGLIGIBLE_BYTES).then(|| (bytes as u64).saturating_mul(age_ms + 1))
    }

    /// Drops all queued bytes.
    pub fn clear(&mut self) {
        self.chunks = Chunks::default();
        self.turns = None;
        self.pending = 0;
        self.capacity = 0;
        self.buffered = 0;
        self.memory.set(0);
        self.deliveries.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes everything, `step` bytes at a time, and gives back what is left after each write.
    fn drain(out: &mut Outbound, step: usize) -> Vec<u8> {
        let mut written = Vec::new();
        while let Some(mut chunk) = out.take_for(Writer::Writing) {
            let now = step.min(chunk.rest().len());
            written.extend_from_slice(&chunk.rest()[..now]);
            chunk.advance(now);
            out.put_back(chunk, now, Writer::Idle);
        }
        written
    }

    #[test]
    fn bytes_leave_in_order_however_little_the_socket_takes() {
        for step in [1000, CHUNK_BYTES, usize::MAX] {
            let mut out = Outbound::new(&budget::Pool::unlimited().share(""));
            let mut expected = Vec::new();
            for n in 0..500usize {
                let message = vec![n as u8; 1 + n * 7 % 3000];
                out.append(message.len(), |buf| buf.extend_from_slice(&message));
                expected.extend_from_slice(&message);
            }
            assert_eq!(out.pending(), expected.len());
            assert!(
                out.chunks
                    .full
                    .iter()
                    .all(|it| it.bytes.capacity() == CHUNK_BYTES)
            );
            assert!(drain(&mut out, step) == expected, "step {step}");
            assert_eq!((out.pending(), out.writer), (0, Writer::Idle));
        }
    }

    #[test]
    fn what_is_prepended_overtakes_all_but_the_chunk_in_progress() {
        let mut out = Outbound::new(&budget::Pool::unlimited().share(""));
        out.append(5, |buf| buf.extend_from_slice(b"begun"));
        let mut chunk = out.take_for(Writer::Writing).unwrap();
        chunk.advance(2);
        out.put_back(chunk, 2, Writer::Blocked);
        out.append(5, |buf| buf.extend_from_slice(b"later"));
        out.prepend(|buf| buf.extend_from_slice(b"PONG"));
        assert_eq!(drain(&mut out, usize::MAX), b"gunPONGlater");
    }

    #[test]
    fn a_drained_queue_owns_no_memory() {
        let mut out = Outbound::new(&budget::Pool::unlimited().share(""));
        out.append(5, |buf| buf.extend_from_slice(b"hello"));
        assert_eq!(drain(&mut out, usize::MAX), b"hello");
        assert_eq!(
            (out.chunks.tail.capacity(), out.chunks.full.capacity()),
            (0, 0)
        );
        assert_eq!(out.share().pool().used(), 0);
    }

    #[test]
    fn a_large_message_is_held_twice_however_many_queues_get_it() {
        let (pool, body) = (budget::Pool::unlimited(), vec![7; 1 << 20]);
        let mut queues = [(); 50].map(|()| Outbound::new(&pool.share("A")));
        let sharing = SharedBody::of(&body, || 2);
        for out in &mut queues {
            out.append_message(6, |buf| buf.extend_from_slice(b"line\r\n"), &body, b"\r\n");
            out.append(4, |buf| buf.extend_from_slice(b"next"));
        }
        drop(sharing);
        assert_eq!(pool.used() >> 20, 2);
        let expected = [b"line\r\n", &body[..], b"\r\nnext"].concat();
        for out in &mut queues {
            assert!(out.pending() == expected.len() && drain(out, 100_000) == expected);
        }
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn importing_accounts_share_one_copy_and_each_is_charged_while_it_holds_that() {
        let (pool, body) = (budget::Pool::unlimited(), vec![7; 1 << 20]);
        let shares = Vec::from_iter((0..50).map(|number| pool.share(&number.to_string())));
        let mut queues = Vec::from_iter(shares.iter().map(Outbound::new));
        // A second recipient of one account, after those of others.
        queues.insert(25, Outbound::new(&shares[1]));
        let exported = SharedBody::of(&body, || 50);
        for out in &mut queues {
            let _imported = SharedBody::of(&body, || 1);
            out.append_message(6, |buf| buf.extend_from_slice(b"line\r\n"), &body, b"\r\n");
            out.charge();
        }
        drop(exported);
        let charged = |number: usize| shares[number].used(budget::Purpose::Backlogs) >> 20;
        assert_eq!((pool.used() >> 20, charged(1), charged(49)), (2, 1, 1));
        queues.drain(..50);
        assert_eq!((pool.used() >> 20, charged(1), charged(49)), (1, 0, 1));
        drop(queues);
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn stored_messages_share_a_copy_only_with_equal_ones_of_their_account() {
        let pool = budget::Pool::unlimited();
        let body = |middle: u8| [vec![7; 1 << 19], vec![middle], vec![7; 1 << 19]].concat();
        let mut queues = Vec::new();
        for (account, middle) in [("A", 1), ("A", 2), ("B", 2)] {
            for _ in 0..5 {
                let mut out = Outbound::new(&pool.share(account));
                out.append_stored(1, |buf| buf.push(b'P'), &body(middle));
                queues.push((out, middle));
            }
        }
        assert_eq!(pool.used() >> 20, 3);
        for (out, middle) in &mut queues {
            assert!(drain(out, 100_000) == [b"P", &body(*middle)[..]].concat());
        }
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn recipients_of_different_parts_share_one_copy() {
        let (pool, body) = (
            budget::Pool::unlimited(),
            [b"head", &[7; 1 << 20][..]].concat(),
        );
        let mut queues = [(); 30].map(|()| Outbound::new(&pool.share("A")));
        let sharing = SharedBody::of(&body, || 2);
        for three in queues.chunks_mut(3) {
            three[0].append_message(1, |buf| buf.push(b'H'), &body, b"\r\n");
            three[1].append_message(1, |buf| buf.push(b'M'), &body[4..], b"\r\n");
            three[2].append_message(1, |buf| buf.push(b'P'), &body[4..], b"");
        }
        drop(sharing);
        assert_eq!(
            pool.used() >> 20,
            3,
            "the first recipient has its own, and a shorter copy was made first"
        );
        let expected = [
            [b"H", &body[..], b"\r\n"].concat(),
            [b"M", &body[4..], b"\r\n"].concat(),
            [b"P", &body[4..]].concat(),
        ];
        for (out, expected) in queues.iter_mut().zip(expected.iter().cycle()) {
            assert!(drain(out, 100_000) == *expected);
        }
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn blocked_recipients_share_small_messages_once_their_account_is_backlogged() {
        let pool = budget::Pool::new(16 << 20);
        let mut queues = Vec::from_iter((0..50).map(|_| Outbound::new(&pool.share("A"))));
        let mut expected = Vec::new();
        for number in 0..2000 {
            let body = vec![number as u8; [300, 64, 10, 900, 300, 5000][number % 6]];
            let _sharing = SharedBody::of(&body, || queues.len());
            for out in &mut queues {
                out.writer = Writer::Blocked;
                out.append_message(6, |buf| buf.extend_from_slice(b"line\r\n"), &body, b"\r\n");
            }
            expected.extend([b"line\r\n", &body[..], b"\r\n"].concat());
        }
        assert!(
            50 * expected.len() > 100 << 20 && pool.used() < 24 << 20,
            "{}",
            pool.used()
        );
        for out in &mut queues {
            assert!(out.pending() == expected.len() && drain(out, 7000) == expected);
        }
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn backlogs_grow_in_small_steps_while_their_account_is_backlogged() {
        let pool = budget::Pool::new(8 << 20);
        let mut queues = Vec::from_iter((0..100).map(|_| Outbound::new(&pool.share("A"))));
        let mut largest_step = 0;
        while pool.used() < 6 << 20 {
            let (before, was_backlogged) = (pool.used(), queues[0].share().is_backlogged());
            for out in &mut queues {
                out.append(100, |buf| buf.extend_from_slice(&[0; 100]));
            }
            largest_step = largest_step.max((pool.used() - before) * u64::from(was_backlogged));
        }
        assert!((1..pool.used() / 8).contains(&largest_step));
    }

    #[test]
    fn consumers_wait_for_slow_readers_but_not_for_stalled_ones() {
        let share = budget::Pool::new(3 << 20).share("A");
        let mut out = Outbound::new(&share);
        out.consumer_deliveries = 1;
        out.append(2 << 20, |buf| buf.extend(vec![0; 2 << 20]));
        let defers = [1, 0].map(|written| {
            out.blocked_since = Some(Instant::now() - STALL);
            let mut chunk = out.take_for(Writer::Writing).unwrap();
            chunk.advance(written);
            out.put_back(chunk, written, Writer::Blocked);
            share.must_defer_deliveries()
        });
        assert_eq!(defers, [true, false]);
    }

    #[test]
    fn a_reply_counts_in_full_once_a_sender_has_asked_about_its_queue() {
        let share = budget::Pool::unlimited().share("A");
        let mut out = Outbound::new(&share);
        out.append(8 << 20, |buf| buf.extend(vec![0; 8 << 20]));
        assert_eq!(share.used(Purpose::Deliveries), 0);
        out.note_paced();
        assert_eq!(share.used(Purpose::Deliveries), 8 << 20);
        drain(&mut out, usize::MAX);
        assert_eq!(share.used(Purpose::Deliveries), 0);
    }

    #[test]
    fn an_old_backlog_lags_more_than_a_larger_burst() {
        let share = budget::Pool::unlimited().share("");
        let [idle, mut old, burst] = [0, 2, 8].map(|chunks| {
            let mut out = Outbound::new(&share);
            for _ in 0..chunks {
                out.append(CHUNK_BYTES, |buf| buf.extend(vec![0; CHUNK_BYTES]));
            }
            out
        });
        old.chunks.full[0].closed_at = Some(Instant::now() - std::time::Duration::from_secs(600));
        assert!(idle.lag().is_none() && burst.lag().is_some() && burst.lag() < old.lag());
    }

    #[test]
    fn the_write_deadline_restarts_with_progress_or_with_a_whole_chunk() {
        use WriteTimeout::{Close, Retry};
        let mut out = Outbound::new(&budget::Pool::unlimited().share(""));
        out.append(5, |buf| buf.extend_from_slice(b"hello"));
        let chunk = out.take_for(Writer::Writing).unwrap();
        out.put_back(chunk, 0, Writer::Blocked);
        let first = out.stuck_since(Retry).unwrap();
        let chunk = out.take_for(Writer::Writing).unwrap();
        out.put_back(chunk, 0, Writer::Blocked);
        assert_eq!(out.stuck_since(Retry), Some(first));
        let mut chunk = out.take_for(Writer::Writing).unwrap();
        chunk.advance(2);
        out.put_back(chunk, 2, Writer::Blocked);
        assert!(out.stuck_since(Retry).unwrap() > first);
        assert_eq!(out.stuck_since(Close), Some(first));
        assert_eq!(drain(&mut out, usize::MAX), b"llo");
        assert_eq!(
            (out.stuck_since(Retry), out.stuck_since(Close)),
            (None, None)
        );
    }

    #[test]
    fn a_cleared_queue_survives_a_writer_that_returns_late() {
        let mut out = Outbound::new(&budget::Pool::unlimited().share(""));
        out.append(5, |buf| buf.extend_from_slice(b"hello"));
        let mut chunk = out.take_for(Writer::Writing).unwrap();
        out.clear();
        chunk.advance(5);
        out.put_back(chunk, 5, Writer::Idle);
        assert_eq!(out.pending(), 0);
    }
}
