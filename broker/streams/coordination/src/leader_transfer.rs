//! Leadership transfers, and the choice of the next leader.

use consensus::{ChangeError, Group, NodeId};
use futures::StreamExt;

use super::Registry;
use crate::Servers;

/// Leadership transfers that run at the same time.
const TRANSFERS_AT_ONCE: usize = 64;

/// Transfers every leadership of this server that another replica can take.
pub async fn hand_over_all(servers: &Servers, registry: &Registry, is_stopping: bool) {
    if !servers.env.is_clustered() {
        return;
    }
    hand_over_meta(servers).await;
    let mut led = registry.all();
    led.retain(|local| local.replica.is_leader());
    futures::stream::iter(led)
        .for_each_concurrent(TRANSFERS_AT_ONCE, |local| async move {
            if let Some(group) = local.replica.group()
                && let Some(target) = successor(servers, group, |_| true)
            {
                // At shutdown, skip the orderly handover if the other replicas have no quorum: the successor could
                // neither serve nor end the waiting pulls.
                let transfer = if is_stopping && !others_have_quorum(servers, group) {
                    local.commit_progress().await;
                    group.transfer_leader(Some(target)).await
                } else {
                    let reason = "this server is stopping or being evacuated";
                    local.transfer_leader(target, None, reason).await
                };
                log_failure(group, transfer);
            }
        })
        .await;
}

fn others_have_quorum(servers: &Servers, group: &Group) -> bool {
    let voters = group.members().voters;
    let remains = |node: &&NodeId| **node != servers.env.node() && servers.is_online(**node);
    voters.iter().filter(remains).count() > voters.len() / 2
}

/// Hands the meta group over, if this server leads it.
pub async fn hand_over_meta(servers: &Servers) {
    if servers.meta.is_leader()
        && let Some(group) = servers.meta.group()
        && let Some(target) = successor(servers, &group, |_| true)
    {
        log_failure(&group, group.transfer_leader(Some(target)).await);
    }
}

fn log_failure(group: &Group, transfer: Result<NodeId, ChangeError>) {
    match transfer {
        // Having no target is not an error: the other servers may be shutting down too.
        Ok(_) | Err(ChangeError::NoTarget) => {}
        Err(error) => tracing::warn!(group = %group.id(), %error, "leadership transfer failed"),
    }
}

/// A replica that may lead next: current, connected, voting, not evacuated, and `accepted`. The choice differs by group, so
/// that many leaderships spread over several servers.
pub fn successor(
    servers: &Servers,
    group: &Group,
    accepted: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let is_evacuating = |node| servers.meta.read(|meta| meta.is_evacuating(node));
    any_successor(servers, group, |node| {
        accepted(node) && !is_evacuating(node)
    })
}

/// Like [`successor`], but also accepts a server that is being evacuated.
pub fn any_successor(
    servers: &Servers,
    group: &Group,
    accepted: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let voters = group.members().voters;
    let mut able: Vec<_> = group
        .replicas()
        .into_iter()
        .filter(|replica| voters.contains(&replica.node) && accepted(replica.node))
        .filter(|replica| group.may_lead(replica.node))
        .filter(|replica| servers.is_online(replica.node) && replica.last_seen_ns.is_some())
        .collect();
    if able.iter().any(|replica| replica.current) {
        able.retain(|replica| replica.current);
    }
    let turn = usize::try_from(group.id().0).unwrap_or(0);
    Some(able[turn.checked_rem(able.len())?].node)
}
