//! What `/healthz`, `/safez`, `/quorumz` and the metrics report.
//!
//! All of them evaluate this server's replicas by [`problem`], which reads the reconciler's comparison, and the
//! cluster's streams by [`under_replicated`].

pub(crate) mod quorum;
pub(crate) mod stop_safety;
pub(crate) mod zones;

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::NodeId;
use coordination::candidates::desired_replicas;
use coordination::drift::{self, Drift};
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, Servers, Standing};
use replicas::env::Env;
use replicas::meta::{Assignment, MetaState, StreamKey};
use replicas::replica::Replica;

/// The meta group's name among the streams.
pub(crate) const META_NAME: &str = "_meta_";
/// Entries that a healthy replica may still have to apply.
pub const APPLY_LAG_MAX: u64 = 10_000;
/// How long a new stream may take to elect a leader, and an update to reach a replica, before that is a problem.
const GRACE: Duration = Duration::from_secs(5);

/// Why a replica that is assigned to this server is not healthy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaProblem {
    #[error("is not open")]
    Missing,
    #[error("is offline: {0}")]
    Offline(String),
    /// Only a newer release can open the stream.
    #[error("needs a newer release")]
    Unsupported,
    #[error("failed: {0}")]
    Failed(String),
    #[error("has no leader")]
    NoLeader,
    /// The replica does not vote yet, or was rolled back.
    #[error("is not current: its replica is catching up")]
    CatchingUp,
    /// The replica lags by this many entries.
    #[error("is not current: {0} entries behind")]
    Lagging(u64),
    /// The replica's log does not have the assigned configuration.
    #[error("is not current: an update has not been applied")]
    StaleConfig,
}

/// `None` if the replica is healthy. A stream that is not assigned to this server is [`ReplicaProblem::Missing`].
pub(crate) fn problem(cluster: &Cluster, key: &StreamKey) -> Option<ReplicaProblem> {
    let drift = drift::compare(cluster, key);
    let local = match (&drift, cluster.registry.get(&key.0, &key.1)) {
        (Some(Drift::Offline { reason, .. }), _) if reason.is_unsupported => {
            return Some(ReplicaProblem::Unsupported);
        }
        (Some(Drift::Offline { reason, .. }), _) => {
            return Some(ReplicaProblem::Offline(reason.text.clone()));
        }
        (Some(Drift::Failed(reason)), _) => return Some(ReplicaProblem::Failed(reason.clone())),
        (Some(Drift::Excluded | Drift::Unassigned { .. }), _) | (_, None) => {
            return Some(ReplicaProblem::Missing);
        }
        (_, Some(local)) => local,
    };
    let problem = problem_of_open(cluster, &local.replica)?;
    // A replica that is still to be given its assignment is not late in applying it.
    (problem != ReplicaProblem::StaleConfig || drift == Some(Drift::Config)).then_some(problem)
}

/// The problems that a running replica shows without a comparison with the meta state.
fn problem_of_open(cluster: &Cluster, replica: &Replica) -> Option<ReplicaProblem> {
    if let Some(group) = replica.group() {
        let here = cluster.env.node();
        let lag = group.commit_lag();
        let is_learner = group.is_replicated()
            && !group.members().voters.contains(&here)
            && replica.assignment().replicas.contains(&here);
        if !cluster.servers.has_leader(group) {
            return Some(ReplicaProblem::NoLeader);
        } else if group.is_below_floor() || is_learner {
            return Some(ReplicaProblem::CatchingUp);
        } else if lag > APPLY_LAG_MAX {
            return Some(ReplicaProblem::Lagging(lag));
        }
    }
    if replica.assigned_at().elapsed() < GRACE || drift::has_assigned_config(replica) {
        return None;
    }
    // A follower's log may also differ because it is ahead of the meta state. Only the assignment version distinguishes
    // the two cases.
    let logged = replica.read(|machine| machine.assignment_version());
    let is_behind = replica.is_leader() || logged < replica.assignment().version;
    is_behind.then_some(ReplicaProblem::StaleConfig)
}

