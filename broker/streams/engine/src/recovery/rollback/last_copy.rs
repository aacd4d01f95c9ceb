//! Keeps a restored replica of a stream that the cluster has deleted since the snapshot.
//!
//! That stream may be what the volume was restored for, so only an approval deletes it again.

use std::sync::Arc;

use consensus::GroupId;
use replicas::env::StorageEnv;
use replicas::meta::META_GROUP;
use replicas::replica::{Replica, set_aside};

const REASON: &str = "this store was restored from before the stream was deleted";

/// Whether the replica of a deleted stream comes from a restored volume.
pub(crate) fn is_one(env: &StorageEnv, group: GroupId) -> bool {
    let gate = env.consensus.gate();
    let is_catching_up = gate.is_muted(group) && !gate.is_muted(META_GROUP);
    // A replica that was only opened while catching up has at most the entry that names its founders.
    is_catching_up && env.wal.log(group).next_index() > 1
}

/// Takes the place of [`Replica::remove`].
pub(crate) async fn set_aside(env: Arc<StorageEnv>, replica: Arc<Replica>) {
    let assignment = replica.assignment().clone();
    replica.close().await;
    match set_aside::move_aside(&env, &assignment, REASON).await {
        Ok(()) => replica.remove(false).await,
        Err(error) => tracing::error!(
            account = assignment.account,
            stream = assignment.config.name,
            %error,
            "cannot set aside the replica of a deleted stream"
        ),
    }
}
