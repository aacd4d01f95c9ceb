//! Finds the groups that have been idle for a while, which is a good time for a checkpoint.

use std::collections::BTreeMap;

use consensus::GroupId;

/// A group counts as idle after this many checks without growth of its log: two seconds.
const LOOKS: u32 = 8;

/// The watched logs, each with its next index and the number of checks for which that has not changed.
#[derive(Default)]
pub(super) struct Quiet(BTreeMap<GroupId, (u64, u32)>);

impl Quiet {
    /// Takes the logs that are worth a checkpoint, with their next index. Returns the groups that have just become
    /// idle. A group is not returned again until its log grows.
    pub(super) fn look(&mut self, logs: impl Iterator<Item = (GroupId, u64)>) -> Vec<GroupId> {
        let before = std::mem::take(&mut self.0);
        let seen = logs.map(|(group, next)| {
            let same = before.get(&group).filter(|(seen, _)| *seen == next);
            (group, (next, same.map_or(0, |(_, looks)| looks + 1)))
        });
        self.0 = seen.collect();
        let left_alone = self.0.iter().filter(|(_, (_, looks))| *looks == LOOKS);
        left_alone.map(|(group, _)| *group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_left_alone_when_its_log_has_not_grown_for_a_while() {
        let (busy, idle) = (GroupId(1), GroupId(2));
        let mut quiet = Quiet::default();
        let mut look = |next| quiet.look([(busy, next), (idle, 7)].into_iter());
        for next in 0..u64::from(LOOKS) {
            assert_eq!(look(next), []);
        }
        assert_eq!(look(100), [idle]);
        assert_eq!(look(101), [], "once is enough");
    }
}
