//! Suspends the reads of a connection: for memory, for full queues, and for subscribers that lag.

use std::{sync::atomic::Ordering, time::Duration};

use routing::{
    backpressure::{Feedback, Lag},
    connection::traits,
};

use super::{Driver, Protocol, backpressure::Waiter};

/// A longer wait is interrupted to record activity, so that the sweeper does not consider the peer silent.
const WAIT_MAX: Duration = Duration::from_millis(500);

impl<P: Protocol> Driver<P> {
    /// Suspends reading. That also delays the peer's pongs, which must not count against it.
    pub(super) fn wait(&mut self, pause: Duration) {
        self.record_activity();
        self.connection.pings_out.store(0, Ordering::Relaxed);
        self.waiting = Some(Box::pin(tokio::time::sleep(pause.min(WAIT_MAX))));
    }

    pub(super) fn wait_for_memory(&mut self, pause: Duration) {
        self.connection.out.lock().share().add_paused(pause);
        self.wait(pause);
    }

    /// Suspends reading for another while, unless the queue that the connection waits for has room.
    pub(super) fn wait_for_queue(&mut self) {
        match self.waiter.as_ref().and_then(|waiter| waiter.next_pause()) {
            Some(pause) => self.wait_for_memory(pause),
            None => self.waiter = None,
        }
    }

    /// Pauses the publishers whose messages have filled a queue: this connection, or those behind it.
    #[cold]
    pub(super) fn apply_backpressure(&mut self, feedback: Feedback) {
        let sends_notices = self.connection.has_trait(traits::NOTICES);
        for notice in feedback.notices.into_iter().filter(|_| sends_notices) {
            let paused = self.paused_subscriptions.get_or_insert_default();
            paused.pause(&self.connection, notice);
        }
        // A link that accounts share never waits. A leafnode that has been sent notices waits only when memory is short,
        // because it may ignore them.
        let share = self.connection.out.lock().share().clone();
        let waits = |ticket: &budget::Ticket| {
            let is_scarce = share.is_congested() || ticket.backlog > share.queue_limit() / 2;
            !self.connection.is_shared() && (is_scarce || !sends_notices)
        };
        if let Some(ticket) = feedback.ticket.filter(waits) {
            self.waiter = Some(Box::new(Waiter::new(ticket)));
            if self.waiting.is_none() {
                self.wait_for_queue();
            }
        }
    }

    pub(super) fn pace(&mut self, lag: Lag, sent: usize) {
        if !self.protocol.stalls_on_slow_consumers() {
            return;
        }
        if lag == Lag::Critical {
            self.connection.stalls.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(pause) = self
            .pacing
            .after_read(lag, sent, || self.connection.age_us())
        {
            self.wait(pause);
        }
    }
}