/// The streams that may have a [`problem`]. A healthy stream costs no lookup by name.
fn suspects(cluster: &Cluster) -> BTreeSet<StreamKey> {
    let mut keys = drift::out_of_service(cluster);
    // In a cluster, a replica can lose its leader without any change of its own.
    let replicas = match cluster.env.is_clustered() {
        true => cluster.registry.all(),
        false => cluster.registry.unsettled(),
    };
    for local in replicas {
        let replica = &local.replica;
        if replica.stop_reason().is_some() || problem_of_open(cluster, replica).is_some() {
            keys.insert(replica.key());
        }
    }
    keys
}

/// The problems of all replicas that are assigned to this server, except streams that are just being created.
pub(crate) fn problems(cluster: &Cluster) -> Vec<(StreamKey, ReplicaProblem)> {
    let here = cluster.env.node();
    let with_problem = suspects(cluster).into_iter().filter_map(|key| {
        let problem = problem(cluster, &key)?;
        let stream = cluster.meta.assignment(&key)?;
        let is_starting = is_starting(&stream, cluster.env.now_ns())
            && matches!(problem, ReplicaProblem::Missing | ReplicaProblem::NoLeader);
        (stream.replicas.contains(&here) && !is_starting).then_some((key, problem))
    });
    with_problem.collect()
}

/// Whether a stream is so new that it may not have its first leader yet.
fn is_starting(stream: &Assignment, now_ns: i64) -> bool {
    Duration::from_nanos(now_ns.abs_diff(stream.created_ns)) < GRACE && stream.moving.is_none()
}

/// Why this server is not a full member of its cluster, if it is not.
pub(crate) fn membership_problem(cluster: &Cluster) -> Option<&'static str> {
    let (here, standing) = (cluster.env.node(), Standing::of(&cluster.servers));
    if !cluster.env.is_clustered() {
        None
    } else if !standing.is_voter(here) {
        Some("this server is not a voting member of the meta group")
    } else if cluster
        .meta
        .read(|meta| meta.namesakes(here).next().is_some())
    {
        Some("this server has not taken over the replicas of its former store yet")
    } else {
        None
    }
}

/// Whether a stream has fewer replicas on cluster members than configured, or is still adding some. Only the servers
/// that hold the stream can see that a replica is being rebuilt.
fn is_under_replicated(
    env: &Env,
    registry: &Registry,
    meta: &MetaState,
    standing: &Standing,
    stream: &Assignment,
) -> bool {
    if !env.is_clustered() {
        return !stream.is_held_by(env.node());
    }
    let replicas = stream.replicas.iter();
    let on_members = replicas.filter(|node| standing.is_member(meta, **node));
    let lacks_voter = || {
        let voters = voters(registry, stream.group);
        voters.is_some_and(|voters| !stream.replicas.iter().all(|node| voters.contains(node)))
    };
    on_members.count() < desired_replicas(&stream.config)
        || stream.moving.is_some()
        || registry.offline.is_known(&stream.key())
        || lacks_voter()
}

/// The voters of a stream, if it has a replica with a log here.
fn voters(registry: &Registry, group: u64) -> Option<BTreeSet<NodeId>> {
    Some(registry.of_group(group)?.replica.group()?.members().voters)
}

/// The streams that have no replica on a server that is online, with those servers. No replica can report them.
pub(crate) fn unreachable_streams(
    meta: &MetaGroup,
    servers: &Servers,
) -> Vec<(StreamKey, Vec<String>)> {
    let unreachable: Vec<_> = meta.read(|meta| {
        let streams = meta.streams().iter();
        let streams = streams.filter(|it| {
            !it.replicas.is_empty() && !it.replicas.iter().any(|peer| servers.is_online(*peer))
        });
        streams.map(|it| (it.key(), it.replicas.clone())).collect()
    });
    let named = |(key, peers)| (key, servers.names(peers));
    unreachable.into_iter().map(named).collect()
}

pub(crate) fn under_replicated(cluster: &Cluster) -> usize {
    let standing = Standing::of(&cluster.servers);
    cluster.meta.read(|meta| {
        let streams = meta.streams().iter();
        let short = streams
            .filter(|it| is_under_replicated(&cluster.env, &cluster.registry, meta, &standing, it));
        short.count()
    })
}
