//! Determines which streams have permanently lost their quorum while the meta group still has one. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeId;
use replicas::meta::StreamKey;
use replicas::peer::LogEnd;

/// A stream that is still assigned to former members.
#[derive(Debug, Clone)]
pub(crate) struct Affected {
    pub key: StreamKey,
    pub group: u64,
    /// The group's servers that were removed or replaced, or are being removed, and are offline.
    pub gone: BTreeSet<NodeId>,
    pub remaining: BTreeSet<NodeId>,
    pub founders: Vec<NodeId>,
}

/// A stream that can never elect a leader again.
#[derive(Debug, Clone)]
pub(crate) struct Loss {
    pub stream: Affected,
    /// The replica to continue from; `None` if all remaining ones are empty.
    pub survivor: Option<(NodeId, LogEnd)>,
    /// Every quorum included the survivor. So it has every committed entry, and a store that returns cannot outvote it.
    is_complete: bool,
    /// The remaining holders that have not responded. Any of them may have a newer log, or complete a quorum.
    pub silent: BTreeSet<NodeId>,
}

impl Affected {
    /// `None` if the stream can have a quorum.
    pub(crate) fn assess(self, ends: &BTreeMap<(u64, NodeId), LogEnd>) -> Option<Loss> {
        let end_of = |node: &NodeId| Some((*node, ends.get(&(self.group, *node))?));
        let silent = self.remaining.iter().filter(|node| end_of(node).is_none());
        let silent: BTreeSet<NodeId> = silent.copied().collect();
        let ends: Vec<_> = self.remaining.iter().filter_map(end_of).collect();
        let is_empty =
            |end: &LogEnd| end.index == 0 && end.voter_sets.iter().all(BTreeSet::is_empty);
        // The node ID decides ties, so that every meta leader chooses the same survivor.
        let logs = ends.iter().filter(|(_, end)| !is_empty(end));
        let newest = logs.max_by_key(|(node, end)| (end.term, end.index, *node));
        let can_elect = match newest {
            Some((_, best)) => {
                let may_vote = |node: &&NodeId| {
                    end_of(node).is_none_or(|(_, end)| end.former_end <= (best.term, best.index))
                };
                let has_majority = |voters: &BTreeSet<NodeId>| {
                    let remaining = voters.intersection(&self.remaining);
                    remaining.filter(may_vote).count() * 2 > voters.len()
                };
                let has_voters = !best.voter_sets.is_empty();
                has_voters && !is_replaying(best) && best.voter_sets.iter().all(has_majority)
            }
            None => self.founders.iter().any(|node| {
                self.remaining.contains(node) && end_of(node).is_none_or(|(_, it)| !it.has_voted)
            }),
        };
        if can_elect {
            return None;
        }
        // A replica that was in every quorum has all committed entries. Any further entries in a newer log were never
        // committed.
        let complete = ends.iter().find(|(node, end)| {
            is_in_every_quorum(*node, end)
                && !is_replaying(end)
                && newest.is_some_and(|(_, it)| it.voter_sets == end.voter_sets)
        });
        Some(Loss {
            stream: self,
            survivor: complete
                .or(newest)
                .map(|(node, end)| (*node, (*end).clone())),
            is_complete: complete.is_some(),
            silent,
        })
    }
}

/// Whether the replica left the group and was added again, and its new log has not yet reached the point at which it left.
fn is_replaying(end: &LogEnd) -> bool {
    (end.term, end.index) < end.former_end
}

fn is_in_every_quorum(node: NodeId, end: &LogEnd) -> bool {
    let needs_it = |voters: &BTreeSet<NodeId>| voters.len() <= 2 && voters.contains(&node);
    !end.voter_sets.is_empty() && end.voter_sets.iter().all(needs_it)
}

