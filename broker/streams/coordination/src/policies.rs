//! Changes the policies of this cluster.

use std::time::Duration;

use futures::future::join_all;
use jetstream::ApiError;
use jetstream::dead_letter::refusal;
use jetstream::policy::{Policy, memory_bytes};
use replicas::executions::RequestId;
use replicas::level::Feature;
use replicas::memory;
use replicas::meta::{MetaCommand, PolicyChange};
use replicas::peer::rpc;

use super::Servers;

/// How long a change waits for the other servers to apply it.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether this cluster accepts a change.
pub fn check(servers: &Servers, account: &str, change: &PolicyChange) -> Result<(), ApiError> {
    let PolicyChange::Put(policy) = change else {
        return Ok(());
    };
    if !servers.env.level.has(Feature::Policies) {
        return Err(refusal(format!(
            "policies need feature level {}; upgrade all brokers, and remove max_feature_level",
            Feature::Policies.level()
        )));
    }
    let replaced_bytes = check_beside_others(servers, account, policy)?;
    let share = servers.env.memory.pool.share(account);
    match memory_bytes(policy).saturating_sub(replaced_bytes) <= share.consumer_headroom() {
        true => Ok(()),
        false => Err(memory::refuse(&share, share.consumer_limit(), 1)),
    }
}

/// Returns the memory of the policy that this one replaces.
fn check_beside_others(servers: &Servers, account: &str, policy: &Policy) -> Result<u64, ApiError> {
    servers.meta.read(|meta| {
        let Some(set) = meta.policies().of(account) else {
            return Ok(0);
        };
        set.check_put(policy)?;
        Ok(set.get(&policy.name).map_or(0, memory_bytes))
    })
}

/// On the meta leader: commits a change. Then waits until the online servers have applied it, so that a consumer which
/// is created after the response gets the policy, wherever its stream is led.
pub async fn change(
    servers: &Servers,
    account: &str,
    change: PolicyChange,
    request: Option<RequestId>,
) -> Result<(), ApiError> {
    let meta = &servers.meta;
    let deciding = meta.policy_changes.deciding.lock().await;
    check(servers, account, &change)?;
    if !servers.env.level.has(Feature::Policies) {
        // There is nothing to delete, and older servers could not read the command.
        return Ok(());
    }
    let command = MetaCommand::ChangePolicies {
        account: account.to_owned(),
        change,
        request,
    };
    let commit = meta.plan().commit(&command);
    let commit = commit.map_err(|_| ApiError::CLUSTER_NOT_AVAIL)?;
    if !commit.applied().await {
        return Err(ApiError::CLUSTER_NOT_AVAIL);
    }
    drop(deciding);
    let mut calls = Vec::new();
    for node in servers.online_members() {
        let peers = &*servers.env.peers;
        calls.push(rpc::call(peers, node, &rpc::CatchUpMeta {}, SPREAD_TIMEOUT));
    }
    if join_all(calls).await.iter().any(|it| *it != Some(true)) {
        tracing::warn!(account, "a server is late in applying a policy change");
    }
    Ok(())
}
