//! When a consumer counts as inactive.

use super::{Delivery, Mode};
use crate::consumer::source::MessageSource;

/// Added to the inactivity threshold of a pull consumer, to cover the time between two fetches. nats-server adds at
/// least as much.
const PULL_GRACE_NS: i64 = 100_000_000;

impl Delivery {
    /// Restarts the inactivity period.
    pub fn mark_used(&mut self, now_ns: i64) {
        self.last_used_ns = now_ns;
    }

    /// Drops the pull requests whose client has gone. True if there were any.
    pub fn drop_abandoned_pulls(&mut self, source: &dyn MessageSource) -> bool {
        match &mut self.mode {
            Mode::Pull(pulls) => pulls.remove_uninterested(source),
            Mode::Push(_) => false,
        }
    }

    /// How long after [`inactive_since`](Delivery::inactive_since) the consumer is deleted. `None`
    /// if it has no threshold, and while a push consumer has a subscriber.
    pub fn inactivity_timeout_ns(&self) -> Option<i64> {
        let threshold_ns = self.config.expires_after_ns()?;
        match &self.mode {
            Mode::Push(push) => (!push.is_active()).then_some(threshold_ns),
            Mode::Pull(_) => Some(threshold_ns.saturating_add(PULL_GRACE_NS)),
        }
    }

    /// When the consumer was last in use, in nanoseconds since 1970; `None` while it is in use.
    pub fn inactive_since(&mut self, source: &dyn MessageSource) -> Option<i64> {
        self.drop_abandoned_pulls(source);
        match &self.mode {
            Mode::Push(push) => (!push.is_active()).then_some(self.last_used_ns),
            Mode::Pull(pulls) => {
                // A client may work on a message until its ack wait ends. Allow a second ack wait for another client to
                // fetch the message.
                let waits = self.state.pending().values().map(|pending| {
                    let wait_ns = self.config.ack_wait_of_ns(pending.deliveries);
                    pending.time_ns.saturating_add(wait_ns.saturating_mul(2))
                });
                pulls
                    .is_empty()
                    .then(|| waits.fold(self.last_used_ns, i64::max))
            }
        }
    }
}
