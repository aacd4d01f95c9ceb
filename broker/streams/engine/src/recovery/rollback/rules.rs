//! What a store that was rolled back concludes from the logs of one group. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use consensus::{Floor, LogReport, NodeId, Position, ReplicaReport};

/// The logs of one group on the servers that have answered. A server without one has the default report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Logs(pub BTreeMap<NodeId, LogReport>);

/// What the current meta state says about a stream.
#[derive(Debug, Clone, Default)]
pub(super) struct Placement {
    /// The members that hold it.
    pub holders: BTreeSet<NodeId>,
    /// It is still assigned to a former member, so [`super::super::streams`] restores its quorum if necessary.
    pub has_lost_holder: bool,
    /// No member is silent, so no other log of it exists.
    pub is_survey_complete: bool,
}

/// What a group needs before its newest log can lead. Volumes from different moments can disagree with the meta state
/// about the group's members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Repair {
    /// These servers must hold the stream again: they have its newest log, or still vote in it.
    Readmit(BTreeSet<NodeId>),
    /// The newest log, which has these voters, must continue as the only one.
    ContinueAlone(NodeId, Vec<BTreeSet<NodeId>>),
    /// No server has any of its log.
    Recreate,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outlook {
    /// The group has a leader, or can elect one.
    Sound,
    /// A holder has not answered, or is muted.
    Unknown,
    Needs(Repair),
}

impl Logs {
    fn replica(&self, node: NodeId) -> Option<&ReplicaReport> {
        self.0.get(&node)?.replica.as_ref()
    }

    fn is_taking_part(&self, node: NodeId) -> bool {
        self.replica(node).is_some_and(|it| !it.is_muted)
    }

    pub(super) fn end(&self, node: NodeId) -> Option<Position> {
        self.0.get(&node)?.end
    }

    fn voters(&self, node: NodeId) -> BTreeSet<NodeId> {
        let sets = self.replica(node).into_iter().flat_map(|it| &it.voter_sets);
        sets.flatten().copied().collect()
    }

    /// The node ID decides ties, so that every server chooses the same one.
    fn newest(&self, nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
        nodes
            .into_iter()
            .max_by_key(|node| (self.end(*node), *node))
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        let leaders = self
            .0
            .iter()
            .filter(|(node, _)| self.replica(**node).is_some_and(|it| it.is_leader));
        leaders
            .max_by_key(|(_, log)| log.term)
            .map(|(node, _)| *node)
    }

    /// The highest term and the newest log of all.
    pub(super) fn maximum(&self) -> Floor {
        Floor {
            term: self.0.values().map(|log| log.term).max().unwrap_or(0),
            end: self.0.values().filter_map(|log| log.end).max(),
        }
    }

    /// The other holders that have no running replica to report on.
    pub(super) fn silent(
        &self,
        placement: &Placement,
        here: NodeId,
    ) -> impl Iterator<Item = NodeId> {
        let holders = placement.holders.iter().copied();
        holders.filter(move |node| *node != here && self.replica(*node).is_none())
    }

    /// A floor for a stream's replica. Whatever it has forgotten, it promised to another holder, so all must answer.
    pub(super) fn stream_floor(&self, placement: &Placement, here: NodeId) -> Option<Floor> {
        self.silent(placement, here)
            .next()
            .is_none()
            .then(|| self.maximum())
    }

    /// The same for the meta group, whose members are those in its newest log. A learner's log does not count, because
    /// it could not be elected.
    pub(super) fn meta_floor(
        &self,
        here: NodeId,
        is_lost: impl Fn(NodeId) -> bool,
    ) -> Option<Floor> {
        let voting = self
            .0
            .keys()
            .copied()
            .filter(|node| self.voters(*node).contains(node));
        let newest = self.newest(voting)?;
        let voters = self.voters(newest);
        let has_responded = |node: &&NodeId| **node == here || self.replica(**node).is_some();
        let (responding, silent): (Vec<&NodeId>, Vec<_>) = voters.iter().partition(has_responded);
        let is_complete =
            responding.len() > silent.len() && silent.iter().all(|node| is_lost(**node));
        is_complete.then(|| Floor {
            end: self.end(newest),
            ..self.maximum()
        })
    }

    /// Whether a stream that this server does not hold can do without the log that it may have here.
    pub(super) fn is_dispensable(&self, placement: &Placement, here: NodeId) -> bool {
        let running = placement
            .holders
            .iter()
            .copied()
            .filter(|it| self.replica(*it).is_some());
        let has_moved_on =
            |holder| self.end(holder) >= self.end(here) && !self.voters(holder).contains(&here);
        self.end(here).is_none() || self.newest(running).is_some_and(has_moved_on)
    }

    pub(super) fn outlook(&self, placement: &Placement) -> Outlook {
        let holders = &placement.holders;
        let newest = self.newest(self.0.keys().copied());
        let newest_held = self.newest(holders.iter().copied());
        let mut strays = newest_held
            .map(|node| self.voters(node))
            .unwrap_or_default();
        // These would count towards a quorum, until they are deleted for not being assigned.
        strays.retain(|node| !holders.contains(node) && self.is_taking_part(*node));
        if strays.is_empty() && self.leader().is_some_and(|it| holders.contains(&it)) {
            return Outlook::Sound;
        }
        if !holders.iter().all(|node| self.is_taking_part(*node)) {
            return Outlook::Unknown;
        }
        let held_end = newest_held.and_then(|node| self.end(node));
        strays.extend(newest.filter(|node| self.end(*node) > held_end));
        if !strays.is_empty() {
            return Outlook::Needs(Repair::Readmit(strays));
        }
        if placement.has_lost_holder || holders.iter().any(|it| self.can_be_elected(*it, holders)) {
            return Outlook::Sound;
        }
        match newest_held.filter(|_| held_end.is_some()) {
            Some(node) => {
                let voter_sets = self.replica(node).map(|it| it.voter_sets.clone());
                Outlook::Needs(Repair::ContinueAlone(node, voter_sets.unwrap_or_default()))
            }
            None if placement.is_survey_complete => Outlook::Needs(Repair::Recreate),
            None => Outlook::Unknown,
        }
    }

    fn can_be_elected(&self, candidate: NodeId, holders: &BTreeSet<NodeId>) -> bool {
        let end = self.end(candidate);
        let supports = |node: &&NodeId| {
            let floor = self.replica(**node).and_then(|it| it.floor);
            holders.contains(node) && self.end(**node).max(floor) <= end
        };
        let has_majority =
            |voters: &BTreeSet<NodeId>| voters.iter().filter(supports).count() * 2 > voters.len();
        let mut voter_sets = self
            .replica(candidate)
            .into_iter()
            .flat_map(|it| &it.voter_sets);
        self.voters(candidate).contains(&candidate)
            && supports(&&candidate)
            && voter_sets.all(has_majority)
    }
}

#[cfg(test)]
mod tests;
