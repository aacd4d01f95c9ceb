//! Deletes the files and logs that a crash left of removed replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::GroupId;

use crate::cluster::Cluster;
use crate::replica::{Replica, groups_with_files};

/// To be called once everything is applied that was committed when the server started.
pub(crate) async fn delete(cluster: &Arc<Cluster>) {
    let env = &cluster.env;
    let logs = env.wal.groups().into_iter().map(|group| group.0);
    let stored: BTreeSet<u64> = logs.chain(groups_with_files(env)).collect();
    for group in stored {
        let is_left = cluster.meta.read(|meta| meta.has_left(group, env.node()));
        let id = GroupId(group);
        if !is_left
            || cluster.registry.of_group(group).is_some()
            || env.consensus.group(id).is_some()
        {
            continue;
        }
        tracing::warn!(group, "deleting orphaned data of a removed stream");
        let deleted = Replica::discard_group(env, id)
            .await
            .map_err(|error| error.to_string());
        let removed = env.consensus.remove(id).map_err(|error| error.to_string());
        if let Err(error) = deleted.and(removed) {
            tracing::warn!(group, error, "cannot delete all orphaned stream data");
        }
    }
}
