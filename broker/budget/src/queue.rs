//! Backpressure: a queue takes what was sent to it, and gives the sender a ticket if it should wait before it sends more.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicU64,
    Ordering::{Acquire, Relaxed, Release},
};
use std::time::Duration;

use crate::pool::{Holding, Purpose, QUEUE_FLOOR_BYTES, Share};

/// A [`Queue`] that has not drained at all for this long is stalled.
const STALL: Duration = Duration::from_secs(15);

/// The progress of a queue that senders wait for.
pub trait Drain: Send + Sync {
    /// The bytes that have left the queue so far. `u64::MAX` once it is gone.
    fn drained(&self) -> u64;

    /// Whether to release a sender that has waited for several seconds. The queue has not drained for `stuck_for`.
    fn releases_overdue(&self, stuck_for: Duration) -> bool;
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

    pub fn queue(&self) -> &dyn Drain {
        &*self.queue
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ticket({})", self.position)
    }
}

/// The size of a queue inside the broker, such as a stream's publishes. The entries are kept by its owner.
#[derive(Debug)]
pub struct Queue {
    memory: Holding,
    window: u64,
    drained: AtomicU64,
    /// The value of `drained` when a sender last gave up waiting.
    stalled_at: AtomicU64,
}

impl Queue {
    /// Senders wait while it holds more than `window` bytes, or while its account's queues are congested.
    pub fn new(share: &Arc<Share>, window: u64) -> Arc<Queue> {
        Arc::new(Queue {
            memory: share.holding(Purpose::Queues),
            window,
            drained: AtomicU64::new(0),
            stalled_at: AtomicU64::new(u64::MAX),
        })
    }

    pub fn share(&self) -> &Arc<Share> {
        self.memory.share()
    }

    pub fn bytes(&self) -> u64 {
        self.memory.amount()
    }

    /// False if the account's queues are flooded.
    #[inline]
    pub fn try_push(&self, bytes: u64) -> bool {
        self.memory.try_add(bytes)
    }

    pub fn push(&self, bytes: u64) {
        self.memory.add(bytes);
    }

    pub fn pop(&self, bytes: u64) {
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

    /// Whether the queue has not drained since a sender gave up waiting. A stalled queue pauses no sender, so that it
    /// does not block their other traffic. Its owner refuses entries beyond a limit instead.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.stalled_at.load(Relaxed) == self.drained.load(Relaxed)
    }

    /// What the sender of the last entry has to wait for, if anything.
    #[inline]
    pub fn ticket(self: &Arc<Self>) -> Option<Ticket> {
        let backlog = self.bytes();
        let window = match backlog > QUEUE_FLOOR_BYTES && self.share().is_congested() {
            true => self.window.min(QUEUE_FLOOR_BYTES),
            false => self.window,
        };
        (backlog > window && !self.is_stalled()).then(|| {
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
        self.drained.load(Relaxed)
    }

    fn releases_overdue(&self, stuck_for: Duration) -> bool {
        if stuck_for >= STALL {
            self.stalled_at.store(self.drained(), Relaxed);
        }
        stuck_for >= STALL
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
    fn the_window_shrinks_while_the_account_is_congested() {
        let share = Pool::new(4096 * KIB).share("A");
        let [queue, other] = [(); 2].map(|()| Queue::new(&share, 4096 * KIB));
        queue.push(200 * KIB);
        assert!(queue.ticket().is_none());
        other.push(2048 * KIB);
        assert!(queue.ticket().is_some_and(|it| it.is_urgent));
    }

    #[test]
    fn a_stalled_queue_pauses_nobody_until_it_moves_again() {
        let queue = Queue::new(&Pool::unlimited().share("A"), 10);
        queue.push(100);
        assert!(!queue.releases_overdue(STALL / 2) && queue.ticket().is_some());
        assert!(queue.releases_overdue(STALL) && queue.ticket().is_none());
        queue.pop(1);
        assert!(queue.ticket().is_some());
    }
}