impl Loss {
    pub(crate) fn is_recoverable(&self, fenced: &BTreeSet<NodeId>) -> bool {
        self.silent.is_empty() && (self.is_complete || self.stream.gone.is_subset(fenced))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    fn end(term: u64, index: u64, voter_sets: &[&[u64]]) -> Option<LogEnd> {
        Some(LogEnd {
            term,
            index,
            voter_sets: voter_sets.iter().map(|voters| nodes(voters)).collect(),
            ..LogEnd::default()
        })
    }

    /// The holders from 1 on remain, with these answers. Those from 7 to 9 are gone.
    fn assess(has_founder: bool, answers: &[Option<LogEnd>]) -> Option<Loss> {
        let answers = (1..).map(NodeId).zip(answers);
        let stream = Affected {
            key: StreamKey::default(),
            group: 16,
            gone: nodes(&[7, 8, 9]),
            remaining: answers.clone().map(|(node, _)| node).collect(),
            founders: nodes(if has_founder { &[1] } else { &[7] })
                .into_iter()
                .collect(),
        };
        let ends = answers.filter_map(|(node, end)| Some(((16, node), end.clone()?)));
        stream.assess(&ends.collect())
    }

    fn survivor(answers: &[Option<LogEnd>]) -> Option<u64> {
        let loss = assess(false, answers).expect("the quorum is lost");
        assert!(!loss.is_recoverable(&nodes(&[7, 8])));
        assert!(loss.is_recoverable(&nodes(&[7, 8, 9])));
        loss.survivor.map(|(node, _)| node.0)
    }

    #[test]
    fn the_newest_log_survives() {
        let five: &[&[u64]] = &[&[1, 2, 7, 8, 9]];
        assert_eq!(survivor(&[end(2, 9, five), end(2, 8, five)]), Some(1));
        assert_eq!(survivor(&[end(2, 9, five), end(3, 8, five)]), Some(2));
        assert_eq!(survivor(&[end(0, 0, five), end(0, 0, &[])]), Some(1));
        assert_eq!(survivor(&[end(0, 0, &[])]), None);
        assert_eq!(survivor(&[]), None);
    }

    #[test]
    fn a_change_of_members_needs_both_majorities() {
        let changing: &[&[u64]] = &[&[1, 7], &[1, 2, 7]];
        assert_eq!(
            survivor(&[end(2, 9, changing), end(2, 8, changing)]),
            Some(1)
        );
    }

    #[test]
    fn a_stream_that_may_still_elect_a_leader_is_left_alone() {
        let (stale, current) = (end(2, 5, &[&[1, 7, 8]]), end(2, 9, &[&[1, 2, 8]]));
        assert!(assess(false, &[stale, current]).is_none());
        assert!(assess(true, &[end(0, 0, &[])]).is_none());
    }

    #[test]
    fn a_founder_that_has_voted_cannot_bootstrap_the_group() {
        let voted = end(0, 0, &[]).map(|end| LogEnd {
            has_voted: true,
            ..end
        });
        assert!(assess(true, &[voted]).is_some());
    }

    #[test]
    fn a_replica_that_replays_its_former_membership_needs_an_approval() {
        let replaying = |voters: &[u64]| {
            end(1, 50, &[voters]).map(|end| LogEnd {
                former_end: (1, 90),
                ..end
            })
        };
        assert_eq!(survivor(&[replaying(&[1, 7])]), Some(1));
        let three = replaying(&[1, 2, 7]);
        assert_eq!(survivor(&[three.clone(), three]), Some(2));
    }

    #[test]
    fn a_silent_holder_is_waited_for() {
        let loss = assess(false, &[end(2, 5, &[&[1, 7, 8]]), None]).unwrap();
        assert_eq!(loss.silent, nodes(&[2]));
        assert!(!loss.is_recoverable(&nodes(&[7, 8, 9])));
    }

    #[test]
    fn one_of_two_voters_is_preferred_to_a_learner() {
        let loss = assess(false, &[end(2, 9, &[&[1, 7]]), end(2, 10, &[&[1, 7]])]).unwrap();
        assert!(loss.is_recoverable(&nodes(&[])));
        assert_eq!(loss.survivor.unwrap().0, NodeId(1));
        // It was a voter long ago, and is catching up.
        assert_eq!(
            survivor(&[end(1, 3, &[&[1, 7]]), end(2, 90, &[&[2, 8, 9]])]),
            Some(2)
        );
    }

    #[test]
    fn a_survivor_that_was_in_every_quorum_needs_no_approval() {
        let is_recoverable = |voter_sets: &[&[u64]]| {
            let loss = assess(false, &[end(2, 9, voter_sets)]).unwrap();
            loss.is_recoverable(&nodes(&[]))
        };
        assert!(is_recoverable(&[&[1, 7]]));
        assert!(is_recoverable(&[&[1], &[1, 7]]));
        assert!(is_recoverable(&[&[1, 7], &[1, 8]]));
        assert!(!is_recoverable(&[&[7, 8]]));
        assert!(!is_recoverable(&[&[1, 7], &[7, 8]]));
        assert!(!is_recoverable(&[]));
    }
}
