//! Raises the feature level once every member supports it.
//!
//! The meta leader asks the members each time rather than remembering their answers: one that is offline may come back
//! with an older release. A server uses a committed level only after it is in its meta checkpoint, which keeps older
//! releases from starting on the store.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::Servers;
use coordination::meta_group::MetaGroup;
use futures::future::join_all;
use replicas::env::{Env, StorageEnv};
use replicas::level::{Feature, Level};
use replicas::meta::{MetaCommand, MetaState};
use replicas::peer::rpc;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const CHECKPOINT_RETRY: Duration = Duration::from_secs(5);

/// The highest level that this server agrees to.
pub(crate) fn accepted(env: &Env) -> Level {
    env.offer().ceilings.max_feature_level.min(Level::NEWEST)
}

pub(crate) fn log_pin(env: &Env) {
    let (pinned, supported) = (accepted(env).0, Level::NEWEST.0);
    if pinned < supported {
        tracing::info!(
            pinned,
            supported,
            "max_feature_level holds back newer features"
        );
    }
}

/// Activates the level that the store allows.
pub(crate) fn activate(env: &StorageEnv, meta: &MetaGroup) {
    let stored = meta.stored_level();
    env.level.set(match env.is_clustered() {
        true => stored,
        false => stored.max(accepted(env).min(Level::UNRECORDED_MAX)),
    });
    if env.level.has(Feature::ProvisionalSegments) {
        env.wal.allow_provisional_segments();
    }
    if env.level.has(Feature::WaivedLeases) {
        env.consensus.allow_waiving_leases();
    }
    env.consensus
        .coalesce_heartbeats(env.level.has(Feature::CoalescedHeartbeats));
}

/// Proposes and records higher feature levels, until this server is at the newest level that it supports.
pub(crate) async fn run(env: Arc<StorageEnv>, meta: Arc<MetaGroup>, servers: Arc<Servers>) {
    let (mut reported, mut roles) = (Vec::new(), meta.role_changes());
    loop {
        let committed = meta.read(MetaState::level);
        if committed > meta.stored_level() {
            record(&meta, committed).await;
        }
        activate(&env, &meta);
        let current = env.level.get().max(committed);
        if env.level.get() == Level::NEWEST {
            return;
        }
        if meta.is_leader() && accepted(&env) > current {
            let blockers = try_raise(&env, &meta, &servers, current).await;
            if !blockers.is_empty() && blockers != reported {
                tracing::info!(
                    level = %current,
                    servers = blockers.join(","),
                    "feature level is held back by servers that are offline, older or pinned"
                );
            }
            reported = blockers;
        }
        // Wake up on these events too, so that a new cluster raises its level before its first requests.
        tokio::select! {
            biased;
            () = meta.level_raised.notified() => {}
            Ok(()) = roles.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Proposes the highest level that all members accept. Returns the names of those that accept none above `current`.
async fn try_raise(env: &Env, meta: &MetaGroup, servers: &Servers, current: Level) -> Vec<String> {
    // All members, online or not, and the connected servers that may be about to join.
    let members = || {
        let mut nodes = &servers.connected() | &meta.members();
        nodes.insert(env.node());
        nodes
    };
    let asked = members();
    let levels = join_all(asked.iter().map(|node| ask(env, *node))).await;
    if let Some(level) = next_level(current, &levels)
        && members() == asked
    {
        // The next round repeats a proposal that fails.
        meta.propose(&MetaCommand::RaiseLevel { level }).ok();
    }
    let answers = asked.into_iter().zip(levels);
    let blockers = answers.filter(|(_, level)| *level <= current);
    servers.names(blockers.map(|(node, _)| node))
}

async fn record(meta: &MetaGroup, level: Level) {
    let Some(group) = meta.group() else {
        return;
    };
    match group.checkpoint().await {
        Ok(()) => tracing::info!(%level, "feature level raised"),
        Err(error) => {
            tracing::warn!(%level, %error, "cannot record the new feature level; will retry");
            tokio::time::sleep(CHECKPOINT_RETRY).await;
        }
    }
}

/// The feature level that a server accepts; the base level if it reports none.
async fn ask(env: &Env, node: NodeId) -> Level {
    if node == env.node() {
        return accepted(env);
    }
    let answer = rpc::call(&*env.peers, node, &rpc::AcceptedLevel {}, RPC_TIMEOUT);
    answer.await.unwrap_or(Level::BASE)
}

/// The highest level that all members accept, if that is a raise.
fn next_level(current: Level, accepted: &[Level]) -> Option<Level> {
    accepted.iter().copied().min().filter(|it| *it > current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_member_decides_and_the_level_never_drops() {
        let next = |accepted: [u32; 3]| next_level(Level(2), &accepted.map(Level));
        assert_eq!(next([5, 3, 4]), Some(Level(3)));
        assert_eq!([next([5, 2, 5]), next([5, 1, 5])], [None; 2]);
    }
}
