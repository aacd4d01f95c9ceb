//! The positions from which the messages of a tenant and class wait without a lane for each key.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::{Damaged, Reader, Writer};
use crate::consumer::progress::{LaneKey, lane_key, sequence};

/// All messages of a [group](crate::consumer::Scheduling::group_of) from its position on are undelivered. The message
/// at a position may have left the stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backlogs {
    positions: BTreeMap<LaneKey, u64>,
    by_position: BTreeSet<(u64, LaneKey)>,
    pub(super) key_bytes: u64,
}

impl Backlogs {
    pub fn len(&self) -> usize {
        self.positions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    pub fn position(&self, group: &[u8]) -> Option<u64> {
        self.positions.get(group).copied()
    }

    /// The groups with their positions, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &LaneKey)> {
        self.by_position
            .iter()
            .map(|(position, group)| (*position, group))
    }

    pub fn oldest_position(&self) -> Option<u64> {
        self.by_position.first().map(|(position, _)| *position)
    }

    pub(super) fn set(&mut self, group: &LaneKey, position: Option<u64>) {
        if let Some((group, former)) = self.positions.remove_entry(group) {
            self.key_bytes -= group.len() as u64;
            self.by_position.remove(&(former, group));
        }
        if let Some(position) = position {
            self.key_bytes += group.len() as u64;
            self.positions.insert(group.clone(), position);
            self.by_position.insert((position, group.clone()));
        }
    }

    pub(crate) fn encode(&self, out: &mut Writer) {
        out.u64(self.len() as u64);
        for (position, group) in self.iter() {
            out.u64(position);
            out.bytes(group);
        }
    }

    /// Decodes the backlogs. Memory use is proportional to the size of the input.
    pub(crate) fn decode(input: &mut Reader) -> Result<Backlogs, Damaged> {
        let mut backlogs = Backlogs::default();
        for _ in 0..input.count(usize::MAX, "backlog count")? {
            let (position, group) = (sequence(input)?, lane_key(input)?);
            if position == 0 || backlogs.position(&group).is_some() {
                return Err(input.damaged("backlog"));
            }
            backlogs.set(&group, Some(position));
        }
        Ok(backlogs)
    }
}
