//! `jetstream_cluster_migrate`: moves an account's stream leaderships off a server whose leafnode remote is down.
//!
//! Leaderships move only to a server whose own remote is up. When the whole cluster is cut off, its streams keep their
//! leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::NodeId;
use coordination::{Registry, Servers, leader_transfer};
use parking_lot::RwLock;
use replicas::env::Env;
use replicas::peer::{PeerCalls, rpc};

const RPC_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of leaderships transferred in one round.
const HAND_OVERS_MAX: usize = 256;

/// The accounts that have a leafnode remote with this option, and whether that remote is down.
#[derive(Default)]
pub(crate) struct Uplinks(RwLock<BTreeMap<String, bool>>);

impl Uplinks {
    pub(crate) fn set(&self, is_down: BTreeMap<String, bool>) {
        *self.0.write() = is_down;
    }

    pub(crate) fn is_down(&self, account: &str) -> bool {
        self.0.read().get(account) == Some(&true)
    }

    /// Whether `node` should be given leaderships of the account.
    pub(super) async fn may_lead(
        &self,
        peers: &dyn PeerCalls,
        node: NodeId,
        account: &str,
    ) -> bool {
        if !self.0.read().contains_key(account) {
            return true;
        }
        let account = account.to_owned();
        rpc::call(peers, node, &rpc::IsUplinkDown { account }, RPC_TIMEOUT).await == Some(false)
    }
}

/// Hands over what this server leads in accounts whose remote is down.
pub(super) async fn migrate(env: &Env, servers: &Servers, registry: &Registry, uplinks: &Uplinks) {
    let accounts = uplinks.0.read().clone();
    for (account, _) in accounts.iter().filter(|(_, is_down)| **is_down) {
        let mut led = registry.of_account(account);
        led.retain(|local| local.replica.is_leader());
        if led.is_empty() {
            continue;
        }
        let mut linked = Vec::new();
        for node in env.peers.online() {
            if uplinks.may_lead(&*env.peers, node, account).await {
                linked.push(node);
            }
        }
        let moves = led.iter().filter_map(|local| {
            let group = local.replica.group()?;
            let next = leader_transfer::successor(servers, group, |node| linked.contains(&node))?;
            Some(async move {
                let reason = "a leafnode remote is down";
                if local.transfer_leader(next, None, reason).await.is_ok() {
                    let (stream, to) = (local.replica.key().1, servers.server_name(next));
                    tracing::info!(
                        account,
                        stream,
                        to,
                        "leafnode remote is down; transferred stream leadership"
                    );
                }
            })
        });
        let moves: Vec<_> = moves.take(HAND_OVERS_MAX).collect();
        futures::future::join_all(moves).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_server_may_lead_only_accounts_without_an_uplink() {
        let (uplinks, peers) = (Uplinks::default(), replicas::testing::Unconnected);
        uplinks.set([("A".into(), false)].into());
        assert!(!uplinks.may_lead(&peers, NodeId(2), "A").await);
        assert!(uplinks.may_lead(&peers, NodeId(2), "B").await);
    }
}
