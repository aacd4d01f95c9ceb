//! The memory of a delivery, and what it does when memory runs out. Its settings apply in full until the pressure on its
//! account's consumers is critical. From then on it keeps delivering, but stops growing.

use budget::Pressure;

use super::{Delivery, Mode};
use crate::consumer::action::Action;
use crate::consumer::progress::Hold;
use crate::consumer::scheduler::{LaneMemory, Scheduler, Shortage};
use crate::consumer::state::State;

/// Estimated memory of an unacknowledged message's deadline.
const DEADLINE_BYTES: u64 = 32;
/// How many unacknowledged messages a consumer may add once the pressure is critical. The fixed memory estimate of a
/// consumer already covers this many.
const PENDING_GROWTH_WHEN_CRITICAL: usize = 16;
/// How many retries may wait without a slot once the account may add no consumer. No setting has asked for their memory.
const DELAYED_WHEN_EXHAUSTED: usize = 1000;

/// Exists while the pressure is critical.
pub(super) struct Freeze {
    /// The limit on pending messages and leases.
    pending_max: usize,
    /// The last delivery before the consumer was last reported as held back.
    reported_seq: Option<u64>,
}

/// The memory of a delivery's own copy of the state, and of the deadlines.
fn working_bytes(state: &State) -> u64 {
    state.memory_bytes() + state.dead_letter_bytes() + state.pending().len() as u64 * DEADLINE_BYTES
}

impl Delivery {
    /// The memory that a new leader needs to deliver from this state. Every replica is charged for it.
    pub(crate) fn takeover_bytes(state: &State, is_scheduled: bool) -> u64 {
        match is_scheduled {
            true => working_bytes(state) + Scheduler::takeover_bytes(state),
            false => working_bytes(state),
        }
    }

    /// An estimate of the memory that grows with the undelivered and unacknowledged messages.
    pub fn memory_bytes(&self) -> u64 {
        let pulls = match &self.mode {
            Mode::Pull(pulls) => pulls.memory_bytes() as u64,
            Mode::Push(_) => 0,
        };
        let throttle = self.throttle.as_ref().map_or(0, |it| it.memory_bytes());
        self.scheduler.memory_bytes() + working_bytes(&self.state) + throttle + pulls
    }

    /// The part of [`Delivery::memory_bytes`] that its replica is not charged for already, such as waiting pulls.
    pub fn extra_bytes(&self) -> u64 {
        let charged = Delivery::takeover_bytes(&self.state, self.scheduler.lanes().is_some());
        self.memory_bytes().saturating_sub(charged)
    }

    pub fn set_memory_pressure(&mut self, pressure: Pressure) {
        self.is_memory_exhausted = pressure >= Pressure::Exhausted;
        let freeze = self.freeze.take().unwrap_or(Freeze {
            pending_max: self.unsettled() + PENDING_GROWTH_WHEN_CRITICAL,
            reported_seq: None,
        });
        self.freeze = (pressure == Pressure::Critical).then_some(freeze);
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
        self.freeze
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

    /// Reports that a receiver waits because the pressure is critical, once for each delivery that is delayed.
    pub(super) fn report_freeze(&mut self, out: &mut Vec<Action>) {
        let consumer_seq = self.state.delivered().consumer_seq;
        if self.is_held_by_memory()
            && let Some(freeze) = &mut self.freeze
            && freeze.reported_seq.replace(consumer_seq) != Some(consumer_seq)
        {
            out.push(Action::Refused { lacks_memory: true });
        }
    }
}
