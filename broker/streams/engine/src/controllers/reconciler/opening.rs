//! Opens a replica and starts its task.

use std::sync::Arc;
use std::time::Duration;

use coordination::Cluster;
use coordination::offline::Reason;
use replicas::env::StorageEnv;
use replicas::leader::LocalStream;
use replicas::meta::{Assignment, ReplyTo};
use replicas::replica::{Replica, is_volatile, opening_bytes};
use tokio::time::Instant;

use crate::api::Api;
use crate::controllers::usage::Quotas;
use crate::controllers::{responses, supervisor};
use crate::recovery;
use crate::recovery::replica::ReplicaRecovery;

/// Creating a stream takes a core for about this long. While [another account is interactive](replicas::turns), each
/// creation is followed by a pause of the same length.
const CREATION_PAUSE: Duration = Duration::from_millis(1);

/// Registers the replica, or marks it as offline. `creation` is the request that its first leader answers.
pub(super) async fn open(
    env: Arc<StorageEnv>,
    api: Arc<Api>,
    quotas: Arc<Quotas>,
    stream: Assignment,
    creation: Option<ReplyTo>,
) {
    let registry = &api.cluster.registry;
    // The server may have been excluded while this operation was queued.
    if api.cluster.member.exclusion().is_some() {
        return;
    }
    match register(&env, &api.cluster, &stream).await {
        Ok(local) => {
            let (is_new, share) = (creation.is_some(), local.replica.memory_share().clone());
            if let Some(reply) = creation {
                local.replica.add_creation(reply);
            }
            serve(&api, &quotas, local);
            if is_new && env.contention.affects(&stream.account, Instant::now()) {
                share.add_paused(CREATION_PAUSE);
                tokio::time::sleep(CREATION_PAUSE).await;
            }
        }
        Err(reason) => {
            responses::failed_to_open(&env, &stream, creation, &reason.text);
            registry.offline.note(&stream.key(), stream.group, reason);
        }
    }
}

pub(super) fn serve(api: &Arc<Api>, quotas: &Quotas, local: Arc<LocalStream>) {
    quotas.connect(&local.replica);
    supervisor::spawn(api, local);
}

async fn register(
    env: &Arc<StorageEnv>,
    cluster: &Cluster,
    stream: &Assignment,
) -> Result<Arc<LocalStream>, Reason> {
    let group = stream.group_id();
    let deleted = recovery::orphans::delete_leftovers(env, stream).await;
    deleted.map_err(|error| error.to_string())?;
    recovery::replica::convert_group(env, stream).await?;
    let replica = {
        let share = env.memory.pool.share(&stream.account);
        let bytes = opening_bytes(env, group);
        let _admitted = env.memory.admit_checkpoint(&share, bytes).await;
        Replica::open(env.clone(), stream.clone())?
    };
    let local = LocalStream::new(replica.clone());
    cluster.registry.insert(&local);
    if is_volatile(env, stream) {
        replica.attach_volatile();
        return Ok(local);
    }
    let start = recovery::replica::start_of(env, stream);
    let recovery = ReplicaRecovery::new(env, cluster);
    let opened = match env.is_clustered() {
        true => recovery.open_group(&replica, start).await?,
        false => env.consensus.local(group, replica.clone()).await,
    };
    replica.attach(opened.map_err(|error| error.to_string())?);
    Ok(local)
}
