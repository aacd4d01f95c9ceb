//! Fast failover. A crash breaks a server's connections long before its leases end. Once a majority cannot reach the
//! server, the groups that it led elect new leaders without waiting for their election timeout.

use std::sync::Arc;
use std::time::Duration;

use cluster::meta_group::MetaGroup;
use cluster::{Cluster, Servers};
use consensus::NodeId;
use replicas::env::Env;
use replicas::peer::rpc;
use tokio::task::JoinSet;

/// Pause before each round of requests, in which the other servers can notice the loss too.
const SETTLE: Duration = Duration::from_millis(60);
/// The number of rounds of requests. After these, the regular election timeout has passed anyway.
const ATTEMPTS: usize = 5;
/// Covers slow links; the wait ends as soon as a majority agrees.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts elections early for the groups that a lost server led.
pub(crate) struct Failover {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
}

impl Failover {
    pub(crate) fn new(cluster: &Cluster) -> Failover {
        Failover {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
        }
    }

    /// Handles a broken connection to a server.
    pub(crate) async fn server_lost(self, lost: NodeId) {
        for _ in 0..ATTEMPTS {
            tokio::time::sleep(SETTLE).await;
            if self.servers.is_online(lost) {
                return;
            }
            if self.is_unreachable_for_majority(lost).await {
                tracing::info!(
                    server = self.servers.server_name(lost),
                    "server is unreachable from a quorum; starting leader failover"
                );
                self.env.consensus.take_over_from(lost);
                return;
            }
        }
    }

    async fn is_unreachable_for_majority(&self, lost: NodeId) -> bool {
        let here = self.env.node();
        let Some(group) = self.meta.group() else {
            return false;
        };
        let servers = group.members().voters;
        if !servers.contains(&lost) || !servers.contains(&here) {
            return false;
        }
        let request = rpc::IsUnreachable { node: lost };
        let peers = &*self.env.peers;
        let mut calls = JoinSet::new();
        for server in servers
            .iter()
            .filter(|server| **server != here && **server != lost)
        {
            if peers.is_online(*server) {
                calls.spawn(rpc::call(peers, *server, &request, RPC_TIMEOUT));
            }
        }
        let mut agreeing = 1;
        while agreeing * 2 <= servers.len()
            && let Some(reply) = calls.join_next().await
        {
            if let Ok(Some(true)) = reply {
                agreeing += 1;
            }
        }
        agreeing * 2 > servers.len()
    }
}
