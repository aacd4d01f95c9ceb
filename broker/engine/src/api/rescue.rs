//! The call for servers that have lost most of the others for good. Every server answers it.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{Group, NodeId};
use jetstream::ApiError;
use jetstream::api::{RescueRequest, RescueResponse, Verb};

use super::{Job, Outcome};
use crate::cluster::Cluster;
use crate::cluster::membership::permit_standalone;

/// Tells why this server does not go on in its cluster without a majority, and lets it go on alone.
pub async fn rescue(cluster: &Arc<Cluster>, job: &Job) -> Outcome {
    let Some(group) = cluster.meta.group() else {
        return Outcome::Silent;
    };
    let options = &cluster.env.options;
    let response = RescueResponse {
        error: refusal(cluster, job, &group).await,
        server: options.server_name.clone(),
        server_id: options.server_id.clone(),
    };
    Outcome::respond(Verb::MetaRescue, &response)
}

async fn refusal(cluster: &Arc<Cluster>, job: &Job, group: &Group) -> ApiError {
    if jetstream::json::says_nothing(&job.payload) {
        return ApiError::BAD_REQUEST;
    }
    let request: RescueRequest = match job.read(jetstream::json::parse) {
        Ok(request) => request,
        Err(error) => return error,
    };
    let voters = group.members().voters;
    // Who is left alone goes on knowing who led last.
    let has_leader = cluster.meta_leader().is_some();
    if let Some(reason) = reason(&request, &voters, has_leader, cluster.env.node()) {
        return ApiError::cluster_rescue(reason);
    }
    let missing = voters.iter().filter(|node| !cluster.is_online(**node));
    let missing: Vec<String> = missing.map(|node| cluster.server_name(*node)).collect();
    if voters.len() - missing.len() >= quorum(voters.len()) {
        return ApiError::cluster_rescue(
            "a quorum is connected and will elect a leader without a rescue",
        );
    }
    match permit_standalone(&cluster.env).await {
        Ok(()) => ApiError::cluster_rescue(advice(voters.len(), &missing)),
        Err(error) => ApiError::cluster_rescue(error),
    }
}

/// Why nats-server would refuse, too.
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

/// What a person can do. A minority does not go on as the cluster: nothing keeps the lost servers from coming back and
/// going on without it, and clients would find two clusters of one name.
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
