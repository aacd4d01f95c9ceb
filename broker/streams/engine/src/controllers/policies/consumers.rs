//! A stream leader's part: gives the stream's consumers the settings of their policies.

use std::sync::Arc;

use coordination::meta_group::MetaGroup;
use coordination::{Servers, read_index};
use futures::future::join_all;
use jetstream::command::Action;
use jetstream::settings::has_policy;
use replicas::leader::{ConsumerLock, LocalStream};
use replicas::replica::Replica;
use tokio::time::timeout;

use super::{BATCH, RETRY};
use crate::api::effective;

/// Compares the consumers with their policies at the start of a leadership, and whenever convergence is requested.
/// Never returns.
pub(crate) async fn run(meta: &MetaGroup, servers: &Servers, local: &Arc<LocalStream>) {
    let mut changes = local.replica.assignment_changes();
    loop {
        changes.mark_unchanged();
        let names = concerned(meta, &local.replica);
        // Boxed, so that an idle leader does not need memory for this future.
        if names.is_empty() || Box::pin(update_all(meta, servers, local, names)).await {
            changes.changed().await.ok();
        } else {
            timeout(RETRY, changes.changed()).await.ok();
        }
    }
}

/// The consumers that have a policy, or may have to get one.
fn concerned(meta: &MetaGroup, replica: &Replica) -> Vec<String> {
    let account = replica.account();
    let has_policies = meta.read(|meta| meta.policies().of(&account).is_some());
    replica.read(|machine| {
        let all = machine.consumers().iter();
        let concerned = all.filter(|(_, it)| has_policies || has_policy(&it.config.metadata));
        concerned.map(|(name, _)| name.clone()).collect()
    })
}

/// False if a later attempt may get further.
async fn update_all(
    meta: &MetaGroup,
    servers: &Servers,
    local: &Arc<LocalStream>,
    names: Vec<String>,
) -> bool {
    let mut is_done = true;
    let mut is_current = false;
    let mut count = 0_usize;
    for batch in names.chunks(BATCH) {
        let mut updates = Vec::new();
        for name in batch {
            if effective::of_consumer(meta, &local.replica, name).is_some() {
                updates.push(update(meta, local, name));
            }
        }
        if !updates.is_empty() && !is_current {
            // A lagging meta state would undo what an earlier leader has written for a later policy.
            if !read_index::catch_up(servers).await {
                return false;
            }
            is_current = true;
        }
        count += updates.len();
        is_done &= !join_all(updates).await.contains(&false);
        task_cpu::yield_now().await;
    }
    let (account, stream) = local.replica.key();
    if !is_done {
        tracing::warn!(
            account,
            stream,
            "some consumers lack a change of their policy, because memory is short or the stream takes no changes; retrying"
        );
    } else if count > 0 {
        tracing::info!(
            account,
            stream,
            count,
            "updated consumers after a change of their policy"
        );
    }
    is_done
}

async fn update(meta: &MetaGroup, local: &Arc<LocalStream>, name: &str) -> bool {
    let replica = &local.replica;
    let Some(lock) = ConsumerLock::acquire(local, name).await else {
        return false;
    };
    let Some(config) = effective::of_consumer(meta, replica, name) else {
        return true;
    };
    if has_policy(&config.metadata) && replica.memory_share().has_overrun_pool() {
        return false;
    }
    let (account, stream) = replica.key();
    effective::log_failure(&account, &stream, name, &config.metadata);
    lock.begin_change();
    let action = Action::UpdateConsumer {
        name: name.to_owned(),
        config: Box::new(config),
    };
    matches!(replica.request(action).await, Some(Ok(_)))
}
