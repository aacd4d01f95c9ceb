//! Compares this server's replicas with the committed meta state.
//!
//! The reconciler corrects the differences, and the health reports and metrics show them.

use std::collections::BTreeSet;

use consensus::{Group, GroupId, NodeId};
use replicas::meta::{Assignment, StreamKey};
use replicas::replica::Replica;

use super::Cluster;
use super::offline::Reason;

/// The first difference between a stream's replica on this server and its assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Drift {
    /// The replica is open, but this server is no longer a member, so its meta state is not authoritative.
    Excluded,
    /// This group's replica is here, but its stream is deleted or assigned to other servers.
    Unassigned { group: u64 },
    /// The replica is out of service, and waits for its next recovery attempt.
    Offline { group: u64, reason: Reason },
    /// The replica is assigned but not open.
    Missing,
    /// The replica has stopped, and is not marked as offline yet.
    Failed(String),
    /// The replica has not been given the current assignment.
    Outdated,
    /// The stream's log has another configuration or assignment version, or is too busy to be checked.
    Config,
    /// The Raft members are not the assigned ones, or the meta state has not recorded that they are.
    Members,
}

/// The streams that are assigned to this server or have a replica here.
pub fn streams(cluster: &Cluster) -> BTreeSet<StreamKey> {
    let here = cluster.env.node();
    let mut keys = cluster.registry.keys();
    cluster.meta.read(|meta| {
        let held = meta.streams().iter().filter(|it| it.is_held_by(here));
        keys.extend(held.map(Assignment::key));
    });
    keys
}

/// Those of [`streams`] whose replica is offline or not open, and all of them on an excluded server. It is much cheaper
/// than calling [`compare`] for each.
pub fn out_of_service(cluster: &Cluster) -> BTreeSet<StreamKey> {
    if cluster.member.exclusion().is_some() {
        return streams(cluster);
    }
    let here = cluster.env.node();
    let offline = cluster.registry.offline.keys();
    let mut keys = cluster.meta.read(|meta| {
        let all = meta.streams().with_keys();
        let held = all.filter(|(_, stream)| stream.is_held_by(here));
        let groups = held.map(|(key, stream)| (key, stream.group));
        cluster.registry.lacking(groups)
    });
    keys.extend(offline);
    keys
}

/// `None` if the stream is as the meta state says. It never waits for a replica's state, which a long apply may hold.
pub fn compare(cluster: &Cluster, key: &StreamKey) -> Option<Drift> {
    let local = cluster.registry.get(&key.0, &key.1);
    if cluster.member.exclusion().is_some() {
        return local.map(|_| Drift::Excluded);
    }
    let offline = cluster.registry.offline.get(key);
    let (assigned, is_outdated) = cluster.meta.read(|meta| {
        let stream = meta.stream(&key.0, &key.1);
        let assigned = stream.filter(|it| it.is_held_by(cluster.env.node()));
        let is_outdated = local
            .as_ref()
            .is_some_and(|local| assigned != Some(&*local.replica.assignment()));
        (assigned.map(|it| it.group), is_outdated)
    });
    let open = local.as_ref().map(|local| local.replica.id());
    let mut present = open.into_iter().chain(offline.as_ref().map(|it| it.0));
    // A diverged replica is set aside first, also if its stream has moved away.
    let is_kept = |group: u64| {
        let exists = || {
            cluster
                .meta
                .assignment(key)
                .is_some_and(|it| it.group == group)
        };
        cluster.env.consensus.has_diverged(GroupId(group)) && exists()
    };
    if let Some(group) = present.find(|group| Some(*group) != assigned && !is_kept(*group)) {
        return Some(Drift::Unassigned { group });
    }
    if let Some((group, reason)) = offline {
        return Some(Drift::Offline { group, reason });
    }
    let Some(replica) = local.as_ref().map(|local| &local.replica) else {
        return assigned.map(|_| Drift::Missing);
    };
    if let Some(reason) = replica.stop_reason() {
        Some(Drift::Failed(reason))
    } else if is_outdated {
        Some(Drift::Outdated)
    } else if replica.try_read(|machine| replica.has_assigned_config(machine)) != Some(true) {
        Some(Drift::Config)
    } else {
        (!has_assigned_members(replica)).then_some(Drift::Members)
    }
}

pub fn has_assigned_config(replica: &Replica) -> bool {
    replica.read(|machine| replica.has_assigned_config(machine))
}

pub fn has_assigned_members(replica: &Replica) -> bool {
    let (desired, is_moving): (BTreeSet<NodeId>, _) = {
        let assignment = replica.assignment();
        let desired = assignment.replicas.iter().copied().collect();
        (desired, assignment.moving.is_some())
    };
    let replicated = replica.group().filter(|group| group.is_replicated());
    !is_moving && replicated.is_none_or(|group| has_members(group, &desired))
}

/// Whether a group has exactly these voters, no learners, and no membership change under way.
pub fn has_members(group: &Group, voters: &BTreeSet<NodeId>) -> bool {
    group.voter_sets() == std::slice::from_ref(voters) && group.members().learners.is_empty()
}
