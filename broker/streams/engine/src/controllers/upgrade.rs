//! Raises the feature level: to the floor with a quorum, and beyond it once every member supports the next level.
//!
//! The meta leader asks the members each time rather than remembering their answers: one that is offline may come back
//! with an older release. A server uses a committed level only after it is in its meta checkpoint, which keeps older
//! releases from starting on the store.

use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{ChangeError, NodeId, StorageError};
use coordination::Servers;
use coordination::meta_group::MetaGroup;
use futures::FutureExt;
use futures::future::join_all;
use replicas::env::{Env, StorageEnv};
use replicas::level::Level;
use replicas::meta::{META_GROUP, MetaCommand, MetaState};
use replicas::peer::rpc;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const CHECKPOINT_RETRY: Duration = Duration::from_secs(5);
/// A raise to the floor that takes longer than this is logged.
const SLOW_RAISE: Duration = Duration::from_secs(5);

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
    env.level.set(meta.stored_level());
}

/// Raises a standalone store to the highest level that this server accepts.
///
/// The command in its log is enough for the streams to open, because an older release stops there. On a full volume the
/// checkpoint may have to wait until a stream has been deleted, and [`run`] then writes it.
pub(crate) async fn raise_alone(env: &StorageEnv, meta: &MetaGroup) -> Result<(), StorageError> {
    let level = accepted(env);
    let failure = |cause: &dyn Display| StorageError::Machine {
        group: META_GROUP,
        reason: format!(
            "cannot raise the feature level to {level}, so no stream is opened: {cause}"
        ),
    };
    if meta.read(MetaState::level) < level {
        let commit = meta.plan().commit(&MetaCommand::RaiseLevel { level });
        if !commit.map_err(|error| failure(&error))?.applied().await {
            return Err(failure(&"the log was not written in time"));
        }
    }
    if meta.stored_level() < level && record(env, meta).await.is_ok() {
        activate(env, meta);
    }
    Ok(())
}

/// Waits until [`run`] has recorded the floor.
pub(crate) async fn floor_is_recorded(env: &StorageEnv, meta: &MetaGroup) {
    // A standalone store without streams forgets its level when it starts as a cluster member.
    activate(env, meta);
    let mut levels = env.level.changes();
    let mut recorded = pin!(levels.wait_for(|level| *level >= Level::FLOOR).map(drop));
    let in_time = tokio::time::timeout(SLOW_RAISE, &mut recorded).await;
    if in_time.is_err() {
        tracing::warn!(
            level = %Level::FLOOR,
            "streams stay closed until the cluster has raised its feature level; that needs a quorum, \
             and no running server with a lower max_feature_level"
        );
        recorded.await;
    }
}

/// Proposes and records higher feature levels, until this server is at the newest level that it supports.
pub(crate) async fn run(env: Arc<StorageEnv>, meta: Arc<MetaGroup>, servers: Arc<Servers>) {
    let mut reported = Vec::new();
    let mut roles = meta.role_changes();
    loop {
        let committed = meta.read(MetaState::level);
        if committed > meta.stored_level()
            && let Err(error) = record(&env, &meta).await
        {
            tracing::warn!(level = %committed, %error, "cannot record the new feature level; will retry");
            tokio::time::sleep(CHECKPOINT_RETRY).await;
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
        // Wake up on these events too, because a new cluster serves only after its first raise.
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

/// Writes the committed level to the meta checkpoint.
async fn record(env: &StorageEnv, meta: &MetaGroup) -> Result<(), ChangeError> {
    let group = meta.group().ok_or(ChangeError::Closed)?;
    let mut written = group.checkpoint().await;
    // On a full volume, a cluster can delete no stream before this has succeeded.
    if meta.lacks_space.swap(false, Ordering::Relaxed) && env.release_log_spare().await {
        written = group.checkpoint().await;
    }
    written?;
    tracing::info!(level = %meta.stored_level(), "feature level raised");
    Ok(())
}

/// The feature level that a server accepts. A silent one counts as accepting the floor and no more, so that a lost
/// server does not keep the streams closed.
async fn ask(env: &Env, node: NodeId) -> Level {
    if node == env.node() {
        return accepted(env);
    }
    let answer = rpc::call(&*env.peers, node, &rpc::AcceptedLevel {}, RPC_TIMEOUT);
    answer.await.unwrap_or(Level::FLOOR)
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
