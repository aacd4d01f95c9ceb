//! Deletes the files and logs that a crash left of removed replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::GroupId;

use crate::cluster::Cluster;
use crate::env::Env;
use crate::replica::{Replica, groups_with_files};

/// The meta state must be current.
pub(crate) async fn delete_all(cluster: &Cluster) {
    let (env, registry) = (&cluster.env, &cluster.registry);
    let logs = env.wal.groups().into_iter().map(|group| group.0);
    let mut stored: BTreeSet<u64> = logs.chain(groups_with_files(env)).collect();
    for offline in registry.offline.list() {
        stored.remove(&offline.group);
    }
    for group in stored {
        if registry.of_group(group).is_none()
            && env.consensus.group(GroupId(group)).is_none()
            && cluster.meta.read(|meta| meta.has_left(group, env.node()))
        {
            tracing::warn!(group, "deleting orphaned data of a removed stream");
            delete(env, GroupId(group)).await;
        }
    }
}

/// Deletes the files and the log of a replica that is not open.
pub(crate) async fn delete(env: &Arc<Env>, group: GroupId) {
    let files = Replica::discard_group(env, group).await;
    let log = env
        .consensus
        .remove(group)
        .map_err(|error| error.to_string());
    if let Err(error) = files.map_err(|error| error.to_string()).and(log) {
        tracing::warn!(%group, error, "cannot delete all stream data");
    }
}
