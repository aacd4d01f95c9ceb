//! A server that died is noticed by its broken connections long before its leases end. When most
//! servers miss it, the groups that it led elect other leaders at once.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::peer::rpc;

/// Time for the others to notice, too, before each time they are asked.
const SETTLE: Duration = Duration::from_millis(60);
/// How often the others are asked. Later the elections have begun by themselves.
const ATTEMPTS: usize = 5;
/// Covers slow links; the wait ends as soon as a majority agrees.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// The connection to a server broke.
pub(super) async fn server_lost(cluster: Arc<Cluster>, lost: NodeId) {
    for _ in 0..ATTEMPTS {
        tokio::time::sleep(SETTLE).await;
        if cluster.servers.is_online(lost) {
            return;
        }
        if is_missed_by_most(&cluster, lost).await {
            tracing::info!(
                server = cluster.servers.server_name(lost),
                "server is unreachable from a quorum; starting leader failover"
            );
            cluster.env.consensus.take_over_from(lost);
            return;
        }
    }
}

async fn is_missed_by_most(cluster: &Arc<Cluster>, lost: NodeId) -> bool {
    let here = cluster.env.node();
    let Some(group) = cluster.meta.group() else {
        return false;
    };
    let servers = group.members().voters;
    if !servers.contains(&lost) || !servers.contains(&here) {
        return false;
    }
    let request = rpc::IsUnreachable { node: lost };
    let peers = &*cluster.env.peers;
    let mut calls = JoinSet::new();
    for server in servers
        .iter()
        .filter(|server| **server != here && **server != lost)
    {
        if peers.is_online(*server) {
            calls.spawn(rpc::call(peers, *server, &request, ASK_TIMEOUT));
        }
    }
    let mut missed = 1;
    while missed * 2 <= servers.len()
        && let Some(answered) = calls.join_next().await
    {
        if let Ok(Some(true)) = answered {
            missed += 1;
        }
    }
    missed * 2 > servers.len()
}
