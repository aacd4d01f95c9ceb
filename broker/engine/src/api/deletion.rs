//! Deletes streams, provided that enough of their replicas are reachable.
//!
//! Otherwise a quorum of replicas that is cut off from the meta leader would keep acknowledging publishes to the
//! deleted stream.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::meta_group::MetaGroup;
use consensus::NodeId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::ApiError;
use jetstream::api::{ApiRequest, Initiated, Verb};
use replicas::env::Env;
use replicas::meta::{Assignment, MetaCommand};
use replicas::peer::rpc;

use super::{Job, Outcome, changes};

const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Streams that an account purge removes at a time.
const PURGE_BATCH: usize = 64;

pub async fn delete(env: &Env, meta: &MetaGroup, job: &Job, request: &ApiRequest<'_>) -> Outcome {
    if !meta.is_leader() {
        return Outcome::Silent;
    }
    if !jetstream::json::says_nothing(&job.payload) {
        return ApiError::NOT_EMPTY_REQUEST.into();
    }
    let (account, name) = (job.account.clone(), request.stream.to_owned());
    let stream = meta.plan().stream(&account, &name);
    if let Err(error) = check_reach(env, meta, stream.as_slice()).await {
        return error.into();
    }
    let mut plan = meta.plan();
    let group = |stream: Option<Assignment>| stream.map(|it| it.group);
    if stream.is_none() || group(plan.stream(&account, &name)) != group(stream) {
        return ApiError::STREAM_NOT_FOUND.into();
    }
    let command = MetaCommand::RemoveStream {
        account,
        name,
        reply: Some(job.reply_to()),
    };
    changes::propose(&mut plan, &command)
}

/// Deletes all streams of an account.
pub async fn purge_account(env: &Env, meta: &MetaGroup, request: &ApiRequest<'_>) -> Outcome {
    if !meta.is_leader() {
        return Outcome::Silent;
    }
    let account = request.rest;
    if account.contains(['/', '\\']) {
        let text = "account name can not contain path separators";
        return ApiError::stream_general_error(text).into();
    }
    let streams = meta.plan().streams(|stream| stream.account == account);
    if let Err(error) = check_reach(env, meta, &streams).await {
        return error.into();
    }
    for batch in streams.chunks(PURGE_BATCH) {
        let remove = |stream: &Assignment| {
            let (account, name) = stream.key();
            let reply = None;
            let commit = meta.plan().commit(&MetaCommand::RemoveStream {
                account,
                name,
                reply,
            });
            changes::committed(commit)
        };
        let removals: Vec<_> = batch.iter().map(remove).collect();
        if let Err(error) = futures::future::try_join_all(removals).await {
            return error.into();
        }
    }
    Outcome::respond(Verb::AccountPurge, &Initiated { initiated: true })
}

/// Fails if the unreachable replicas of any of the streams could form a quorum. Replicas on removed servers do not count.
pub(super) async fn check_reach(
    env: &Env,
    meta: &MetaGroup,
    streams: &[Assignment],
) -> Result<(), ApiError> {
    let mut silent: BTreeSet<NodeId> = streams.iter().flat_map(Assignment::holders).collect();
    meta.read(|meta| {
        silent.retain(|node| {
            meta.servers().contains_key(node)
                && !meta.retiring().contains(node)
                && meta.namesakes(*node).next().is_none()
        })
    });
    silent.retain(|node| *node != env.node() && env.is_clustered());
    // A route can look open for seconds after a partition has begun.
    let ping = |&node: &NodeId| {
        let call = rpc::call(
            &*env.peers,
            node,
            &rpc::IsUnreachable { node },
            PING_TIMEOUT,
        );
        async move { call.await.map(|_| node) }
    };
    let online = silent.iter().filter(|node| env.peers.is_online(**node));
    let mut pings: FuturesUnordered<_> = online.map(ping).collect();
    while let Some(stream) = streams.iter().find(|it| has_quorum_among(it, &silent)) {
        match pings.next().await {
            Some(replied) => silent.retain(|node| Some(*node) != replied),
            None => return Err(out_of_reach(stream)),
        }
    }
    Ok(())
}

/// During a move, the former replicas may still be the voters.
fn has_quorum_among(stream: &Assignment, nodes: &BTreeSet<NodeId>) -> bool {
    let origin = stream.moving.iter().filter_map(|it| it.origin.as_ref());
    let mut voter_sets = origin.map(|it| &it.replicas).chain([&stream.replicas]);
    voter_sets
        .any(|voters| 2 * voters.iter().filter(|it| nodes.contains(it)).count() > voters.len())
}

fn out_of_reach(stream: &Assignment) -> ApiError {
    ApiError::stream_delete(format!(
        "most replicas of stream {:?} are unreachable and may still accept messages; bring their servers back, or remove those from the cluster",
        stream.config.name
    ))
}
