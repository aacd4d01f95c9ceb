//! Finds servers for a stream, from what the meta group knows of them.

use std::sync::Arc;
use std::time::Duration;

use consensus::{Group, NodeId};
use jetstream::{ApiError, StreamConfig};

use crate::cluster::Cluster;
use crate::cluster::candidates::Candidates;
use crate::meta::Assignment;

/// How long connected servers may take to say what they can hold.
const PATIENCE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(20);

/// Right after a cluster is founded its servers have not all said what they can hold, and a stream
/// that asks for several would be refused.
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
    account: &str,
    config: StreamConfig,
) -> Result<Assignment, ApiError> {
    let env = &cluster.env;
    let replicas = match env.is_clustered() {
        true => Candidates::new(cluster).place_asked(&config, &[]),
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
    config: &StreamConfig,
    keep: &[NodeId],
) -> Result<Vec<NodeId>, ApiError> {
    let env = &cluster.env;
    if !env.is_clustered() {
        return Ok(vec![env.node()]);
    }
    let placed = Candidates::new(cluster).place_asked(config, keep);
    placed.map_err(ApiError::cluster_no_peers)
}

/// The same, on other servers than `leaving`, all of which are there.
pub fn place_without(
    cluster: &Arc<Cluster>,
    config: &StreamConfig,
    keep: &[NodeId],
    leaving: Option<NodeId>,
) -> Result<Vec<NodeId>, ApiError> {
    let env = &cluster.env;
    if !env.is_clustered() {
        return Ok(vec![env.node()]);
    }
    let mut candidates = Candidates::new(cluster);
    if let Some(leaving) = leaving {
        candidates.exclude(leaving);
    }
    let placed = candidates.place(config, keep);
    placed.map_err(ApiError::cluster_no_peers)
}
