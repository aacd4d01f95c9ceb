//! What happens to the volumes and the brokers in one run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::NodeId;
use engine::verdict::witnesses::MAJORITY_WAIT;

use crate::dice::Dice;

/// How old the last announced mark is at most, under load.
const MARK_AGE_MAX: Duration = Duration::from_secs(1);
/// A copy that is older than this is known to be behind, because the original has announced another mark since.
const CLONE_AGE_MIN: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Runs,
    /// It keeps running, and reaches no other broker.
    Isolated,
    Restarted,
    /// It restarts from its snapshot.
    Restored,
    /// While it is down, its snapshot runs under another name.
    Cloned,
}

#[derive(Debug, Clone)]
pub(super) struct Disaster {
    /// The volumes that are snapshotted together, each time after a pause.
    pub snapshots: Vec<(Duration, Vec<NodeId>)>,
    /// A broker that is cut off from the last snapshot on, so that it witnesses nothing newer.
    pub cut_off: Option<NodeId>,
    /// The time from the last snapshot to the disaster.
    pub age: Duration,
    /// Each broker's fate, and when it is back.
    pub fates: BTreeMap<NodeId, (Fate, Duration)>,
    /// Whether a restored volume has a new ID.
    pub has_volume_ids: bool,
}

impl Disaster {
    pub(super) fn draw(seed: u64, nodes: &[NodeId]) -> Disaster {
        let mut dice = Dice::of(seed, "disaster");
        let millis = |dice: &mut Dice, low, high| Duration::from_millis(dice.between(low, high));
        // Any subset but the empty one.
        let subset = dice.between(1, (1 << nodes.len()) - 1);
        let has_clones = dice.percent(15);
        let is_simultaneous = dice.percent(40);
        let has_long_absence = dice.percent(30);
        let mut fates = BTreeMap::new();
        let mut snapshots: Vec<(Duration, Vec<NodeId>)> = Vec::new();
        for (place, node) in nodes.iter().enumerate() {
            let is_copied = subset >> place & 1 == 1;
            let fate = match is_copied {
                true if has_clones && dice.percent(70) => Fate::Cloned,
                true => Fate::Restored,
                false => [Fate::Runs, Fate::Isolated, Fate::Restarted][dice.roll(3) as usize],
            };
            let delay = match fate {
                Fate::Runs => Duration::ZERO,
                Fate::Isolated | Fate::Restarted if has_long_absence => {
                    MAJORITY_WAIT + millis(&mut dice, 15_000, 20_000)
                }
                _ if dice.percent(50) => millis(&mut dice, 0, 500),
                _ => millis(&mut dice, 500, 15_000),
            };
            fates.insert(*node, (fate, delay));
            match snapshots.last_mut() {
                _ if !is_copied => {}
                Some((_, together)) if is_simultaneous => together.push(*node),
                _ => {
                    let place = dice.roll(snapshots.len() as u64 + 1) as usize;
                    snapshots.insert(place, (millis(&mut dice, 100, 5_000), vec![*node]));
                }
            }
        }
        let age = match dice.percent(20) {
            true => millis(&mut dice, 0, 1_000),
            false => millis(&mut dice, 1_000, 10_000),
        };
        let has_volume_ids = dice.percent(30);
        let is_isolated = |(_, (fate, _)): &(&NodeId, &(Fate, Duration))| *fate == Fate::Isolated;
        let isolated = fates.iter().find(is_isolated).map(|(node, _)| *node);
        Disaster {
            snapshots,
            cut_off: isolated.filter(|_| !has_clones && dice.percent(50)),
            age: if has_clones { age + CLONE_AGE_MIN } else { age },
            fates,
            has_volume_ids,
        }
    }

    /// Whether the witnesses have seen a later mark than every snapshot has. Otherwise a difference may be real.
    pub(super) fn is_noticeable(&self) -> bool {
        self.has_volume_ids || self.age >= MARK_AGE_MAX
    }

    /// The brokers that a majority may start without, unaware of its rollback. They have not taken part.
    pub(super) fn absent_witnesses(&self) -> BTreeSet<NodeId> {
        let is_absent = |delay: &Duration| *delay > MAJORITY_WAIT && !self.has_volume_ids;
        let absent = self.fates.iter().filter(|(_, (_, delay))| is_absent(delay));
        absent.map(|(node, _)| *node).collect()
    }
}
