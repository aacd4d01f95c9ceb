//! Decides whether another lane fits.

use super::{LANE_BYTES, LaneScheduler};
use crate::consumer::scheduler::Context;
use crate::consumer::state::State;

/// The most that lanes may add to a consumer's encoded state, which has to fit into one command and one backup entry.
const MAX_ENCODED_LANE_BYTES: u64 = 24 << 20;
/// The number of lanes that a consumer may have whatever its account's memory.
const MIN_LANES: u64 = 16;

/// The memory for the lanes of all consumers of an account on one server.
#[derive(Clone, Copy, Debug)]
pub struct LaneMemory {
    pub limit: u64,
    pub used_by_others: u64,
}

impl LaneMemory {
    pub const UNLIMITED: LaneMemory = LaneMemory {
        limit: u64::MAX,
        used_by_others: 0,
    };
    pub const NONE: LaneMemory = LaneMemory {
        limit: 0,
        used_by_others: 0,
    };
}

/// The limit that keeps a lane from opening.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Shortage {
    Memory,
    Lanes,
}

/// The reason for a lane. The lesser needs get only a part of each limit, so that they leave space for new tenants.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// Its tenant and class have another lane queued, so a backlog would serve as well.
    Spare,
    /// Its key waits for another group's backlog. Without the lane, the later keys of its own group wait too.
    BehindBacklog,
    /// The cursor cannot reach later messages without it.
    LookAhead,
    /// Nothing can be delivered without it, so it opens even if memory is short.
    Delivery,
}

impl LaneScheduler {
    /// The memory that looking ahead takes, including the lanes of both copies of the state.
    pub(in crate::consumer) fn lane_bytes(&self, state: &State) -> u64 {
        let lanes = state
            .lanes()
            .map_or(0, |it| it.len() as u64 * LANE_BYTES + 2 * it.head_bytes());
        lanes + self.search_bytes + self.queues.memory_bytes()
    }

    /// The need for the first lane or the backlog of a tenant and class.
    pub(super) fn first_need(&self) -> Need {
        match self.queues.has_ready_head() {
            true => Need::LookAhead,
            false => Need::Delivery,
        }
    }

    pub(super) fn check_fits(
        &self,
        need: Need,
        key: &[u8],
        cx: &Context<'_>,
    ) -> Result<(), Shortage> {
        let Some(lanes) = cx.state.lanes() else {
            return Ok(());
        };
        let quarters = match need {
            Need::Spare => 2,
            Need::BehindBacklog => 3,
            Need::LookAhead | Need::Delivery => 4,
        };
        let fits = |used: u64, limit: u64| used < limit / 4 * quarters;
        if !fits(
            lanes.encoded_bytes() + key.len() as u64,
            MAX_ENCODED_LANE_BYTES,
        ) {
            return Err(Shortage::Lanes);
        }
        let has_memory = need == Need::Delivery
            || fits(lanes.len() as u64, MIN_LANES)
            || fits(
                cx.memory.used_by_others + self.lane_bytes(cx.state),
                cx.memory.limit,
            );
        has_memory.then_some(()).ok_or(Shortage::Memory)
    }

    /// Whether there is memory to cache a search between deliveries.
    pub(super) fn can_afford_a_search(&self, cx: &Context<'_>) -> bool {
        cx.memory.used_by_others + self.lane_bytes(cx.state) < cx.memory.limit / 4 * 3
    }
}
