//! The one decision whether a store serves, waits, rebuilds, is set aside or is refused. No I/O.
//!
//! The server decides before it opens the store, and the engine while it runs. Each fills in the [`Facts`] that it
//! has, and acts on the [`Verdict`]. Health checks, the operator and `weir doctor` show the same value.

mod explanation;
#[cfg(test)]
mod tests;
pub mod witnesses;

use std::collections::BTreeSet;
use std::path::PathBuf;

use consensus::NodeId;
use consensus::formation::ClusterId;
use replicas::foreign::{ForeignStore, StoreState};
use replicas::peer::Exclusion;
use replicas::witness::{Fenced, Twin};

/// What is known about a store. The default is a standalone one without a problem.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub name: String,
    pub node: NodeId,
    /// The server is configured as a member of a cluster.
    pub is_clustered: bool,
    pub cluster: Option<ClusterId>,
    /// A part that the store needs, and has lost.
    pub missing_part: Option<PathBuf>,
    /// The file that records that the store has run beside a copy of itself.
    pub duplicate_mark: Option<PathBuf>,
    /// The cluster and the survivor of a forced recovery that the configuration approves.
    pub recovery: Option<(ClusterId, String)>,
    /// The clusters that the configuration fences.
    pub configured_fences: BTreeSet<ClusterId>,
    pub reported_fences: BTreeSet<Fenced>,
    pub state: StoreState,
    pub foreign_stores: Vec<ForeignStore>,
    pub twins: Vec<Twin>,
    /// The server name that the store had before this start, if that was another.
    pub former_name: Option<String>,
    pub exclusion: Option<Exclusion>,
    /// The meta group's replica differs from a majority.
    pub has_diverged: bool,
    /// The outcome of [`witnesses::assess`].
    pub witnessed: Verdict,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Verdict {
    #[default]
    Serve,

    /// Refused: a part of the store is missing.
    Incomplete(PathBuf),
    /// Refused: a copy of the store is running, and was chosen.
    Duplicate,
    /// Refused: that happened in an earlier start, which left this file.
    MarkedDuplicate(PathBuf),

    /// Set aside: its cluster has continued without it.
    Fenced,
    /// Set aside: it has no streams, and this server is of a cluster that a forced recovery has made.
    Superseded(String),
    /// Set aside: it is an older copy of this server's store.
    CopyOf(String),
    /// Set aside: its history has forked from that of this server, which leads the cluster.
    Forked(String),
    /// Set aside: its cluster metadata differs from that of the others.
    Diverged,

    /// Waits for these members. Once a majority has answered, it does so for this many seconds.
    AwaitsMembers(Vec<String>, Option<u64>),
    /// Waits: its history has forked from that of these servers, and neither side has a leader.
    AwaitsMajority(Vec<String>),
    /// Waits: it is an older copy of this server's store, in a cluster without a leader.
    AwaitsOriginal(String),
    /// Waits: it was rolled back, and these members may have newer logs.
    RolledBack(Rollback, Vec<String>),
    /// Waits: the store is empty, and may only join the cluster that exists.
    AwaitsCluster,
    Excluded(Exclusion),
    /// Waits: it has no streams, and another cluster has some. This explains the conflict.
    Suspended(String),

    /// Rebuilds: it was rolled back. This many streams have yet to catch up, some of them waiting for these servers.
    CatchingUp(usize, Vec<String>),
    /// Rebuilds: it is the survivor of a forced recovery.
    Survivor,
}

/// How a store is known to have been rolled back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rollback {
    /// This server has seen it further ahead.
    Witnessed(String),
    /// It is on another volume than at its last start.
    NewVolume,
    /// It was not stopped in order, and had a sync interval.
    Unsynced,
    /// It had not caught up when it was last stopped.
    Unfinished,
}

/// The first rule that applies decides.
pub fn decide(facts: &Facts) -> Verdict {
    if let Some(part) = &facts.missing_part {
        return Verdict::Incomplete(part.clone());
    }
    let of_cluster = facts.is_clustered.then(|| leave(facts)).flatten();
    match (of_cluster, &facts.duplicate_mark) {
        (Some(Verdict::Fenced), _) => Verdict::Fenced,
        (_, Some(mark)) => Verdict::MarkedDuplicate(mark.clone()),
        (Some(verdict), None) => verdict,
        (None, None) => stay(facts),
    }
}

/// The verdicts that end the store's present membership.
fn leave(facts: &Facts) -> Option<Verdict> {
    let is_reported = |fenced| facts.reported_fences.contains(&fenced);
    let is_refused = is_reported(Fenced::Duplicate(facts.node));
    let Some(cluster) = facts.cluster else {
        return is_refused.then_some(Verdict::Duplicate);
    };
    // Before a recovery, so that a copy of the survivor's store does not become a second cluster.
    if is_reported(Fenced::Cluster(cluster)) || is_reported(Fenced::Store(facts.node)) {
        return Some(Verdict::Fenced);
    }
    if let Some(twin) = better_twin(facts) {
        return Some(match twin.name == facts.name {
            // With an empty store, it would replace its namesake when that restarts.
            true => Verdict::Duplicate,
            false => Verdict::CopyOf(twin.name.clone()),
        });
    }
    if is_refused {
        let original = facts
            .former_name
            .clone()
            .filter(|_| facts.state.waits_at.is_some());
        return Some(original.map_or(Verdict::Duplicate, Verdict::CopyOf));
    }
    if facts.recovery == Some((cluster, facts.name.clone())) {
        return Some(Verdict::Survivor);
    }
    if facts.configured_fences.contains(&cluster) {
        return Some(Verdict::Fenced);
    }
    let mut foreign = facts.foreign_stores.iter();
    if let Some(successor) = foreign.find(|store| store.supersedes(facts.state)) {
        return Some(Verdict::Superseded(successor.server.clone()));
    }
    facts.has_diverged.then_some(Verdict::Diverged)
}

/// A copy that this store yields to. A store that has entered its cluster yields only when its peers refuse it.
fn better_twin(facts: &Facts) -> Option<&Twin> {
    let own = facts.state.waits_at?;
    let is_better = |theirs| theirs > own || theirs == own && facts.former_name.is_some();
    let mut twins = facts.twins.iter();
    twins.find(|twin| twin.waits_at.is_none_or(is_better))
}

fn stay(facts: &Facts) -> Verdict {
    let Some(cluster) = facts.cluster else {
        let is_awaited = facts.recovery.is_some() || !facts.reported_fences.is_empty();
        return match facts.is_clustered && is_awaited {
            true => Verdict::AwaitsCluster,
            false => Verdict::Serve,
        };
    };
    if let Some(exclusion) = facts.exclusion.filter(|_| !facts.witnessed.ends_store()) {
        return Verdict::Excluded(exclusion);
    }
    let mut foreign = facts.foreign_stores.iter();
    match foreign.rfind(|store| store.suspends(facts.state)) {
        Some(store) => Verdict::Suspended(store.explain(&facts.name, cluster, facts.state)),
        None => facts.witnessed.clone(),
    }
}
