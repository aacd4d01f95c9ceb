//! Waits for the queues that a connection's messages have filled.

use std::{collections::HashSet, sync::Arc, time::Duration};

use budget::{STALL, Ticket};
use parking_lot::Mutex;
use routing::{backpressure::Notice, connection::Connection};
use tokio::time::{Instant, sleep};

/// Bounds of the time between two checks. A queue has several times this much work left when a ticket becomes ready.
const CHECK_MIN: Duration = Duration::from_millis(1);
const CHECK_MAX: Duration = Duration::from_millis(50);

/// Polls a ticket, so that queues need no list of their waiting senders.
pub(super) struct Waiter {
    ticket: Ticket,
    since: Instant,
}

impl Waiter {
    pub fn new(ticket: Ticket) -> Waiter {
        let since = Instant::now();
        Waiter { ticket, since }
    }

    /// The time until the next check; `None` once the sender may continue.
    pub fn next_pause(&self) -> Option<Duration> {
        (!self.ticket.is_ready()).then(|| (self.since.elapsed() / 4).clamp(CHECK_MIN, CHECK_MAX))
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
            let waiter = Waiter::new(notice.ticket.clone());
            let mut renewed = Instant::now();
            while let Some(pause) = waiter.next_pause().filter(|_| !link.is_closed()) {
                if renewed.elapsed() >= STALL / 4 {
                    renewed = Instant::now();
                    notice.send(&link, true);
                }
                sleep(pause).await;
            }
            let mut paused = this.0.lock();
            paused.remove(&notice.sub.address());
            notice.send(&link, false);
        });
    }
}
