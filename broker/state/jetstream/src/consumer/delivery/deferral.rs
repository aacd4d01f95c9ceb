//! Decides how long a delivery's progress may stay out of the log, so that many deliveries and acks share one entry.
//!
//! Progress may wait only if nothing depends on its commit, and if losing it merely repeats deliveries.

use crate::config::Retention;
use crate::consumer::config::AckPolicy;
use crate::consumer::progress::Fact;

use super::Delivery;

/// How long first deliveries and unconfirmed acks may wait. A crash can repeat the deliveries of this period.
const DELAY_NS: i64 = 50_000_000;
/// The same for the consumer of a mirror or source, whose stream tracks its own position.
const DIRECT_DELAY_NS: i64 = 1_000_000_000;
/// Progress stops waiting at this many deliveries and acks, which bounds the work of applying it.
const MAX_DEFERRED_FACTS: usize = 4096;

/// A summary of the facts that were recorded since the progress was last taken.
#[derive(Default)]
pub(super) struct Recorded {
    /// The number of facts before adjacent ones were merged.
    count: usize,
    finishes_messages: bool,
    is_urgent: bool,
}

impl Recorded {
    pub(super) fn add(&mut self, fact: &Fact, finishes_messages: bool) {
        self.count += 1;
        self.finishes_messages |= finishes_messages;
        self.is_urgent |= !matches!(
            fact,
            Fact::Delivered { .. }
                | Fact::Acked { .. }
                | Fact::AckedThrough { .. }
                | Fact::Purged { .. }
        );
    }
}

impl Delivery {
    /// Whether the working copy has changed since the progress was last taken.
    pub fn has_progress(&self) -> bool {
        !self.progress.is_empty()
    }

    /// How long the engine may wait before it calls [`Delivery::take_progress`]; `None` if it must call it now.
    pub fn progress_delay_ns(&self, retention: Retention) -> Option<i64> {
        let (config, recorded) = (&self.config, &self.recorded);
        // Readers and publishers see a removal only once it is committed.
        let removes_messages = recorded.finishes_messages && retention != Retention::Limits;
        // An ordered consumer's client detects repeats, and its deliveries leave nothing pending.
        let is_ordered = config.ack_policy == AckPolicy::None
            && (config.mem_storage || config.direct)
            && config.durable_name.is_empty();
        // The next leader enforces these settings from the deliveries in the log.
        let limits_deliveries = self.scheduler.lanes().is_some()
            || self.has_rate()
            || (config.max_deliver > 0 && !is_ordered);
        let is_full = recorded.count >= MAX_DEFERRED_FACTS && !is_ordered;
        let is_due = recorded.is_urgent || removes_messages || limits_deliveries || is_full;
        (self.has_progress() && !is_due).then_some(match is_ordered && config.direct {
            true => DIRECT_DELAY_NS,
            false => DELAY_NS,
        })
    }
}
