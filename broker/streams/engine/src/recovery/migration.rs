//! Migrates a standalone store to a cluster.
//!
//! A store with streams becomes a cluster of one, which empty servers then join. A store without streams bootstraps
//! like an empty one. Two stores with streams are two clusters, and refuse each other.

use std::sync::Arc;
use std::time::Duration;

use consensus::Group;
use consensus::formation::{ClusterId, Identity, Membership};
use coordination::meta_group::MetaGroup;
use jetstream::config::Storage;
use replicas::env::StorageEnv;
use replicas::meta::{Assignment, META_GROUP, MetaCommand};
use replicas::peer::Lineage;

use super::forced::Failure;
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
                error = error.to_string(),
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
) -> Result<Identity, Failure> {
    if !env.consensus.is_local(META_GROUP) {
        return Ok(identity);
    }
    let local = env.consensus.local(META_GROUP, meta.clone()).await?;
    let kept = async {
        recreate_restored_memory_streams(meta, &local).await?;
        local.checkpoint().await.map_err(Failure::from)
    };
    let kept = kept.await;
    local.shutdown().await;
    kept?;
    let streams = meta.read(|meta| meta.streams().iter().count());
    // A former member must not appear to its old cluster as a new server.
    if streams == 0 && identity.cluster.is_none() {
        meta.forget()?;
        env.consensus.remove(META_GROUP)?;
        return Ok(identity);
    }
    let fenced = Lineage::of(&identity).fenced;
    identity.cluster = Some(Membership::new(id, [env.node()].into(), fenced));
    identity.grant = None;
    store_identity(&*env.fs, &env.options.store_dir, &identity)?;
    env.consensus.admit_others(META_GROUP, meta.clone()).await?;
    tracing::info!(
        streams,
        "migrated from standalone to clustered mode; other servers can now join and replicate its \
         streams"
    );
    Ok(identity)
}

/// Recreates the memory streams that were restored from a backup. On a standalone server they have no log. In a cluster
/// they would start with an empty log, be mistaken for interrupted restores and be deleted.
async fn recreate_restored_memory_streams(meta: &MetaGroup, group: &Group) -> Result<(), Failure> {
    for stream in meta.streams(|it| it.is_restored && it.config.storage == Storage::Memory) {
        let remove = MetaCommand::remove(stream.key(), None);
        let stream = Box::new(Assignment {
            is_restored: false,
            changed_from: None,
            version: 0,
            ..stream
        });
        let applied = group.applied_index();
        let reply = None;
        let commands = [remove, MetaCommand::AddStream { stream, reply }];
        for command in &commands {
            group.propose(command.encode())?;
        }
        while group.applied_index() < applied + commands.len() as u64 && !group.is_stopped() {
            tokio::time::sleep(APPLY_POLL).await;
        }
    }
    Ok(())
}
