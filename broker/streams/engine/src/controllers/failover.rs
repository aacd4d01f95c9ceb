//! Fast failover. A crash breaks a server's connections long before its leases end. Once a majority cannot reach the
//! server, the groups that it led elect new leaders without waiting for their election timeout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::Servers;
use coordination::meta_group::MetaGroup;
use replicas::env::Env;
use replicas::peer::rpc;
use tokio::task::JoinSet;

/// Pause before each round of requests, in which the other servers can notice the loss too.
const SETTLE: Duration = Duration::from_millis(60);
/// The number of rounds of requests. After these, the regular election timeout has passed anyway.
const ATTEMPTS: usize = 5;
/// Covers slow links; the wait ends as soon as a majority agrees.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// Handles a broken connection to a server.
pub(crate) async fn run(env: Arc<Env>, meta: Arc<MetaGroup>, servers: Arc<Servers>, lost: NodeId) {
    for _ in 0..ATTEMPTS {
        tokio::time::sleep(SETTLE).await;
        if servers.is_online(lost) {
            return;
        }
        if is_unreachable_for_majority(&env, meta.voters(), lost).await {
            tracing::info!(
                server = servers.server_name(lost),
                "server is unreachable from a quorum; starting leader failover"
            );
            env.consensus.take_over_from(lost);
            return;
        }
    }
}

async fn is_unreachable_for_majority(env: &Env, voters: BTreeSet<NodeId>, lost: NodeId) -> bool {
    let Some((others, mut needed)) = witnesses(voters, env.node(), lost) else {
        return false;
    };
    let (request, mut calls) = (rpc::IsUnreachable { node: lost }, JoinSet::new());
    for server in others.into_iter().filter(|it| env.peers.is_online(*it)) {
        calls.spawn(rpc::call(&*env.peers, server, &request, RPC_TIMEOUT));
    }
    while needed > 0
        && let Some(reply) = calls.join_next().await
    {
        needed -= usize::from(matches!(reply, Ok(Some(true))));
    }
    needed == 0
}

/// The other voters, and how many of them make a majority with this server. `None` unless both servers vote.
fn witnesses(
    mut voters: BTreeSet<NodeId>,
    here: NodeId,
    lost: NodeId,
) -> Option<(BTreeSet<NodeId>, usize)> {
    let needed = voters.len() / 2;
    (voters.remove(&here) && voters.remove(&lost)).then_some((voters, needed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_needs_a_majority_of_all_voters() {
        let of = |count, here, lost| {
            let found = witnesses(
                (1..=count).map(NodeId).collect(),
                NodeId(here),
                NodeId(lost),
            );
            found.map(|(others, needed)| (others.len(), needed))
        };
        assert_eq!(
            [2, 3, 4, 5].map(|count| of(count, 1, 2)),
            [(0, 1), (1, 1), (2, 2), (3, 2)].map(Some)
        );
        assert_eq!([of(3, 1, 4), of(3, 4, 1)], [None; 2]);
    }
}
