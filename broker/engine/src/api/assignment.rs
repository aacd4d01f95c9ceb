//! Finds servers for a stream, from what the meta group knows of them.

use std::sync::Arc;
use std::time::Duration;

use consensus::{Group, NodeId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::{ApiError, StreamConfig};

use crate::cluster::Cluster;
use crate::cluster::candidates::Candidates;
use crate::cluster::meta_plan::Plan;
use crate::meta::Assignment;
use crate::peer::rpc;

/// How long connected servers may take to report their facts.
const PATIENCE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(20);

/// How long a stream's leader may take to report its replicas.
const RANKING_TIMEOUT: Duration = Duration::from_secs(1);

/// A stream's replicas in the order in which to keep them: the leader, then by lag. Unchanged if no leader answers.
pub async fn by_progress(cluster: &Arc<Cluster>, stream: &Assignment) -> Vec<NodeId> {
    let (account, name) = stream.key();
    let request = rpc::StreamInfos {
        account,
        names: vec![name],
    };
    let ask = async |node| {
        let mut infos = match node == cluster.env.node() {
            true => super::local_stream_infos(cluster, &request.account, &request.names),
            false => rpc::call(&*cluster.env.peers, node, &request, RANKING_TIMEOUT).await?,
        };
        Some((node, infos.pop()?))
    };
    let mut answers: FuturesUnordered<_> = stream.holders().map(ask).collect();
    let mut replicas = stream.replicas.clone();
    while let Some(answer) = answers.next().await {
        let Some((leader, info)) = answer else {
            continue;
        };
        let followers = info["cluster"]["replicas"].as_array();
        replicas.sort_by_cached_key(|node| {
            let id = node.to_string();
            let status = followers.into_iter().flatten().find(|it| it["peer"] == id);
            let is_current = status.is_some_and(|it| it["current"] == true);
            (
                *node != leader,
                !is_current,
                status.and_then(|it| it["lag"].as_u64()),
            )
        });
        break;
    }
    replicas
}

/// Right after bootstrap not all servers have reported their facts, and placement would fail.
pub async fn wait_for_servers(cluster: &Arc<Cluster>) {
    let decides = cluster.env.is_clustered() && cluster.meta.is_leader();
    let Some(group) = cluster.meta.group().filter(|_| decides) else {
        return;
    };
    let all_known = async {
        while !are_known(cluster, &group) {
            tokio::time::sleep(LOOK).await;
        }
    };
    let _ = tokio::time::timeout(PATIENCE, all_known).await;
}

fn are_known(cluster: &Arc<Cluster>, group: &Group) -> bool {
    let voters = group.members().voters;
    let mut online = voters.iter().filter(|node| cluster.is_online(**node));
    cluster
        .meta
        .read(|meta| online.all(|node| meta.servers().contains_key(node)))
}

/// A new stream on the servers that suit it; a proposal for [`crate::meta::MetaCommand::AddStream`].
pub fn assign(
    cluster: &Arc<Cluster>,
    plan: &Plan<'_>,
    account: &str,
    config: StreamConfig,
) -> Result<Assignment, ApiError> {
    let env = &cluster.env;
    let replicas = match env.is_clustered() {
        true => Candidates::new(cluster, plan).place_asked(&config, &[]),
        false => Ok(vec![env.node()]),
    };
    let replicas = replicas.map_err(ApiError::cluster_no_peers)?;
    Ok(Assignment {
        account: account.to_string(),
        config,
        group: 0,
        version: 0,
        founders: replicas.clone(),
        replicas,
        created_ns: env.now_ns(),
        moving: None,
        is_restored: false,
        changed_from: None,
        ownership: None,
    })
}

/// The servers for a stream's replicas as a client wants them; those in `keep` stay if they still fit.
pub fn place(
    cluster: &Arc<Cluster>,
    plan: &Plan<'_>,
    config: &StreamConfig,
    keep: &[NodeId],
) -> Result<Vec<NodeId>, ApiError> {
    let env = &cluster.env;
    if !env.is_clustered() {
        return Ok(vec![env.node()]);
    }
    let placed = Candidates::new(cluster, plan).place_asked(config, keep);
    placed.map_err(ApiError::cluster_no_peers)
}

/// Checks that the servers which keep a stream can reserve what an update adds to its `max_bytes`.
pub fn check_growth(
    cluster: &Cluster,
    plan: &Plan<'_>,
    old: &Assignment,
    config: &StreamConfig,
    replicas: &[NodeId],
) -> Result<(), ApiError> {
    let reserved = |config: &StreamConfig| u64::try_from(config.max_bytes).unwrap_or(0);
    let growth = reserved(config).saturating_sub(reserved(&old.config));
    if growth == 0 || !cluster.env.is_clustered() {
        return Ok(());
    }
    let candidates = Candidates::new(cluster, plan);
    let mut staying = replicas.iter().filter(|node| old.is_held_by(**node));
    match config.storage {
        storage if staying.all(|node| candidates.has_room(*node, storage, growth)) => Ok(()),
        storage => Err(super::admission::insufficient(storage)),
    }
}

/// As [`place`], on other servers than `leaving`, all of which are there.
pub fn place_without(
    cluster: &Arc<Cluster>,
    plan: &Plan<'_>,
    config: &StreamConfig,
    keep: &[NodeId],
    leaving: Option<NodeId>,
) -> Result<Vec<NodeId>, ApiError> {
    let env = &cluster.env;
    if !env.is_clustered() {
        return Ok(vec![env.node()]);
    }
    let mut candidates = Candidates::new(cluster, plan);
    if let Some(leaving) = leaving {
        candidates.exclude(leaving);
    }
    let placed = candidates.place(config, keep);
    placed.map_err(ApiError::cluster_no_peers)
}
