//! Backpressure: a queue takes what was sent to it, and gives the sender a ticket if it should wait before it sends more.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use crate::pool::{Holding, Purpose, QUEUE_FLOOR_BYTES, Share};

/// No sender waits longer than this for a queue that shows no progress.
pub const STALL: Duration = Duration::from_millis(STALL_MS);
const STALL_MS: u64 = 2000;

/// The progress of a queue that senders wait for.
pub trait Drain: Send + Sync {
    /// The bytes that have left the queue so far. `u64::MAX` if it is gone or stalled.
    fn drained(&self) -> u64;
}

/// A position in a queue. Its holder is not read until the queue has drained that far, so senders resume in the order in
/// which they were paused.
#[derive(Clone)]
pub struct Ticket {
    queue: Arc<dyn Drain>,
    position: u64,
    /// The bytes that the queue held when it issued the ticket.
    pub backlog: u64,
    /// The sender has to stop at once, instead of finishing the input that has been read already.
    pub is_urgent: bool,
}

impl Ticket {
    /// A ticket that is ready once `queue` has drained up to `position`.
    pub fn new(queue: Arc<dyn Drain>, position: u64, backlog: u64, is_urgent: bool) -> Ticket {
        Ticket {
            queue,
            position,
            backlog,
            is_urgent,
        }
    }

    pub fn is_ready(&self) -> bool {
        self.queue.drained() >= self.position
    }
}

/// The size of a queue inside the broker, such as a stream's publishes. The entries are kept by its owner.
#[derive(Debug)]
pub struct Queue {
    memory: Holding,
    window: u64,
    drained: AtomicU64,
    /// The pool's clock when the queue last drained or was empty.
    moved_ms: AtomicU64,
    /// What it has added to the stalled bytes of its account.
    stalled: AtomicU64,
    holds_senders: AtomicBool,
}

impl Queue {
    /// Senders wait while it holds more than `window` bytes, or while its account's queues are congested.
    pub fn new(share: &Arc<Share>, window: u64) -> Arc<Queue> {
        Arc::new(Queue {
            memory: share.holding(Purpose::Queues),
            window,
            drained: AtomicU64::new(0),
            moved_ms: AtomicU64::new(0),
            stalled: AtomicU64::new(0),
            holds_senders: AtomicBool::new(false),
        })
    }

    pub fn share(&self) -> &Arc<Share> {
        self.memory.share()
    }

    pub fn bytes(&self) -> u64 {
        self.memory.amount()
    }

    /// False if the account's queues are flooded. A stalled queue may use all free memory but the pool's reserve,
    /// and at least half of it.
    #[inline]
    pub fn try_push(&self, bytes: u64) -> bool {
        let (share, pool) = (self.share(), self.share().pool());
        let fits = self.bytes() < QUEUE_FLOOR_BYTES
            || match self.is_stalled() {
                true => pool.free() > pool.reserve().min(share.stalled.load(Relaxed)),
                false => !share.is_flooded(),
            };
        if fits {
            self.push(bytes);
        }
        fits
    }

    pub fn push(&self, bytes: u64) {
        if self.bytes() == 0 {
            self.moved_ms.store(self.share().pool().now_ms(), Relaxed);
        }
        self.memory.add(bytes);
    }

    pub fn pop(&self, bytes: u64) {
        self.moved_ms.store(self.share().pool().now_ms(), Relaxed);
        self.count_stalled(0);
        self.memory.release(bytes);
        self.drained.fetch_add(bytes, Release);
    }

    /// Pushes or pops the difference. The caller must keep other changes out meanwhile.
    pub fn set(&self, bytes: u64) {
        match self.bytes() {
            before if before > bytes => self.pop(before - bytes),
            before if before < bytes => self.push(bytes - before),
            _ => {}
        }
    }

