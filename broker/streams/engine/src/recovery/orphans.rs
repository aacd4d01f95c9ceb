//! Deletes the files and logs that a crash left of removed replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{GroupId, MachineError};
use coordination::Registry;
use coordination::meta_group::MetaGroup;
use replicas::env::StorageEnv;
use replicas::meta::Assignment;
use replicas::replica::{Replica, groups_with_files};

/// Deletes all orphaned files and logs. The meta state must be current.
pub(crate) async fn delete_all(env: &Arc<StorageEnv>, meta: &MetaGroup, registry: &Registry) {
    let remaining: BTreeSet<u64> =
        meta.read(|meta| meta.streams().iter().map(|stream| stream.group).collect());
    // Skip the tombstones of existing streams, which are kept as long as the stream exists.
    let is_log =
        |group: &GroupId| !remaining.contains(&group.0) || !env.consensus.is_retired(*group);
    let logs = env.wal.groups().into_iter().filter(is_log);
    let mut stored: BTreeSet<u64> = logs.map(|it| it.0).chain(groups_with_files(env)).collect();
    for offline in registry.offline.list() {
        stored.remove(&offline.group);
    }
    for group in stored {
        if registry.of_group(group).is_none()
            && env.consensus.group(GroupId(group)).is_none()
            && meta.read(|meta| meta.has_left(group, env.node()))
        {
            tracing::warn!(group, "deleting orphaned data of a removed stream");
            delete(env, GroupId(group), remaining.contains(&group)).await;
        }
    }
}

/// Deletes the tombstone of a stream that was deleted after it had moved off this server. If that fails, the next start
/// deletes it.
pub(crate) fn delete_tombstone(env: &StorageEnv, group: GroupId) {
    if env.consensus.is_retired(group) {
        env.consensus.remove(group).ok();
    }
}

/// Deletes the files and the log of a replica that is not open.
pub(crate) async fn delete(env: &Arc<StorageEnv>, group: GroupId, stream_remains: bool) {
    let files = Replica::discard_group(env, group).await;
    let log = Replica::discard_log(env, group, stream_remains).map_err(|error| error.to_string());
    if let Err(error) = files.map_err(|error| error.to_string()).and(log) {
        tracing::warn!(%group, error, "cannot delete all stream data");
    }
}

/// Deletes the files that a crash has left of a former replica, when its stream moves back. They may be ahead of a
/// stream that has been restored since, and have no log that would show it.
pub(crate) async fn delete_leftovers(
    env: &Arc<StorageEnv>,
    stream: &Assignment,
) -> Result<(), MachineError> {
    let is_former = env.consensus.is_retired(stream.group_id()) && env.wal.damaged().is_empty();
    match is_former && stream.holders().any(|node| node != env.node()) {
        true => Replica::discard(env, stream).await,
        false => Ok(()),
    }
}
