//! Periodically finds failed replicas and has them recovered.

use std::sync::Arc;
use std::time::Duration;

use consensus::Start;

use super::{Engine, supervisor};
use crate::api::Api;
use crate::cluster::read_index::CatchingUp;
use crate::leader::LocalStream;
use crate::meta::StreamKey;
use crate::recovery::orphans;
use crate::recovery::replica::{self, is_damage_settled, reopen_meta, repair_messages, stopped};

/// Time between two looks at the replicas.
const LOOK: Duration = Duration::from_millis(500);
/// Looks between two searches for damaged messages.
const LOOKS_PER_REPAIR: u32 = 8;

/// Looks after the replicas as long as the server runs.
pub(crate) async fn run(engine: Engine) {
    let mut ticks = tokio::time::interval(LOOK);
    let mut looks = 0u32;
    let mut catching_up = CatchingUp::default();
    let mut is_tidy = false;
    loop {
        ticks.tick().await;
        if reopen_meta(&engine.cluster).await {
            catching_up = CatchingUp::default();
        }
        looks = looks.wrapping_add(1);
        if looks.is_multiple_of(LOOKS_PER_REPAIR) {
            repair_messages(&engine.cluster);
        }
        for replica in engine.cluster.registry.all() {
            if let Some(reason) = stopped(&replica)
                && !engine.cluster.registry.offline.is_known(&replica.key())
            {
                let group = replica.assignment.read().group;
                engine
                    .cluster
                    .registry
                    .offline
                    .note(&replica.key(), group, reason);
            }
        }
        for key in engine.cluster.registry.offline.take_due() {
            let task = engine.clone();
            engine
                .cluster
                .tasks
                .spawn(async move { reopen(&task.api, key).await });
        }
        let wal = &engine.env().wal;
        if (is_tidy && wal.damaged().is_empty()) || !catching_up.is_done(&engine.cluster).await {
            continue;
        }
        if !is_tidy {
            orphans::delete(&engine.cluster).await;
            is_tidy = true;
        }
        if !wal.damaged().is_empty() && is_damage_settled(&engine.cluster) {
            tracing::warn!(
                "WAL corruption handled: every affected replica has recovered or is offline and \
                 marked corrupt"
            );
            wal.damage_handled();
        }
    }
}

/// Opens a replica that does not work, with what it has or from the others.
async fn reopen(api: &Arc<Api>, key: StreamKey) {
    let here = api.cluster.env.node();
    let assignment = api
        .cluster
        .meta
        .assignment(&key)
        .filter(|assignment| assignment.is_held_by(here));
    let old = api.cluster.registry.remove(&key);
    let missing = old.as_ref().and_then(|old| old.missing());
    let lost_voters = old.as_ref().and_then(|old| old.lost_voters.lock().take());
    if let Some(old) = old {
        old.close().await;
    }
    let Some(assignment) = assignment else {
        return api.cluster.registry.offline.over(&key);
    };
    let group = assignment.group;
    match replica::reopen(
        &api.cluster,
        assignment,
        missing,
        lost_voters.map(Start::Alone),
    )
    .await
    {
        Ok(replica) => {
            api.cluster.registry.offline.over(&key);
            let now = api
                .cluster
                .meta
                .assignment(&key)
                .map(|assignment| assignment.group);
            if now != Some(group) {
                // The stream was deleted meanwhile.
                return replica.remove().await;
            }
            let (account, stream) = &key;
            tracing::warn!(account, stream, "stream replica is back online");
            let local = LocalStream::new(replica);
            api.cluster.registry.insert(&local);
            api.cluster
                .tasks
                .spawn(supervisor::run(Arc::clone(api), local));
        }
        Err(reason) => api.cluster.registry.offline.note(&key, group, reason),
    }
}
