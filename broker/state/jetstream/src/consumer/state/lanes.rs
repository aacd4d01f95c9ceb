//! The replicated state of a consumer that delivers out of stream order.
//!
//! Such a consumer moves its cursor past messages that it cannot send yet. They wait in their
//! [lane](crate::consumer::Scheduling::lane_of). Only each lane's first message, its head, is recorded. The others are
//! found through the subject index.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;

use super::{Backlogs, Leases};
use crate::codec::{Damaged, Reader, Writer};
use crate::consumer::progress::{Hold, LaneKey, lane_key, sequence};

/// Estimated memory of a lane without its key, and of a hold.
const LANE_BYTES: u64 = 128;
const HOLD_BYTES: u64 = 32;
/// An upper bound on a lane's encoded size besides its key, for streams of up to 2^35 messages.
const ENCODED_LANE_BYTES: u64 = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lanes {
    /// The first waiting message of each lane. All of a lane's messages from its head up to the cursor are undelivered.
    heads: HashMap<LaneKey, u64, RandomState>,
    by_head: BTreeMap<u64, LaneKey>,
    key_bytes: u64,
    /// Pending messages that are not in flight.
    holds: BTreeMap<u64, Hold>,
    /// How many holds there are of each kind.
    hold_counts: [usize; Hold::ALL.len()],
    /// Encoded separately, because backups omit leases.
    pub(super) leases: Leases,
    /// Encoded separately, because the format gained them later. Each one counts as a lane.
    pub(crate) backlogs: Backlogs,
}

impl Lanes {
    /// The number of lanes and backlogs.
    pub fn len(&self) -> usize {
        self.by_head.len() + self.backlogs.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_head.is_empty() && self.backlogs.is_empty()
    }

    /// The sequence of a lane's first waiting message, which may have left the stream.
    pub fn head(&self, lane: &[u8]) -> Option<u64> {
        self.heads.get(lane).copied()
    }

    /// The lanes with their heads, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &LaneKey)> {
        self.by_head.iter().map(|(head, lane)| (*head, lane))
    }

    pub(super) fn oldest(&self) -> Option<(u64, &LaneKey)> {
        self.iter().next()
    }

    /// The lowest sequence that may wait in a lane or a backlog.
    pub fn oldest_head(&self) -> Option<u64> {
        let head = self.oldest().map(|(head, _)| head);
        head.into_iter()
            .chain(self.backlogs.oldest_position())
            .min()
    }

    pub fn holds(&self) -> &BTreeMap<u64, Hold> {
        &self.holds
    }

    pub fn hold_count(&self, hold: Hold) -> usize {
        self.hold_counts[hold as usize]
    }

    /// The memory of the lanes, without holds and leases.
    pub fn head_bytes(&self) -> u64 {
        self.len() as u64 * LANE_BYTES + self.key_bytes + self.backlogs.key_bytes
    }

    pub fn memory_bytes(&self) -> u64 {
        self.head_bytes() + self.holds.len() as u64 * HOLD_BYTES + self.leases.memory_bytes()
    }

    /// The bytes that the lanes add to an encoded state.
    pub fn encoded_bytes(&self) -> u64 {
        self.len() as u64 * ENCODED_LANE_BYTES + self.key_bytes + self.backlogs.key_bytes
    }

    /// Adds a lane. False if it exists, or if another one has this head.
    pub(super) fn open(&mut self, lane: LaneKey, head: u64) -> bool {
        if self.heads.contains_key(&lane) || self.by_head.contains_key(&head) {
            return false;
        }
        self.key_bytes += lane.len() as u64;
        self.heads.insert(Arc::clone(&lane), head);
        self.by_head.insert(head, lane);
        true
    }

    /// Gives the lane that starts at `head` its next head, or closes it. False if there is no such lane.
    pub(super) fn advance(&mut self, head: u64, next: Option<u64>) -> bool {
        let Some(lane) = self.by_head.remove(&head) else {
            return false;
        };
        match (next, self.heads.get_mut(&lane)) {
            (Some(next), Some(head)) => {
                *head = next;
                self.by_head.insert(next, lane);
            }
            _ => {
                self.key_bytes -= lane.len() as u64;
                self.heads.remove(&lane);
            }
        }
        if self.heads.len() < self.heads.capacity() / 8 {
            self.heads.shrink_to(2 * self.heads.len().max(16));
        }
        true
    }

    pub(super) fn set_hold(&mut self, stream_seq: u64, hold: Option<Hold>) {
        let former = match hold {
            Some(hold) => {
                self.hold_counts[hold as usize] += 1;
                self.holds.insert(stream_seq, hold)
            }
            None => self.holds.remove(&stream_seq),
        };
        if let Some(former) = former {
            self.hold_counts[former as usize] -= 1;
        }
    }

    pub(super) fn drop_holds_below(&mut self, stream_seq: u64) {
        while let Some((&oldest, _)) = self.holds.range(..stream_seq).next() {
            self.set_hold(oldest, None);
        }
    }

    /// Keeps the lanes that start at or before `last_seq`, and the holds of the messages that are pending.
    pub(super) fn restricted(self, last_seq: u64, is_pending: impl Fn(u64) -> bool) -> Lanes {
        let mut kept = Lanes::default();
        for (head, lane) in self.by_head {
            if head <= last_seq && !is_pending(head) {
                kept.open(lane, head);
            }
        }
        for (position, group) in self.backlogs.iter() {
            kept.backlogs
                .set(group, (position <= last_seq).then_some(position));
        }
        for (seq, hold) in self.holds {
            kept.set_hold(seq, is_pending(seq).then_some(hold));
        }
        kept
    }

    pub(crate) fn encode(&self, out: &mut Writer) {
        out.u64(self.by_head.len() as u64);
        for (head, lane) in self.iter() {
            out.u64(head);
            out.bytes(lane);
        }
        out.u64(self.holds.len() as u64);
        for (&stream_seq, &hold) in &self.holds {
            out.u64(stream_seq);
            Hold::write(out, Some(hold));
        }
    }

    /// Decodes the lanes. Memory use is proportional to the size of the input.
    pub(crate) fn decode(input: &mut Reader) -> Result<Lanes, Damaged> {
        let mut lanes = Lanes::default();
        for _ in 0..input.count(usize::MAX, "lane count")? {
            let head = sequence(input)?;
            if head == 0 || !lanes.open(lane_key(input)?, head) {
                return Err(input.damaged("lane"));
            }
        }
        for _ in 0..input.count(usize::MAX, "hold count")? {
            lanes.set_hold(sequence(input)?, Hold::read(input)?);
        }
        Ok(lanes)
    }
}
