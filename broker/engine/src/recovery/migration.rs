//! Migrates a standalone store to a cluster.
//!
//! A store with streams becomes a cluster of one, which empty servers then join. A store without streams bootstraps
//! like an empty one. Two stores with streams are two clusters, and refuse each other.

use std::sync::Arc;
use std::time::Duration;

use cluster::meta_group::MetaGroup;
use cluster::offline::Reason;
use consensus::Group;
use consensus::formation::{ClusterId, Identity, Membership};
use jetstream::config::Storage;
use replicas::env::StorageEnv;
use replicas::meta::{Assignment, META_GROUP, MetaCommand};
use replicas::peer::Lineage;
use replicas::replica::{Replica, is_volatile};

use crate::identity::store_identity;

/// Pause after a failed write.
const RETRY: Duration = Duration::from_secs(1);
const APPLY_POLL: Duration = Duration::from_millis(5);

/// Migrates the store if it is a standalone one, and returns the server's identity. `id` names the cluster that results.
pub(crate) async fn migrate_store(
    env: &StorageEnv,
    meta: &Arc<MetaGroup>,
    id: ClusterId,
    identity: Identity,
) -> Identity {
    loop {
        match try_migrate(env, meta, id, identity.clone()).await {
            Ok(identity) => return identity,
            Err(error) => tracing::error!(
                error,
                "cannot migrate standalone JetStream data to the cluster; retrying"
            ),
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn try_migrate(
    env: &StorageEnv,
    meta: &Arc<MetaGroup>,
    id: ClusterId,
    mut identity: Identity,
) -> Result<Identity, String> {
    if !env.consensus.is_local(META_GROUP) {
        return Ok(identity);
    }
    let local = env.consensus.local(META_GROUP, meta.clone()).await;
    let local = local.map_err(|error| error.to_string())?;
    let kept = async {
        recreate_restored_memory_streams(meta, &local).await?;
        local.checkpoint().await.map_err(|error| error.to_string())
    };
    let kept = kept.await;
    local.shutdown().await;
    kept?;
    let streams = meta.read(|meta| meta.streams().iter().count());
    // A former member must not appear to its old cluster as a new server.
    if streams == 0 && identity.cluster.is_none() {
        meta.forget().map_err(|error| error.to_string())?;
        let removed = env.consensus.remove(META_GROUP);
        return removed
            .map(|()| identity)
            .map_err(|error| error.to_string());
    }
    let fenced = Lineage::of(&identity).fenced;
    identity.cluster = Some(Membership::new(id, [env.node()].into(), fenced));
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

/// Recreates the memory streams that were restored from a backup. On a standalone server they have no log. In a cluster
/// they would start with an empty log, be mistaken for interrupted restores and be deleted.
async fn recreate_restored_memory_streams(meta: &MetaGroup, group: &Group) -> Result<(), String> {
    let restored: Vec<Assignment> = meta.read(|meta| {
        let streams = meta.streams().iter();
        let restored = streams.filter(|it| it.is_restored && it.config.storage == Storage::Memory);
        restored.cloned().collect()
    });
    for stream in restored {
        let (account, name) = stream.key();
        let stream = Box::new(Assignment {
            is_restored: false,
            changed_from: None,
            version: 0,
            ..stream
        });
        let applied = group.applied_index();
        let remove = MetaCommand::remove((account, name), None);
        let commands = [
            remove,
            MetaCommand::AddStream {
                stream,
                reply: None,
            },
        ];
        for command in &commands {
            group
                .propose(command.encode())
                .map_err(|error| error.to_string())?;
        }
        while group.applied_index() < applied + commands.len() as u64 && !group.is_stopped() {
            tokio::time::sleep(APPLY_POLL).await;
        }
    }
    Ok(())
}

/// Converts the local group of a closed stream replica to a replicated one, if this server is clustered now.
pub(crate) async fn convert_stream(
    env: &Arc<StorageEnv>,
    assignment: &Assignment,
) -> Result<(), Reason> {
    let group = assignment.group_id();
    if !env.is_clustered() || is_volatile(env, assignment) || !env.consensus.is_local(group) {
        return Ok(());
    }
    let replica = Replica::open(env.clone(), assignment.clone())?;
    let admitted = env.consensus.admit_others(group, replica).await;
    admitted.map_err(|error| Reason::from(error.to_string()))
}
