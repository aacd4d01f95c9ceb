//! Bounds the memory that an account's consumers use to look ahead, so that it leaves space for the account's publishes.

use budget::{Holding, Pressure, Purpose};
use jetstream::consumer::LaneMemory;

use super::Consumer;
use crate::replica::Replica;

/// Lanes may grow until they take half as much as the account has left.
const HEADROOM_PER_LANE_BYTE: u64 = 2;
/// Lanes may always take this fraction of the account's state, so that a full account keeps fairness and priorities.
const STATE_PER_LANE_BYTE: u64 = 64;

/// One consumer's part of its account's lanes.
pub(super) struct LaneCharges {
    all: Holding,
    /// Those within three quarters of the limit when they were opened. They stay open if the limit falls, and must not
    /// use up the last quarter, which is for new tenants.
    granted: Holding,
    /// The value that `granted` may grow to in the current run.
    grantable: u64,
}

impl Consumer {
    /// Tells the delivery what its lanes may take in the next run.
    pub(super) fn limit_lanes(&mut self, replica: &Replica) {
        if self.delivery.lane_bytes().is_none() {
            return;
        }
        let share = replica.memory_share();
        let own = self.lane_memory.get_or_insert_with(|| {
            let lanes = replica.env.memory.lanes.share(share.account());
            LaneCharges {
                all: lanes.holding(Purpose::State),
                granted: lanes.holding(Purpose::Caches),
                grantable: 0,
            }
        });
        // The other replicas hold the lanes too.
        let headroom = match replica.consumer_pressure().0 {
            Pressure::None => share.consumer_headroom(),
            _ => 0,
        };
        let limit =
            (headroom / HEADROOM_PER_LANE_BYTE).max(share.state_bytes() / STATE_PER_LANE_BYTE);
        let lanes = own.all.share();
        let used_by_others = lanes.used(Purpose::State).saturating_sub(own.all.amount());
        own.grantable = (limit / 4 * 3).saturating_sub(used_by_others);
        self.delivery.set_lane_memory(LaneMemory {
            limit: limit.max(lanes.used(Purpose::Caches) + limit / 4),
            used_by_others,
        });
    }

    /// Counts the lanes right after a run, so that the next consumer of the same round sees them.
    pub(super) fn count_lanes(&self) {
        if let Some(own) = &self.lane_memory {
            let bytes = self.delivery.lane_bytes().unwrap_or(0);
            own.all.set(bytes);
            own.granted
                .set(bytes.min(own.grantable.max(own.granted.amount())));
        }
    }
}