    /// Whether the queue has stopped draining. It then pauses no connection, so that it does not block their other
    /// traffic, and does not congest its account.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        let is_old = self.share().pool().now_ms() >= self.moved_ms.load(Relaxed) + STALL_MS;
        let bytes = if is_old { self.bytes() } else { 0 };
        self.count_stalled(bytes);
        bytes > 0
    }

    /// While this is set, a sender that finds more than [`QUEUE_FLOOR_BYTES`] waits even after the queue has drained.
    pub fn hold_senders(&self, holds: bool) {
        self.holds_senders.store(holds, Relaxed);
    }

    fn count_stalled(&self, bytes: u64) {
        if self.stalled.load(Relaxed) != bytes {
            let change = bytes.wrapping_sub(self.stalled.swap(bytes, Relaxed));
            self.share().stalled.fetch_add(change, Relaxed);
        }
    }

    /// What the sender of the last entry has to wait for, if the queue is full. A stalled queue's ticket is ready at once.
    #[inline]
    pub fn ticket(self: &Arc<Self>) -> Option<Ticket> {
        let backlog = self.bytes();
        let is_scarce =
            || self.is_stalled() || self.holds_senders.load(Relaxed) || self.share().is_congested();
        let window = match backlog > QUEUE_FLOOR_BYTES && is_scarce() {
            true => self.window.min(QUEUE_FLOOR_BYTES),
            false => self.window,
        };
        (backlog > window).then(|| {
            // Wait for an eighth more than necessary, so that the sender's next message does not pause it again. The
            // size is read again here, so a concurrent pop can only make the position too low.
            let end = self.drained.load(Acquire) + self.bytes();
            let position = end.saturating_sub(window - window.div_ceil(8));
            Ticket::new(self.clone(), position, backlog, backlog / 2 > window)
        })
    }
}

impl Drain for Queue {
    fn drained(&self) -> u64 {
        match self.is_stalled() {
            true => u64::MAX,
            false if self.holds_senders.load(Relaxed) => 0,
            false => self.drained.load(Relaxed),
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.count_stalled(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Pool;

    const KIB: u64 = 1 << 10;

    #[test]
    fn senders_resume_in_the_order_in_which_they_were_paused() {
        let queue = Queue::new(&Pool::unlimited().share("A"), 800 * KIB);
        queue.push(800 * KIB);
        assert!(queue.ticket().is_none());
        let tickets = [(); 3].map(|()| {
            queue.push(300 * KIB);
            queue.ticket().unwrap()
        });
        let urgent = tickets.each_ref().map(|it| it.is_urgent);
        assert_eq!(urgent, [false, false, true]);
        let ready = [399, 1, 300, 300].map(|kib| {
            queue.pop(kib * KIB);
            tickets.iter().take_while(|it| it.is_ready()).count()
        });
        assert_eq!(ready, [0, 1, 2, 3]);
    }

    #[test]
    fn a_hold_affects_only_the_senders_of_a_backlog() {
        let pool = Pool::unlimited();
        let queue = Queue::new(&pool.share("A"), 4096 * KIB);
        queue.hold_senders(true);
        queue.push(QUEUE_FLOOR_BYTES);
        assert!(queue.ticket().is_none());
        queue.push(1);
        let ticket = queue.ticket().unwrap();
        queue.set(0);
        assert!(!ticket.is_ready());
        queue.hold_senders(false);
        assert!(ticket.is_ready());
    }

    #[test]
    fn the_window_shrinks_while_the_account_is_congested() {
        let share = Pool::new(4096 * KIB).share("A");
        let [queue, other] = [(); 2].map(|()| Queue::new(&share, 4096 * KIB));
        queue.push(200 * KIB);
        assert!(queue.ticket().is_none());
        other.push(2048 * KIB);
        assert!(queue.ticket().is_some_and(|it| it.is_urgent));
    }

    #[test]
    fn a_sender_waits_for_a_slow_queue_but_not_for_a_stalled_one() {
        let (pool, half) = (Pool::unlimited(), Duration::from_millis(STALL_MS / 2));
        let queue = Queue::new(&pool.share("A"), 10);
        pool.tick(10 * half);
        queue.push(100);
        let ticket = queue.ticket().unwrap();
        for _ in 0..10 {
            pool.tick(half);
            assert!(!ticket.is_ready());
            queue.pop(1);
        }
        pool.tick(2 * half);
        assert!(ticket.is_ready() && queue.ticket().unwrap().is_ready());
        queue.pop(1);
        assert!(!queue.ticket().unwrap().is_ready());
    }

    #[test]
    fn a_stalled_queue_uses_the_free_memory_and_congests_no_other() {
        let pool = Pool::new(16_000 * KIB);
        let [stalled, other] = [(); 2].map(|()| Queue::new(&pool.share("A"), 4096 * KIB));
        stalled.push(KIB);
        pool.tick(Duration::from_millis(STALL_MS));
        while stalled.try_push(KIB) {}
        assert_eq!(stalled.bytes(), 13_334 * KIB);
        assert!(other.try_push(1000 * KIB) && other.ticket().is_none());
        let neighbour = Queue::new(&pool.share("B"), 4096 * KIB);
        neighbour.push(KIB);
        pool.tick(Duration::from_millis(STALL_MS));
        while neighbour.try_push(KIB) {}
        assert_eq!(neighbour.bytes(), 834 * KIB);
        drop(stalled);
        assert_eq!(other.share().queued(), 1000 * KIB);
    }
}
