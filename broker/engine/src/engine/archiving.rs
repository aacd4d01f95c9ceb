//! Sees to it that old segments get into the archive, and that nothing stays there for nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::archive::{Archive, ArchiveError};
use crate::cluster::Cluster;
use crate::cluster::Registry;
use crate::replica::Replica;
use crate::replica::archive::deleted_dir;

/// Time between two looks at the streams: a part of the age at which segments are archived, within these.
const LOOK_MIN: Duration = Duration::from_secs(1);
const LOOK_MAX: Duration = Duration::from_secs(60);
const LOOKS_PER_AGE: u32 = 20;
/// Streams that are archived at the same time.
const AT_ONCE: usize = 4;
/// How long a stream is left alone that cannot be archived.
const REST: Duration = Duration::from_secs(30);
/// Time between two searches for objects that crashes left.
const SEARCH: Duration = Duration::from_secs(24 * 3600);

pub(super) async fn run(cluster: Arc<Cluster>) {
    let Some(archive) = cluster.env.archive.clone() else {
        tokio::time::sleep(LOOK_MAX).await;
        return complain(&cluster.registry);
    };
    let mut resting: BTreeMap<u64, Instant> = BTreeMap::new();
    let mut next_search = Instant::now();
    loop {
        let look = archive.rules().after / LOOKS_PER_AGE;
        tokio::time::sleep(look.clamp(LOOK_MIN, LOOK_MAX)).await;
        let now = Instant::now();
        resting.retain(|_, until| *until > now);
        if next_search <= now {
            next_search = now + search(&cluster.registry, &archive).await;
        }
        let mut working = JoinSet::new();
        for local in cluster.registry.all() {
            let group = local.replica.assignment.read().group;
            if resting.contains_key(&group) || !local.replica.is_attached() {
                continue;
            }
            if working.len() >= AT_ONCE {
                note(working.join_next().await, &mut resting);
            }
            working.spawn(task_cpu::measure("jetstream", async move {
                (group, tend(&local.replica).await)
            }));
        }
        while !working.is_empty() {
            note(working.join_next().await, &mut resting);
        }
        delete_abandoned(&cluster).await;
    }
}

type Tended = Option<Result<(u64, bool), tokio::task::JoinError>>;

fn note(tended: Tended, resting: &mut BTreeMap<u64, Instant>) {
    if let Some(Ok((group, false))) = tended {
        resting.insert(group, Instant::now() + REST);
    }
}

/// Tells of streams that nobody can read any more as a whole.
fn complain(registry: &Registry) {
    for local in registry.all() {
        let (_, segments) = local.replica.read(|machine| machine.store().archived());
        if segments > 0 {
            let (account, stream) = local.replica.key();
            tracing::error!(
                account,
                stream,
                segments,
                "stream has archived messages, but jetstream.archive is not configured"
            );
        }
    }
}

/// Deletes what crashes left in the archive. Returns when to do it again.
async fn search(registry: &Registry, archive: &Archive) -> Duration {
    let searched = async {
        let stored = archive.list_all().await?;
        for local in registry.all() {
            let group = local.replica.assignment.read().group;
            if let Some(stored) = stored.get(&group) {
                local.replica.delete_strays(stored).await?;
            }
        }
        Ok::<(), ArchiveError>(())
    };
    match searched.await {
        Ok(()) => SEARCH,
        Err(error) => {
            tracing::warn!(%error, "cannot scan the archive for orphaned objects; will retry");
            REST
        }
    }
}

/// Does what is to do for one stream; false if it cannot be done now.
async fn tend(replica: &Replica) -> bool {
    match replica.archive().await {
        Ok(()) | Err(ArchiveError::Closed) => true,
        Err(error) => {
            let (account, stream) = replica.key();
            tracing::warn!(account, stream, %error, "cannot archive stream segments; will retry");
            false
        }
    }
}

/// Deletes the objects of replicas that were deleted here.
async fn delete_abandoned(cluster: &Arc<Cluster>) {
    let env = &cluster.env;
    let dir = deleted_dir(env);
    let Some(archive) = env.archive.as_deref() else {
        return;
    };
    for entry in env.fs.read_dir(&dir).unwrap_or_default() {
        let Ok(group) = u64::from_str_radix(&entry.name, 16) else {
            continue;
        };
        let deleted = match cluster.registry.of_group(group) {
            // It was built anew, and has objects again.
            Some(local) => match archive.list(group).await {
                Ok(stored) => local.replica.delete_strays(&stored).await,
                Err(error) => Err(error),
            },
            None if crate::replica::has_files(env, group) => continue,
            None => delete_all(archive, group).await,
        };
        match deleted {
            Ok(()) => drop(env.fs.remove_file(&dir.join(&entry.name))),
            Err(error) => {
                tracing::warn!(group, %error, "cannot delete archived segments of a deleted stream; will retry");
            }
        }
    }
}

async fn delete_all(archive: &Archive, group: u64) -> Result<(), ArchiveError> {
    for object in archive.list(group).await? {
        archive.delete(group, &object).await;
    }
    match archive.list(group).await?.is_empty() {
        true => Ok(()),
        false => Err(std::io::Error::other("some objects were not deleted").into()),
    }
}
