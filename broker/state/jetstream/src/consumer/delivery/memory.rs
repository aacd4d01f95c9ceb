//! What a consumer does when memory runs out. Its settings apply in full until its account is overdrawn. From then on
//! it keeps delivering, but stops growing.

use budget::Pressure;

use super::Delivery;
use crate::consumer::action::Action;
use crate::consumer::progress::Hold;
use crate::consumer::scheduler::{LaneMemory, Shortage};

/// How many unacknowledged messages a consumer may add once its account is overdrawn. The fixed memory estimate of a
/// consumer already covers this many.
const PENDING_GROWTH_WHEN_OVERDRAWN: usize = 16;
/// How many retries may wait without a slot once the account may add no state. No setting has asked for their memory.
const DELAYED_WHEN_EXHAUSTED: usize = 1000;

/// Exists while the account's memory is overdrawn.
pub(super) struct Overdraft {
    /// The limit on pending messages and leases.
    pending_max: usize,
    /// The last delivery before the consumer was last reported as held back.
    reported_seq: Option<u64>,
}

impl Delivery {
    pub fn set_memory_pressure(&mut self, pressure: Pressure) {
        self.is_memory_exhausted = pressure >= Pressure::Exhausted;
        let overdraft = self.overdraft.take().unwrap_or(Overdraft {
            pending_max: self.unsettled() + PENDING_GROWTH_WHEN_OVERDRAWN,
            reported_seq: None,
        });
        self.overdraft = (pressure == Pressure::Overdrawn).then_some(overdraft);
    }

    /// Limits how far the consumer looks ahead.
    pub fn set_lane_memory(&mut self, memory: LaneMemory) {
        self.lane_memory = memory;
    }

    /// The consumer's use of its account's [`LaneMemory`]. `None` without scheduling settings.
    pub fn lane_bytes(&self) -> Option<u64> {
        Some(self.scheduler.lanes()?.lane_bytes(&self.state))
    }

    fn unsettled(&self) -> usize {
        self.state.pending().len() + self.state.lease_count()
    }

    pub(super) fn lacks_memory_for_pending(&self) -> bool {
        self.overdraft
            .as_ref()
            .is_some_and(|it| self.unsettled() >= it.pending_max)
    }

    pub(super) fn lacks_memory_for_retries(&self) -> bool {
        self.is_memory_exhausted && self.state.hold_count(Hold::Delayed) >= DELAYED_WHEN_EXHAUSTED
    }

    /// Whether a lack of memory delays a message that the settings would allow.
    pub(super) fn is_held_by_memory(&self) -> bool {
        let shortage = self.scheduler.lanes().and_then(|lanes| lanes.shortage());
        shortage == Some(Shortage::Memory)
            || (self.lacks_memory_for_retries() && !self.has_slot())
            || (self.lacks_memory_for_pending()
                && self.has_slot()
                && self.scheduler.num_pending() > 0)
    }

    /// Reports that a receiver waits because the account is overdrawn, once for each delivery that is delayed.
    pub(super) fn report_overdraft(&mut self, out: &mut Vec<Action>) {
        let consumer_seq = self.state.delivered().consumer_seq;
        if self.is_held_by_memory()
            && let Some(overdraft) = &mut self.overdraft
            && overdraft.reported_seq.replace(consumer_seq) != Some(consumer_seq)
        {
            out.push(Action::Refused { lacks_memory: true });
        }
    }
}
