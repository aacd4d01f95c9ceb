//! The outbound queue of a connection.
//!
//! A queue of chunks, so that a slow reader's backlog grows without copying what is already there.
//! A drained queue owns no memory: its chunks go back to a small pool of the thread that wrote
//! them, where the next message finds them warm.

mod pool;

use std::{cell::RefCell, collections::VecDeque, sync::Arc, time::Instant};

pub use pool::{Charge, Pool, Pools, Pressure};

use crate::traffic::{Tally, Traffic};

/// A chunk is closed when it has this many bytes; the next message starts another. Somewhat more than
/// one read brings in, so that what one read sends to one target is one write.
pub(crate) const CHUNK_BYTES: usize = 288 * 1024;
/// Chunks kept by one thread for reuse.
const POOL_CHUNKS: usize = 8;
/// Smaller chunks are cheaper to allocate than to keep.
const POOL_CHUNK_MIN_BYTES: usize = 4 * 1024;
/// Larger ones held one large message and are given back to the system.
const POOL_CHUNK_MAX_BYTES: usize = 2 * CHUNK_BYTES;
/// First allocation of a queue when the pool is empty.
const FIRST_CHUNK_BYTES: usize = 1024;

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
    /// Closed chunks, oldest first.
    full: VecDeque<Vec<u8>>,
    /// The chunk messages are appended to.
    tail: Vec<u8>,
    /// Bytes at the start of the oldest chunk that are written already.
    written: usize,
    /// Unwritten bytes in all chunks, including one that a writer holds.
    pending: usize,
    /// Bytes that the socket has taken so far.
    sent: u64,
    pub charge: Charge,
    /// The connection was closed for the pool's limit rather than its own.
    pub exhausted_pool: bool,
    pub writer: Writer,
    /// Set while [`Writer::Blocked`]: when the socket last accepted bytes,
    blocked_since: Option<Instant>,
    /// and when the oldest chunk began to wait.
    chunk_since: Option<Instant>,
    pub messages: u64,
    pub bytes: u64,
    /// The total of a client's account, and the part of `messages` and `bytes` that has been added to it.
    total: Option<Arc<Tally>>,
    reported: Traffic,
}

/// A chunk that a writer holds.
pub struct Chunk {
    bytes: Vec<u8>,
    start: usize,
}

