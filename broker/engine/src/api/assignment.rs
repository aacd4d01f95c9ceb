//! Finds servers for a stream, from what the meta group knows of them.

use std::sync::Arc;
use std::time::Duration;

use consensus::{Group, NodeId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::{ApiError, StreamConfig};

use crate::cluster::Cluster;
use crate::cluster::candidates::{Candidates, wanted_tags};
use crate::cluster::meta_plan::Plan;
use crate::cluster::placement::{Reason, Refusal, tag_mismatch};
use crate::meta::Assignment;
use crate::meta::allowance::max_bytes;
use crate::peer::rpc;

/// How long connected servers may take to report their facts.
const PATIENCE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(20);

/// For how long after this server's start a configured server that has not joined is taken to be starting too.
const START_WINDOW: Duration = Duration::from_secs(30);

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

/// Waits until the founders have reported their facts, and for servers that are still joining if the stream needs them.
pub async fn wait_for_servers(cluster: &Arc<Cluster>, config: &StreamConfig) {
    let decides = cluster.env.is_clustered() && cluster.meta.is_leader();
    let Some(group) = cluster.meta.group().filter(|_| decides) else {
        return;
    };
    let all_known = async {
        while !are_known(cluster, &group)
            || expects_servers(cluster) && probe(cluster, config, &[]).is_err()
        {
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

/// Whether more servers are about to join: a majority bootstraps the cluster without waiting long for the rest.
pub fn expects_servers(cluster: &Cluster) -> bool {
    let peers = &cluster.env.peers;
    let start = cluster
        .start
        .get()
        .filter(|(at, _)| at.elapsed() < START_WINDOW);
    let expected = start.map_or(0, |(_, configured)| {
        let configured = peers.expected_servers().unwrap_or(*configured);
        configured.max(peers.online().len() + 1)
    });
    let learners = cluster.meta.group().map(|it| it.members().learners);
    learners
        .iter()
        .flatten()
        .any(|node| cluster.is_online(*node))
        || cluster.meta.read(|meta| meta.servers().len()) < expected
}

/// Whether this cluster or standalone server could hold a stream now. Reserves nothing.
pub fn probe(cluster: &Cluster, config: &StreamConfig, keep: &[NodeId]) -> Result<(), Refusal> {
    let (env, plan) = (&cluster.env, cluster.meta.plan());
    if env.is_clustered() {
        return Candidates::new(cluster, &plan)
            .place_asked(config, keep)
            .map(drop);
    }
    if let Some(reason) = tag_mismatch(&cluster.tags.read(), wanted_tags(config)) {
        return Err(reason.into());
    }
    let reserved = plan.load(env.node()).replicas.bytes(config.storage);
    let limit = u128::from(env.offer().max_bytes(config.storage));
    if keep.is_empty() && u128::from(max_bytes(config)) > limit.saturating_sub(reserved) {
        return Err(Reason::Storage.into());
    }
    match config.num_replicas {
        ..=1 => Ok(()),
        _ => Err(Refusal::default()),
    }
}

/// Whether an error is a refusal of placement.
pub fn lacks_servers(error: &ApiError) -> bool {
    error.err_code == ApiError::cluster_no_peers("").err_code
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
    let growth = max_bytes(config).saturating_sub(max_bytes(&old.config));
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

/// The servers for a stream that keeps only the replicas in `keep`. Refused if that would reduce its spread.
pub fn relocate(
    cluster: &Cluster,
    plan: &Plan<'_>,
    stream: &Assignment,
    keep: &[NodeId],
) -> Result<Vec<NodeId>, ApiError> {
    if !cluster.env.is_clustered() {
        return Ok(vec![cluster.env.node()]);
    }
    let placed = Candidates::new(cluster, plan).relocate(stream, keep);
    placed.map_err(ApiError::cluster_no_peers)
}

/// As [`place`], for a move with tags: on other servers than `leaving`, all of which are there. Added servers must also
/// match `tags`.
pub fn place_without(
    cluster: &Arc<Cluster>,
    plan: &Plan<'_>,
    config: &StreamConfig,
    keep: &[NodeId],
    leaving: Option<NodeId>,
    tags: &[String],
) -> Result<Vec<NodeId>, ApiError> {
    let env = &cluster.env;
    if !env.is_clustered() {
        return Ok(vec![env.node()]);
    }
    let mut candidates = Candidates::new(cluster, plan);
    if let Some(leaving) = leaving {
        candidates.exclude(leaving);
    }
    candidates.require_tags(tags, keep);
    let placed = candidates.place(config, keep);
    placed.map_err(ApiError::cluster_no_peers)
}
