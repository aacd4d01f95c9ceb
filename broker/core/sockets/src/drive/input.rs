//! Reads a connection, and passes the bytes to its protocol.
//!
//! An idle connection owns no buffer. Each thread reads into a scratch buffer, and only an incomplete operation at the
//! end of a read is kept until the rest arrives. If a subscriber's queue keeps the buffer, the thread takes another.

use std::{
    cell::RefCell,
    io,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::BufMut;
use routing::{
    backpressure::watch,
    outbound::{CHUNK_BYTES, LOAN_BYTES_MIN, Loan},
    protocol_log,
};

use super::{
    Driver, Next, Protocol, SMALL_READ_BYTES, Step, Turn, memory::Grant, socket::read_some,
};

/// Time between two attempts to reserve the memory for a long operation.
const MEMORY_RETRY: Duration = Duration::from_millis(20);
/// Operations longer than this are gathered in a buffer of their own size. That costs a read and a write for the one
/// operation, whereas the start of a shorter one is copied for each read.
const GATHER_BYTES: usize = 64 * 1024;
/// Replaces [`GATHER_BYTES`] while reads are small, because an operation then takes more reads, and so more copies.
const GATHER_BYTES_WITH_SMALL_READS: usize = 16 * 1024;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

impl<P: Protocol> Driver<P> {
    pub(super) fn read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Step>> {
        let budget = self.protocol.inbound_budget();
        // Logging every operation of a long read would keep the worker from other connections and their pings.
        let (read_bytes, gather_bytes) = match budget.is_tight() || protocol_log::is_enabled() {
            true => (SMALL_READ_BYTES, GATHER_BYTES_WITH_SMALL_READS),
            false => (self.pacing.read_bytes, GATHER_BYTES),
        };
        if self.needed > SMALL_READ_BYTES {
            match self
                .charges
                .grant_input(budget, self.leftover.len(), self.needed)
            {
                Grant::Bytes(granted) if self.needed > gather_bytes => {
                    return self.read_long(granted, cx);
                }
                Grant::Bytes(_) => {}
                Grant::Later => {
                    self.wait_for_memory(MEMORY_RETRY);
                    return Poll::Ready(Ok(Step::Done));
                }
                Grant::Never => {
                    self.connection.close_for_memory();
                    return Poll::Ready(Ok(Step::EndTurn(Turn::End)));
                }
            }
        }
        SCRATCH.with_borrow_mut(|scratch| {
            if scratch.capacity() == 0 {
                // It has a chunk's size, so that the pool can reuse either as the other.
                let pool = self.charges.share().pool();
                *scratch = pool.take_buffer(CHUNK_BYTES, CHUNK_BYTES);
            }
            scratch.clear();
            scratch.extend_from_slice(&self.leftover);
            let mut buf = scratch.limit(read_bytes);
            ready!(read_some(
                self.socket.as_deref(),
                &mut self.transport,
                &mut buf,
                cx
            ))?;
            Poll::Ready(Ok(self.lend_and_process(scratch)))
        })
    }

    /// Reads up to `granted` bytes of one long operation into its own buffer, and nothing after it if its length is known.
    fn read_long(&mut self, granted: usize, cx: &mut Context<'_>) -> Poll<io::Result<Step>> {
        // A parser cannot tell how long an unfinished line is, and asks for one more byte each time.
        let missing = if self.needed - self.leftover.len() == 1 {
            self.leftover.reserve_exact(SMALL_READ_BYTES);
            SMALL_READ_BYTES
        } else {
            self.grow_leftover(granted);
            granted - self.leftover.len()
        };
        let mut buf = (&mut self.leftover).limit(missing);
        ready!(read_some(
            self.socket.as_deref(),
            &mut self.transport,
            &mut buf,
            cx
        ))?;
        if self.leftover.len() < self.needed {
            self.record_activity();
            return Poll::Ready(Ok(Step::Done));
        }
        Poll::Ready(Ok(self.process_leftover()?))
    }

    pub(super) fn process_leftover(&mut self) -> io::Result<Step> {
        self.unread = false;
        let mut whole = std::mem::take(&mut self.leftover);
        let step = self.lend_and_process(&mut whole);
        self.charges.share().pool().recycle(whole);
        Ok(step)
    }

    /// Makes `leftover` large enough for `bytes`.
    fn grow_leftover(&mut self, bytes: usize) {
        if self.leftover.capacity() < bytes {
            let pool = self.charges.share().pool();
            let mut grown = pool.take_buffer(bytes, budget::close_fit(bytes));
            grown.extend_from_slice(&self.leftover);
            pool.recycle(std::mem::replace(&mut self.leftover, grown));
        }
    }

    /// Lets the queues of subscribers refer to `buffer` while it is processed. If one still does afterwards, the caller is
    /// left with an empty buffer.
    fn lend_and_process(&mut self, buffer: &mut Vec<u8>) -> Step {
        if buffer.len() < LOAN_BYTES_MIN {
            return self.process(buffer);
        }
        let loan = Loan::new(std::mem::take(buffer), self.charges.share());
        let step = self.process(loan.bytes());
        *buffer = loan.end().unwrap_or_default();
        step
    }

    /// Passes `buf` to the protocol, writes the resulting output, and keeps the unprocessed tail.
    fn process(&mut self, buf: &[u8]) -> Step {
        self.record_activity();
        let ((done, next), feedback) = watch(|| self.protocol.process(buf));
        let rest = &buf[done..];
        self.leftover.clear();
        if rest.len() > GATHER_BYTES {
            self.grow_leftover(rest.len());
        }
        self.leftover.extend_from_slice(rest);
        if rest.is_empty() && self.leftover.capacity() > 0 {
            self.leftover = Vec::new();
        }
        self.needed = 0;
        let budget = self.protocol.inbound_budget();
        self.charges.hold_input(budget, self.leftover.capacity());
        self.unread = !self.leftover.is_empty();
        let step = match next {
            Next::Read { needed } => {
                (self.needed, self.unread) = (needed, false);
                self.pace(feedback.lag, done);
                Step::Done
            }
            Next::Login(options) => Step::EndTurn(Turn::Login(Some(options))),
            Next::ImplicitLogin => Step::EndTurn(Turn::Login(None)),
            Next::Pause => {
                self.is_paused = true;
                Step::Done
            }
            Next::Wait(pause) => {
                self.wait(pause);
                Step::Done
            }
            Next::Backpressure => {
                self.pace(feedback.lag, done);
                Step::Done
            }
            Next::Close => Step::EndTurn(Turn::End),
        };
        if feedback.ticket.is_some() || !feedback.notices.is_empty() {
            self.apply_backpressure(feedback);
        }
        step
    }
}
