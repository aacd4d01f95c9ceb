//! Replicas that cannot work: those whose log or files are damaged are rebuilt from other replicas,
//! the rest is opened again after a while.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{GroupId, NodeId, OpenError, Release, Start};

use super::catching_up::CatchingUp;
use super::changes::{self};
use super::{Engine, leftovers, supervisor};
use crate::api::Api;
use crate::cluster::Cluster;
use crate::cluster::meta_group::MetaGroup;
use crate::cluster::offline::{FIRST_WAIT, LONGEST_WAIT, Reason};
use crate::leader::LocalStream;
use crate::meta::{Assignment, META_GROUP, StreamKey};
use crate::peer::rpc;
use crate::replica::repair;
use crate::replica::{self, Replica};

/// Time between two looks at the replicas.
const LOOK: Duration = Duration::from_millis(500);
/// Looks between two searches for damaged messages.
const LOOKS_PER_REPAIR: u32 = 8;
/// How long a leader may take to release a replica.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks after the replicas as long as the server runs.
pub(super) async fn run(engine: Engine) {
    let mut ticks = tokio::time::interval(LOOK);
    let mut looks = 0u32;
    let mut catching_up = CatchingUp::default();
    let mut is_tidy = false;
    loop {
        ticks.tick().await;
        if mend_meta(&engine).await {
            catching_up = CatchingUp::default();
        }
        looks = looks.wrapping_add(1);
        if looks.is_multiple_of(LOOKS_PER_REPAIR) {
            repair_messages(&engine.cluster);
        }
        for replica in engine.cluster.registry.all() {
            if let Some(reason) = stopped(&replica)
                && !engine.cluster.registry.offline.is_known(&replica.key())
            {
                let group = replica.assignment.read().group;
                engine
                    .cluster
                    .registry
                    .offline
                    .note(&replica.key(), group, reason);
            }
        }
        for key in engine.cluster.registry.offline.take_due() {
            let task = engine.clone();
            engine
                .cluster
                .tasks
                .spawn(async move { reopen(&task.api, key).await });
        }
        let wal = &engine.env().wal;
        if (is_tidy && wal.damaged().is_empty()) || !catching_up.is_done(&engine.cluster).await {
            continue;
        }
        if !is_tidy {
            leftovers::delete(&engine.cluster).await;
            is_tidy = true;
        }
        if !wal.damaged().is_empty() && is_damage_settled(&engine.cluster) {
            tracing::warn!(
                "WAL corruption handled: every affected replica has recovered or is offline and \
                 marked corrupt"
            );
            wal.damage_handled();
        }
    }
}

/// Gets messages back that are known to be damaged, before anybody asks for them.
fn repair_messages(cluster: &Arc<Cluster>) {
    for replica in cluster.registry.all() {
        let has_others = replica.assignment.read().replicas.len() > 1;
        if has_others && !repair::known(&replica).is_empty() {
            cluster
                .tasks
                .spawn(repair::repair_known(Arc::clone(&replica)));
        }
    }
}

/// Why a replica does not work any more, if so.
pub(super) fn stopped(replica: &Replica) -> Option<String> {
    let log_failed = || {
        let is_stopped = replica.group().is_some_and(consensus::Group::is_stopped);
        is_stopped.then(|| "Raft log failed".to_owned())
    };
    replica.failure().or_else(log_failed)
}

/// Opens the replica of the meta group again if it stopped; whether it did.
async fn mend_meta(engine: &Engine) -> bool {
    let meta = engine.meta();
    let Some(group) = meta.group().filter(consensus::Group::is_stopped) else {
        return false;
    };
    tracing::error!("meta group replica stopped; reopening it");
    group.halt().await;
    if engine.env().is_clustered() {
        open_meta(engine, meta, Start::Join).await;
    } else {
        match engine.env().consensus.local(META_GROUP, meta.clone()).await {
            Ok(group) => meta.attach(group),
            Err(error) => tracing::error!(%error, "cannot open the meta group"),
        }
    }
    true
}

