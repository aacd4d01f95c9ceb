//! API requests about leadership and its transfer.

use std::sync::Arc;

use consensus::{ChangeError, Group, NodeId};
use coordination::Servers;
use coordination::leader_transfer::successor;
use coordination::meta_group::MetaGroup;
use coordination::placement::tag_mismatch;
use jetstream::ApiError;
use jetstream::api::{ApiRequest, SUCCESS, StepDownRequest, Verb};
use jetstream::config::Placement;
use replicas::leader::LocalStream;
use tokio::time::Instant;

use super::{Handled, Job, Outcome};

pub(crate) async fn step_down(
    meta: &MetaGroup,
    servers: &Servers,
    local: &Arc<LocalStream>,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Handled {
    let group = local.replica.group().ok_or(ApiError::CLUSTER_REQUIRED)?;
    let has_consumer = |name: &str| local.replica.read(|it| it.consumers().contains_key(name));
    if request.verb == Verb::ConsumerLeaderStepDown && !has_consumer(request.consumer) {
        return Err(ApiError::CONSUMER_NOT_FOUND.into());
    }
    if group.members().voters.len() == 1 {
        // There is no other voter. Clients expect success in that case.
        return Ok(Outcome::respond(request.verb, &SUCCESS));
    }
    if precedes_election(job, local.replica.leader_since()) {
        return Ok(Outcome::Silent);
    }
    let body: StepDownRequest = job.read_if_any()?;
    let target = target(meta, servers, body.placement, group)?;
    let consumer = (request.verb == Verb::ConsumerLeaderStepDown).then_some(request.consumer);
    let reason = "a client asked for it";
    let transfer = match target {
        Some(target) => local.transfer_leader(target, consumer, reason).await,
        None => {
            local.commit_progress().await;
            group.transfer_leader(None).await
        }
    };
    let outcome = respond(transfer, request.verb);
    if matches!(outcome, Outcome::Response(_)) {
        // An elected leader first commits an entry. Until then the client's next request would find no leader.
        local.until_successor_serves().await;
    }
    Ok(outcome)
}

pub(crate) async fn meta_step_down(meta: &MetaGroup, servers: &Servers, job: &Job) -> Handled {
    let group = meta.group().ok_or(ApiError::CLUSTER_REQUIRED)?;
    if precedes_election(job, meta.leader_since()) {
        return Ok(Outcome::Silent);
    }
    let body: StepDownRequest = job.read_if_any()?;
    let target = target(meta, servers, body.placement, &group)?;
    let transfer = group.transfer_leader(target).await;
    Ok(respond(transfer, Verb::MetaLeaderStepDown))
}

/// Every server gets a copy of a request to step down. The successor must ignore its copy if that is still queued.
fn precedes_election(job: &Job, elected: Option<Instant>) -> bool {
    elected.is_some_and(|elected| job.routing.arrived < elected)
}

fn respond(transfer: Result<NodeId, ChangeError>, verb: Verb) -> Outcome {
    match transfer {
        // A group of one keeps its leader, as clients expect.
        Ok(_) | Err(ChangeError::NoTarget) => Outcome::respond(verb, &SUCCESS),
        Err(error) => ApiError::raft_general(error).into(),
    }
}

/// The next leader; `None` if no other replica qualifies.
fn target(
    meta: &MetaGroup,
    servers: &Servers,
    placement: Option<Placement>,
    group: &Group,
) -> Result<Option<NodeId>, ApiError> {
    let placement = placement.unwrap_or_default();
    if placement == Placement::default() {
        return Ok(successor(servers, group, |_| true));
    }
    let here = servers.cluster_name().unwrap_or_default();
    let elsewhere = !placement.cluster.is_empty() && placement.cluster != here;
    let suits = |node: NodeId| {
        meta.read(|meta| {
            let Some(server) = meta.servers().get(&node) else {
                return false;
            };
            let named = placement.preferred.is_empty() || placement.preferred == server.name;
            named && tag_mismatch(&server.tags, &placement.tags).is_none()
        })
    };
    let preferred = &placement.preferred;
    if !preferred.is_empty() && meta.read(|meta| meta.server_named(preferred).is_none()) {
        let text = format!("preferred server {preferred:?} not known");
        return Err(ApiError::cluster_no_peers(text));
    }
    match successor(servers, group, suits).filter(|_| !elsewhere) {
        Some(node) => Ok(Some(node)),
        None => Err(ApiError::cluster_no_peers("no replacement peer connected")),
    }
}
