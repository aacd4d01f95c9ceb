//! A server that stood alone, and is started as one of a cluster.
//!
//! Its streams come along: at first it is a cluster of its own, which fresh servers join like any other. Without streams there
//! is nothing to bring, and it forms a cluster as if it were fresh itself. Two servers that both have some are two clusters,
//! and refuse each other.

use std::sync::Arc;
use std::time::Duration;

use consensus::formation::{ClusterId, Identity, Membership};

use super::identity::store_identity;
use crate::cluster::Cluster;
use crate::cluster::offline::Reason;
use crate::env::Env;
use crate::meta::{Assignment, META_GROUP};
use crate::peer::Lineage;
use crate::replica::{Replica, is_volatile};

/// Until the next try, when the disk refused what has to be written.
const RETRY: Duration = Duration::from_secs(1);

/// Who this server is in its cluster, given what it stored alone. `id` is that of a cluster that it brings.
pub(super) async fn bring_streams(
    cluster: &Arc<Cluster>,
    id: ClusterId,
    identity: Identity,
) -> Identity {
    loop {
        match try_bring(cluster, id, identity.clone()).await {
            Ok(identity) => return identity,
            Err(error) => tracing::error!(
                error,
                "cannot migrate standalone JetStream data to the cluster; retrying"
            ),
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn try_bring(
    cluster: &Arc<Cluster>,
    id: ClusterId,
    mut identity: Identity,
) -> Result<Identity, String> {
    let (env, meta) = (&cluster.env, &cluster.meta);
    if !env.consensus.is_local(META_GROUP) {
        return Ok(identity);
    }
    let alone = env.consensus.local(META_GROUP, meta.clone()).await;
    let alone = alone.map_err(|error| error.to_string())?;
    let kept = alone.checkpoint().await;
    alone.shutdown().await;
    kept.map_err(|error| error.to_string())?;
    let streams = meta.read(|meta| meta.streams().iter().count());
    // One that was a member once must not meet its former cluster as somebody new.
    if streams == 0 && identity.cluster.is_none() {
        meta.forget().map_err(|error| error.to_string())?;
        let removed = env.consensus.remove(META_GROUP);
        return removed
            .map(|()| identity)
            .map_err(|error| error.to_string());
    }
    identity.cluster = Some(Membership {
        cluster: id,
        founders: [env.node()].into(),
        fenced: Lineage::of(&identity).fenced,
    });
    identity.grant = None;
    let stored = store_identity(&*env.fs, &env.options.store_dir, &identity);
    stored.map_err(|error| error.to_string())?;
    let admitted = env.consensus.admit_others(META_GROUP, meta.clone()).await;
    admitted.map_err(|error| error.to_string())?;
    tracing::info!(
        streams,
        "migrated from standalone to clustered mode; other servers can now join and replicate its \
         streams"
    );
    Ok(identity)
}

/// The same for the group of a stream, which is not open.
pub(super) async fn bring_stream(env: &Arc<Env>, assignment: &Assignment) -> Result<(), Reason> {
    let group = assignment.group_id();
    if !env.is_clustered() || is_volatile(env, assignment) || !env.consensus.is_local(group) {
        return Ok(());
    }
    let replica = Replica::open(env.clone(), assignment.clone())?;
    let admitted = env.consensus.admit_others(group, replica).await;
    admitted.map_err(|error| Reason::from(error.to_string()))
}
