//! `META.RESCUE`: a minority never continues as the cluster, but a survivor may continue [standalone].

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{Group, MachineError, NodeId};
use coordination::Servers;
use jetstream::ApiError;
use jetstream::api::RescueRequest;
use replicas::env::StorageEnv;

use super::standalone;

/// Handles `META.RESCUE`, which always responds with an error. If the quorum is lost, it permits a standalone start,
/// and the error explains the steps.
pub(crate) async fn handle(
    env: &Arc<StorageEnv>,
    servers: &Servers,
    group: &Group,
    request: RescueRequest,
) -> ApiError {
    let voters = group.members().voters;
    // A leader without a quorum keeps its role, and its followers still name it.
    let has_leader = servers.meta_leader().is_some() && servers.reaches_quorum(group);
    if let Some(reason) = reason(&request, &voters, has_leader, env.node()) {
        return ApiError::cluster_rescue(reason);
    }
    let missing = voters.iter().filter(|node| !servers.is_online(**node));
    let missing: Vec<String> = missing.map(|node| servers.server_name(*node)).collect();
    if voters.len() - missing.len() >= quorum(voters.len()) {
        return ApiError::cluster_rescue(
            "a quorum is connected and will elect a leader without a rescue",
        );
    }
    let permitted = standalone::permit(env).await;
    // A peer may have returned during the write.
    revoke_with_quorum(env, servers, group).await;
    match permitted {
        Ok(()) => ApiError::cluster_rescue(advice(voters.len(), &missing)),
        Err(error) => ApiError::cluster_rescue(error),
    }
}

/// Withdraws the permit for a standalone start if a quorum is connected, because then the others were not lost.
pub(crate) async fn revoke_with_quorum(env: &Arc<StorageEnv>, servers: &Servers, group: &Group) {
    if servers.reaches_quorum(group) {
        let files = env.clone();
        let revoke = move || {
            standalone::revoke_permit(&files);
            Ok::<(), MachineError>(())
        };
        env.consensus.blocking(revoke).await.ok();
    }
}

/// Checks for the conditions under which nats-server also refuses the request.
fn reason(
    request: &RescueRequest,
    voters: &BTreeSet<NodeId>,
    has_leader: bool,
    here: NodeId,
) -> Option<&'static str> {
    if !(1..=quorum(voters.len()) as i64).contains(&request.quorum_needed) {
        Some("raft: rescue quorum must be between 1 and current quorum")
    } else if has_leader {
        Some("raft: leader is known")
    } else if !voters.contains(&here) {
        Some("raft: not a voting member")
    } else {
        None
    }
}

/// The recovery steps. The missing servers could return and form a quorum, so this server must leave the cluster.
fn advice(members: usize, missing: &[String]) -> String {
    let (present, needed) = (members - missing.len(), quorum(members));
    format!(
        "cannot recover the cluster without a quorum: {present} of {members} members are \
         connected, quorum is {needed}. Restart {} of these servers with their store directories: \
         {}. If they are permanently lost, start this server without `cluster` in its \
         configuration: it then runs standalone with every stream that it has a replica of",
        needed - present,
        missing.join(", ")
    )
}

fn quorum(members: usize) -> usize {
    members / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rescue_is_refused_for_the_reasons_of_nats_server() {
        let voters = [1, 2, 3].map(NodeId).into();
        let refused = |quorum_needed, has_leader, here| {
            let request = RescueRequest { quorum_needed };
            reason(&request, &voters, has_leader, NodeId(here))
        };
        for quorum in [-1, 0, 3] {
            let reason = refused(quorum, false, 1);
            assert!(reason.is_some_and(|reason| reason.starts_with("raft: rescue quorum")));
        }
        assert_eq!(refused(1, true, 1), Some("raft: leader is known"));
        assert_eq!(refused(1, false, 4), Some("raft: not a voting member"));
        assert_eq!(refused(1, false, 1), None);
    }

    #[test]
    fn a_person_is_told_which_servers_would_help() {
        let lost = advice(3, &["n2".to_owned(), "n3".to_owned()]);
        for part in [
            "1 of 3 members are connected, quorum is 2",
            "Restart 1 of these servers with their store directories: n2, n3.",
        ] {
            assert!(lost.contains(part), "{lost}");
        }
    }
}
