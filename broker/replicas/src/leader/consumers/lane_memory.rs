//! Bounds the memory that an account's consumers use to look ahead, so that it leaves space for the account's publishes.

use budget::{Pressure, Purpose};
use jetstream::consumer::LaneMemory;

use super::Consumer;
use crate::replica::Replica;

/// Lanes may grow until they take half as much as the account has left.
const HEADROOM_PER_LANE_BYTE: u64 = 2;
/// Lanes may always take this fraction of the account's state, so that a full account keeps fairness and priorities.
const STATE_PER_LANE_BYTE: u64 = 64;

impl Consumer {
    /// Tells the delivery what its lanes may take in the next run.
    pub(super) fn limit_lanes(&mut self, replica: &Replica) {
        if self.delivery.lane_bytes().is_none() {
            return;
        }
        let share = replica.memory_share();
        let own = self.lane_memory.get_or_insert_with(|| {
            replica
                .env
                .memory
                .lanes
                .share(share.account())
                .holding(Purpose::State)
        });
        // The other replicas hold the lanes too.
        let headroom = match replica.memory_pressure().0 {
            Pressure::None => share.headroom(),
            _ => 0,
        };
        self.delivery.set_lane_memory(LaneMemory {
            limit: (headroom / HEADROOM_PER_LANE_BYTE)
                .max(share.used(Purpose::State) / STATE_PER_LANE_BYTE),
            used_by_others: own
                .share()
                .used(Purpose::State)
                .saturating_sub(own.amount()),
        });
    }

    /// Counts the lanes right after a run, so that the next consumer of the same round sees them.
    pub(super) fn count_lanes(&self) {
        if let Some(own) = &self.lane_memory {
            own.set(self.delivery.lane_bytes().unwrap_or(0));
        }
    }
}