impl Chunk {
    pub fn rest(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// Whether nothing of it is written yet, so that it begins with an operation.
    pub fn is_untouched(&self) -> bool {
        self.start == 0
    }

    pub fn advance(&mut self, written: usize) {
        self.start += written;
    }
}

impl Outbound {
    pub fn new(pool: Arc<Pool>) -> Outbound {
        Outbound {
            charge: Charge::new(pool),
            exhausted_pool: false,
            full: VecDeque::new(),
            tail: Vec::new(),
            written: 0,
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

    /// The same up to where [`Outbound::prepend`] puts its bytes.
    pub fn front_offset(&self) -> u64 {
        let begun = self.full.front().filter(|_| self.written > 0);
        self.sent + begun.map_or(0, |chunk| chunk.len() - self.written) as u64
    }

    /// Lets `encode` append about `size` bytes to the queue.
    #[inline]
    pub fn append(&mut self, size: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.tail.len() + size >= self.tail.capacity().min(CHUNK_BYTES) {
            self.make_room(size);
        }
        let before = self.tail.len();
        encode(&mut self.tail);
        self.pending += self.tail.len() - before;
    }

    /// Lets `encode` insert whole operations ahead of every chunk that is not partly written.
    pub fn prepend(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut chunk = Vec::new();
        encode(&mut chunk);
        self.pending += chunk.len();
        self.full.insert(usize::from(self.written > 0), chunk);
    }

    #[cold]
    fn make_room(&mut self, size: usize) {
        if self.tail.capacity() == 0 {
            self.tail = take_chunk(size);
        } else if !self.tail.is_empty() && self.tail.len() + size > CHUNK_BYTES {
            // There is a backlog, so the next chunk will be filled too: it starts at its full size,
            // where growing it would copy what is in it again and again.
            let next = take_chunk(size.max(CHUNK_BYTES));
            self.full.push_back(std::mem::replace(&mut self.tail, next));
        }
        let needed = self.tail.len() + size;
        if needed > self.tail.capacity() {
            // All large chunks have one size, so that the allocator reuses their memory.
            let capacity = match needed.next_power_of_two() {
                small if small <= CHUNK_BYTES / 2 => small,
                _ => needed.max(CHUNK_BYTES),
            };
            self.tail.reserve_exact(capacity - self.tail.len());
        }
    }

    /// Hands the oldest waiting bytes to a writer.
    pub fn take(&mut self) -> Option<Chunk> {
        let bytes = match self.full.pop_front() {
            Some(chunk) => chunk,
            None if self.tail.is_empty() => return None,
            None => std::mem::take(&mut self.tail),
        };
        Some(Chunk {
            bytes,
            start: std::mem::take(&mut self.written),
        })
    }

    /// Accounts for the bytes that a writer wrote of its chunk; the rest, if any, goes back to the front.
    pub fn give_back(&mut self, chunk: Chunk, written: usize) {
        self.pending = self.pending.saturating_sub(written);
        self.sent += written as u64;
        self.charge.set(self.pending);
        if chunk.start == chunk.bytes.len() {
            recycle(chunk.bytes);
            return;
        }
        self.written = chunk.start;
        self.full.push_front(chunk.bytes);
    }

    /// [`Outbound::take`], recording the writer. An empty queue has no writer.
    pub fn take_for(&mut self, writer: Writer) -> Option<Chunk> {
        self.report_traffic();
        let chunk = self.take();
        self.writer = if chunk.is_some() {
            writer
        } else {
            Writer::Idle
        };
        if chunk.is_none() {
            self.blocked_since = None;
            self.chunk_since = None;
            self.full.shrink_to_fit();
        }
        chunk
    }

    /// [`Outbound::give_back`], recording the next writer.
    pub fn put_back(&mut self, chunk: Chunk, written: usize, writer: Writer) {
        if written > 0 {
            self.blocked_since = None;
        }
        if chunk.rest().is_empty() {
            self.chunk_since = None;
        }
        self.give_back(chunk, written);
        self.writer = writer;
        if writer == Writer::Blocked {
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

    /// Drops all queued bytes.
    pub fn clear(&mut self) {
        self.full = VecDeque::new();
        self.tail = Vec::new();
        self.written = 0;
        self.pending = 0;
        self.charge.set(0);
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
            let mut out = Outbound::new(Pools::new(u64::MAX).of(""));
            let mut expected = Vec::new();
            for n in 0..500usize {
                let message = vec![n as u8; 1 + n * 7 % 3000];
                out.append(message.len(), |buf| buf.extend_from_slice(&message));
                expected.extend_from_slice(&message);
            }
            assert_eq!(out.pending(), expected.len());
            assert!(out.full.iter().all(|it| it.capacity() == CHUNK_BYTES));
            assert!(drain(&mut out, step) == expected, "step {step}");
            assert_eq!((out.pending(), out.writer), (0, Writer::Idle));
        }
    }

    #[test]
    fn what_is_prepended_overtakes_all_but_the_chunk_in_progress() {
        let mut out = Outbound::new(Pools::new(u64::MAX).of(""));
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
        let mut out = Outbound::new(Pools::new(u64::MAX).of(""));
        out.append(5, |buf| buf.extend_from_slice(b"hello"));
        assert_eq!(drain(&mut out, usize::MAX), b"hello");
        assert_eq!((out.tail.capacity(), out.full.capacity()), (0, 0));
    }

    #[test]
    fn the_write_deadline_restarts_with_progress_or_with_a_whole_chunk() {
        use WriteTimeout::{Close, Retry};
        let mut out = Outbound::new(Pools::new(u64::MAX).of(""));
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
        let mut out = Outbound::new(Pools::new(u64::MAX).of(""));
        out.append(5, |buf| buf.extend_from_slice(b"hello"));
        let mut chunk = out.take_for(Writer::Writing).unwrap();
        out.clear();
        chunk.advance(5);
        out.put_back(chunk, 5, Writer::Idle);
        assert_eq!(out.pending(), 0);
    }
}
