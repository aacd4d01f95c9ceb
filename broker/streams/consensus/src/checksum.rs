//! The checksums of what a replica has applied, and what comparing them with those of its peers shows. No I/O.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// A replica keeps its checksums at the last two multiples of each of these. So replicas of a busy group have an index in
/// common, as long as they are less than the last one apart.
const STRIDES: [u64; 4] = [1, STRIDE_MIN, 1 << 10, 1 << 14];
/// Every replica takes a checksum at each multiple of this, however its batches fall.
pub(crate) const STRIDE_MIN: u64 = 64;

/// Condenses numbers into one. Releases must agree on it.
pub fn digest(words: &[u64]) -> u64 {
    words.iter().fold(0, |sum: u64, word| {
        let product = (sum ^ word)
            .wrapping_add(1)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 32)
    })
}

/// What a replica had applied at one index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checksum {
    pub index: u64,
    /// Of the entries since the one that began the checksum; `None` before that.
    pub log: Option<u64>,
    /// The [digest of the state](crate::Machine::digest), if the machine had one.
    pub state: Option<u64>,
}

impl Checksum {
    fn contradicts(&self, other: &Checksum) -> bool {
        let states = self.state.zip(other.state);
        self.log != other.log || states.is_some_and(|(own, theirs)| own != theirs)
    }
}

/// A replica's recent checksums, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recent(Vec<Checksum>);

impl Recent {
    pub(crate) fn push(&mut self, latest: Checksum) {
        self.0.retain(|kept| {
            let age = latest.index.saturating_sub(kept.index);
            let keeps = |stride: &u64| kept.index.is_multiple_of(*stride) && age < 2 * stride;
            age > 0 && STRIDES.iter().any(keeps)
        });
        self.0.push(latest);
    }

    pub(crate) fn latest(&self) -> Option<Checksum> {
        self.0.last().copied()
    }

    fn at(&self, index: u64) -> Option<Checksum> {
        self.0.iter().find(|it| it.index == index).copied()
    }
}

/// What a replica gives its peers to compare.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksums {
    pub(crate) recent: Recent,
    /// The index after the last entry that it has.
    pub(crate) next_index: u64,
    pub(crate) term: u64,
    /// The term and the leader whose entries it applies, which may be this replica.
    pub(crate) follows: Option<(u64, NodeId)>,
    /// The term and the leader whose log contradicts it, unless that term has passed.
    pub(crate) refuses: Option<(u64, NodeId)>,
}

/// How a replica compares with its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// Too few peers have an index in common with it.
    Unknown,
    /// It belongs to a majority that agrees on this checksum.
    Agrees(Checksum),
    /// It differs from a peer, and neither has a majority.
    Differs,
    /// A majority agrees on something else.
    Outvoted,
}

/// Compares `own`, which must have been taken before the peers were asked for theirs.
pub(crate) fn compare(
    (here, own): (NodeId, &Checksums),
    peers: &[(NodeId, Checksums)],
    voter_sets: &[BTreeSet<NodeId>],
) -> Comparison {
    let is_majority = |nodes: BTreeSet<NodeId>| {
        let holds = |voters: &BTreeSet<NodeId>| 2 * (voters & &nodes).len() > voters.len();
        !voter_sets.is_empty() && voter_sets.iter().all(holds)
    };
    let mut comparison = Comparison::Unknown;
    let followers = |leader| {
        let following = peers.iter().filter(|(_, it)| it.follows == Some(leader));
        BTreeSet::from_iter(following.map(|(node, _)| *node))
    };
    if let Some(refused) = own.refuses {
        if is_majority(followers(refused)) {
            return Comparison::Outvoted;
        }
        let has_majority = |leader| is_majority(&followers(leader) | &[here].into());
        if !own.follows.is_some_and(has_majority) {
            comparison = Comparison::Differs;
        }
    }
    // A leader has every entry that was committed up to its term. Without one, a shorter log is only behind.
    let applied = own.recent.latest().map_or(0, |it| it.index);
    let shorter = || peers.iter().filter(|(_, it)| it.next_index <= applied);
    if shorter().any(|(node, it)| it.follows == Some((it.term, *node)) && it.term >= own.term) {
        if is_majority(shorter().map(|(node, _)| *node).collect()) {
            return Comparison::Outvoted;
        }
        comparison = Comparison::Differs;
    }
    for checksum in own.recent.0.iter().rev() {
        let theirs = peers.iter();
        let theirs = theirs.filter_map(|(node, it)| Some((*node, it.recent.at(checksum.index)?)));
        let (differing, agreeing): (Vec<_>, Vec<_>) =
            theirs.partition(|(_, it)| it.contradicts(checksum));
        for (_, rival) in &differing {
            let supporters = differing.iter().filter(|(_, it)| !it.contradicts(rival));
            if is_majority(supporters.map(|(node, _)| *node).collect()) {
                return Comparison::Outvoted;
            }
        }
        let agreeing = agreeing.into_iter().map(|(node, _)| node).chain([here]);
        if comparison != Comparison::Unknown {
            continue;
        } else if is_majority(agreeing.collect()) {
            comparison = Comparison::Agrees(*checksum);
        } else if !differing.is_empty() {
            comparison = Comparison::Differs;
        }
    }
    comparison
}