/// Opens this server's replica of the meta group, whatever it takes.
pub(super) async fn open_meta(engine: &Engine, meta: &Arc<MetaGroup>, start: Start) {
    let consensus = &engine.env().consensus;
    let mut wait = FIRST_WAIT;
    let mut start = start;
    loop {
        match consensus
            .replicated(META_GROUP, start.clone(), meta.clone())
            .await
        {
            Ok(group) => return meta.attach(group),
            Err(OpenError::Damaged(_)) => {
                tracing::error!(
                    "meta group log is corrupt; asking the other servers to let this replica rejoin"
                );
                if let Some(release) = ask_release(&engine.cluster, META_GROUP).await {
                    engine.rejoins.store(true, Ordering::Relaxed);
                    start = Start::Rejoin(release);
                    continue;
                }
            }
            Err(error) => tracing::error!(%error, "cannot open the meta group"),
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(LONGEST_WAIT);
    }
}

/// Opens a replica that does not work, with what it has or from the others.
async fn reopen(api: &Arc<Api>, key: StreamKey) {
    let here = api.cluster.env.node();
    let assignment = api
        .cluster
        .meta
        .assignment(&key)
        .filter(|assignment| assignment.is_held_by(here));
    let old = api.cluster.registry.remove(&key);
    let missing = old.as_ref().and_then(|old| old.missing());
    let lost_voters = old.as_ref().and_then(|old| old.lost_voters.lock().take());
    if let Some(old) = old {
        old.close().await;
    }
    let Some(assignment) = assignment else {
        return api.cluster.registry.offline.over(&key);
    };
    let group = assignment.group;
    match try_open(
        &api.cluster,
        assignment,
        missing,
        lost_voters.map(Start::Alone),
    )
    .await
    {
        Ok(replica) => {
            api.cluster.registry.offline.over(&key);
            let now = api
                .cluster
                .meta
                .assignment(&key)
                .map(|assignment| assignment.group);
            if now != Some(group) {
                // The stream was deleted meanwhile.
                return replica.remove().await;
            }
            let (account, stream) = &key;
            tracing::warn!(account, stream, "stream replica is back online");
            let local = LocalStream::new(replica);
            api.cluster.registry.insert(&local);
            api.cluster
                .tasks
                .spawn(supervisor::run(Arc::clone(api), local));
        }
        Err(reason) => api.cluster.registry.offline.note(&key, group, reason),
    }
}

/// `missing` is the damaged message that the log cannot be applied without. `start` replaces the ordinary one.
async fn try_open(
    cluster: &Arc<Cluster>,
    assignment: Assignment,
    missing: Option<u64>,
    start: Option<Start>,
) -> Result<Arc<Replica>, Reason> {
    let group = assignment.group_id();
    let others = assignment.holders().any(|node| node != cluster.env.node());
    let is_volatile = replica::is_volatile(&cluster.env, &assignment);
    changes::suit(&cluster.env, &assignment).await?;
    let opened = Replica::open(cluster.env.clone(), assignment.clone());
    let replica = match opened {
        Ok(replica) => replica,
        Err(error) if error.is_damage() && others => {
            return rebuild(cluster, assignment).await;
        }
        Err(error) => return Err(error.into()),
    };
    if is_volatile {
        replica.attach_volatile();
        return Ok(replica);
    }
    let home = replica.come_home().await;
    home.map_err(|error| error.to_string())?;
    let consensus = &cluster.env.consensus;
    if !cluster.env.is_clustered() {
        let group = consensus.local(group, replica.clone()).await;
        replica.attach(group.map_err(|error| error.to_string())?);
        return Ok(replica);
    }
    if let Some(seq) = missing.filter(|_| others) {
        let restored = crate::replica::repair::restore(&replica, seq).await;
        if !restored.map_err(|error| error.to_string())? {
            // The others may have removed it since: what followed from it is to be had from them.
            drop(replica);
            return rebuild(cluster, assignment).await;
        }
    }
    let start =
        start.unwrap_or_else(|| changes::opening_of(&cluster.env, &assignment).start(&assignment));
    let group = match consensus.replicated(group, start, replica.clone()).await {
        Err(OpenError::Damaged(group)) if others => {
            let release = ask_release(cluster, group)
                .await
                .ok_or("Raft log is corrupt; waiting for a leader to remove this replica so that it can rejoin")?;
            let start = Start::Rejoin(release);
            consensus.replicated(group, start, replica.clone()).await
        }
        opened => opened,
    };
    replica.attach(group.map_err(|error| error.to_string())?);
    Ok(replica)
}

/// Throws away what a replica has stored and gets all of it from the others.
async fn rebuild(cluster: &Arc<Cluster>, assignment: Assignment) -> Result<Arc<Replica>, Reason> {
    let group = assignment.group_id();
    let release = ask_release(cluster, group)
        .await
        .ok_or("replica files are corrupt; waiting for a leader to remove this replica so that it can be rebuilt")?;
    let discarded = Replica::discard(&cluster.env, &assignment).await;
    discarded.map_err(|error| error.to_string())?;
    let replica = Replica::open(cluster.env.clone(), assignment)?;
    let start = Start::Rejoin(release);
    let group = cluster
        .env
        .consensus
        .replicated(group, start, replica.clone())
        .await;
    replica.attach(group.map_err(|error| error.to_string())?);
    Ok(replica)
}

/// Has whichever connected server leads a group take this server's replica out of it.
async fn ask_release(cluster: &Arc<Cluster>, group: GroupId) -> Option<Release> {
    let peers: Vec<NodeId> = cluster.peers_up.lock().iter().copied().collect();
    let request = rpc::ReleaseReplica { group: group.0 };
    let peer_calls = &*cluster.env.peers;
    let calls: Vec<_> = peers
        .into_iter()
        .map(|peer| rpc::call(peer_calls, peer, &request, RELEASE_TIMEOUT))
        .collect();
    for call in calls {
        if let Some(Some(release)) = call.await {
            return Some(release);
        }
    }
    None
}

/// Takes another server's replica, which asked for it, out of a group that this server leads.
pub(super) async fn release(
    cluster: &Arc<Cluster>,
    group: GroupId,
    node: NodeId,
) -> Option<Release> {
    let group = match group {
        META_GROUP => cluster.meta.group(),
        group => cluster.env.consensus.group(group),
    }?;
    if group.leader() != Some(cluster.env.node()) {
        return None;
    }
    let released = group.release(node).await;
    let name = cluster.server_name(node);
    match released {
        Ok(release) => {
            tracing::warn!(group = %group.id(), server = name, "removed corrupt replica from its Raft group so that it can rejoin");
            Some(release)
        }
        Err(error) => {
            tracing::warn!(group = %group.id(), server = name, %error, "cannot remove corrupt replica from its Raft group");
            None
        }
    }
}

/// Whether every replica that this server should have is open and works, or what it lost is written down.
fn is_damage_settled(cluster: &Arc<Cluster>) -> bool {
    let here = cluster.env.node();
    let expected: Vec<(StreamKey, u64)> = cluster.meta.read(|meta| {
        let held = meta
            .streams()
            .iter()
            .filter(|stream| stream.is_held_by(here));
        held.map(|stream| (stream.key(), stream.group)).collect()
    });

    let is_open = |group| {
        cluster
            .registry
            .of_group(group)
            .is_some_and(|replica| replica.is_attached())
    };
    expected.iter().all(|stream| {
        if cluster.registry.offline.is_known(&stream.0) {
            let written = cluster.env.wal.remember_loss(GroupId(stream.1));
            return written.unwrap_or(false);
        }
        is_open(stream.1)
    })
}
