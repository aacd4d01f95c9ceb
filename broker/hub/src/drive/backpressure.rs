//! Waits for the queues that a connection's messages have filled.

use std::{collections::HashSet, sync::Arc, time::Duration};

use budget::Ticket;
use parking_lot::Mutex;
use routing::{backpressure::Notice, connection::Connection};
use tokio::time::{Instant, sleep};

/// After this time the queue decides whether a sender keeps waiting; see [`budget::Drain::releases_overdue`].
const OVERDUE: Duration = Duration::from_secs(2);
/// Bounds of the time between two checks. A queue has several times this much work left when a ticket becomes ready.
const CHECK_MIN: Duration = Duration::from_millis(1);
const CHECK_MAX: Duration = Duration::from_millis(50);

/// Polls a ticket, so that queues need no list of their waiting senders.
pub(super) struct Waiter {
    ticket: Ticket,
    since: Instant,
    /// When the queue was last found to be moving, and how far it had drained then.
    checkpoint: (Instant, u64),
}

impl Waiter {
    pub fn new(ticket: Ticket) -> Waiter {
        let since = Instant::now();
        Waiter {
            checkpoint: (since, ticket.queue().drained()),
            ticket,
            since,
        }
    }

    /// The time until the next check; `None` once the sender may continue.
    pub fn next_pause(&mut self) -> Option<Duration> {
        if self.ticket.is_ready() {
            return None;
        }
        let (now, queue) = (Instant::now(), self.ticket.queue());
        let drained = queue.drained();
        if drained != self.checkpoint.1 {
            self.checkpoint = (now, drained);
        }
        if now >= self.since + OVERDUE && queue.releases_overdue(now - self.checkpoint.0) {
            return None;
        }
        Some(((now - self.since) / 4).clamp(CHECK_MIN, CHECK_MAX))
    }
}

/// The subscriptions, by address, whose publishers the peer of a link has been asked to pause. The lock keeps a pause and
/// its end in order.
#[derive(Default)]
pub(super) struct PausedSubscriptions(Mutex<HashSet<usize>>);

impl PausedSubscriptions {
    /// Pauses a subscription until the notice's ticket is ready. The pause is sent again for as long as messages arrive,
    /// because another subscriber of the same subject may have ended it.
    pub fn pause(self: &Arc<Self>, link: &Arc<Connection>, notice: Notice) {
        let mut paused = self.0.lock();
        notice.send(link, true);
        if !paused.insert(notice.sub.address()) {
            return;
        }
        let (this, link) = (self.clone(), link.clone());
        task_cpu::spawn("route", async move {
            let mut waiter = Waiter::new(notice.ticket.clone());
            while let Some(pause) = waiter.next_pause().filter(|_| !link.is_closed()) {
                sleep(pause).await;
            }
            let mut paused = this.0.lock();
            paused.remove(&notice.sub.address());
            notice.send(&link, false);
        });
    }
}

#[cfg(test)]
mod tests {
    use budget::{Pool, Queue};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sender_waits_for_a_slow_queue_but_not_for_a_stuck_one() {
        let queue = Queue::new(&Pool::unlimited().share("A"), 10);
        queue.push(100);
        let mut waiter = Waiter::new(queue.ticket().unwrap());
        for _ in 0..10 {
            queue.pop(1);
            tokio::time::advance(OVERDUE).await;
            assert_eq!(waiter.next_pause(), Some(CHECK_MAX));
        }
        tokio::time::advance(10 * OVERDUE).await;
        assert!(waiter.next_pause().is_none() && queue.is_stalled());
    }
}