#[cfg(test)]
mod tests {
    use super::Comparison::*;
    use super::*;

    fn checksum(index: u64, log: u64, state: Option<u64>) -> Checksum {
        let log = Some(digest(&[index, log]));
        Checksum { index, log, state }
    }

    /// A follower that has applied the entries up to `last` of one history, in batches of 64.
    fn follower(history: u64, last: u64) -> Checksums {
        let mut recent = Recent::default();
        for index in (0..last).step_by(STRIDE_MIN as usize).skip(1).chain([last]) {
            recent.push(checksum(index, history, None));
        }
        Checksums {
            recent,
            next_index: last + 1,
            term: 1,
            ..Checksums::default()
        }
    }

    /// The first of `replicas` compares itself with the others, in a group of `voters`.
    fn outcome(voters: u64, replicas: &[Checksums]) -> Comparison {
        let peers = Vec::from_iter((2..).map(NodeId).zip(replicas[1..].iter().cloned()));
        let voters = (1..=voters).map(NodeId).collect();
        compare((NodeId(1), &replicas[0]), &peers, &[voters])
    }

    #[test]
    fn only_a_majority_that_agrees_outvotes_a_replica() {
        let agrees = Agrees(checksum(9, 0, None));
        for (voters, histories, expected) in [
            (1, &[0][..], agrees),
            (2, &[0], Unknown),
            (2, &[0, 1], Differs),
            (3, &[0, 1], Differs),
            (3, &[0, 0, 1], agrees),
            (3, &[0, 1, 1], Outvoted),
            (3, &[0, 1, 2], Differs),
            (4, &[0, 0, 1, 1], Differs),
            (5, &[0, 1, 1], Differs),
            (5, &[0, 0, 1, 1, 1], Outvoted),
        ] {
            let replicas = Vec::from_iter(histories.iter().map(|it| follower(*it, 9)));
            assert_eq!(outcome(voters, &replicas), expected, "{histories:?}");
        }
    }

    #[test]
    fn a_change_of_members_needs_both_majorities() {
        let peers = [2, 3].map(|node| (NodeId(node), follower(1, 9)));
        let voter_sets = [&[1, 2, 3][..], &[1, 2, 3, 4, 5]];
        let voter_sets = voter_sets.map(|set| set.iter().copied().map(NodeId).collect());
        let own = follower(0, 9);
        assert_eq!(compare((NodeId(1), &own), &peers, &voter_sets), Differs);
        assert_eq!(compare((NodeId(1), &own), &peers, &[]), Differs);
    }

    #[test]
    fn replicas_of_a_busy_group_have_an_index_in_common() {
        for lag in [1, 63, 64, 1000, 16_000] {
            let last = 100_003;
            let peer = follower(1, last - lag);
            assert!(peer.recent.0.len() <= 2 * STRIDES.len());
            let replicas = [follower(0, last), peer.clone(), peer];
            assert_eq!(outcome(3, &replicas), Outvoted, "{lag}");
        }
    }

    #[test]
    fn states_count_where_both_replicas_know_theirs() {
        let with_state = |state| Checksums {
            recent: Recent(vec![checksum(9, 0, state)]),
            ..follower(0, 9)
        };
        let of = |states: [Option<u64>; 3]| outcome(3, &states.map(with_state));
        assert_eq!(of([Some(1), Some(2), Some(2)]), Outvoted);
        assert!(matches!(of([None, Some(2), Some(2)]), Agrees(_)));
        assert!(matches!(of([Some(1), None, Some(2)]), Agrees(_)));
    }

    #[test]
    fn a_longer_log_is_outvoted_only_under_a_current_leader() {
        for (leads, term, third_last, expected) in [
            (false, 1, 5, Unknown),
            (true, 0, 5, Unknown),
            (true, 1, 5, Outvoted),
            (true, 1, 9, Differs),
        ] {
            let second = Checksums {
                follows: leads.then_some((term, NodeId(2))),
                term,
                ..follower(0, 5)
            };
            let replicas = [follower(0, 9), second, follower(0, third_last)];
            assert_eq!(outcome(3, &replicas), expected);
        }
    }

    #[test]
    fn a_replica_that_refuses_a_leader_is_outvoted_only_if_a_majority_follows_it() {
        let [own, rival] = [1, 2].map(|node| Some((1, NodeId(node))));
        let agrees = Agrees(checksum(9, 0, None));
        for (third, expected) in [(rival, Outvoted), (None, Differs), (own, agrees)] {
            let replica = |follows, refuses| Checksums {
                follows,
                refuses,
                ..follower(0, 9)
            };
            let replicas = [
                replica(own, rival),
                replica(rival, None),
                replica(third, None),
            ];
            assert_eq!(outcome(3, &replicas), expected);
        }
    }

    #[test]
    fn the_digest_is_part_of_the_format() {
        assert_eq!(digest(&[0]), 0x9e37_79b9_e17d_05ac);
        assert_ne!(digest(&[1, 2]), digest(&[2, 1]));
    }
}
