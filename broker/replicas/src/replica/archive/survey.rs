//! Compares the archive's objects with a store, for the mistakes that the ownership record cannot show.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jetstream::archive::ObjectName;
use messages::Place;
use tokio::time::{Instant, timeout_at};

use super::{catch_up, lost, own_folder, shared_folder};
use crate::archive::{Archive, ArchiveError, Folder};
use crate::replica::Replica;

/// The number of objects that are looked for, of one replica and of all together.
const SAMPLES_PER_REPLICA: usize = 8;
const SAMPLES_MAX: usize = 64;
/// Shorter than the timeout of the RPC that asks whether a replica is readable.
const READABLE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Whether the replicas have archived messages, and the archive has none of a sample of their newest objects.
pub async fn lacks_objects(
    archive: &Archive,
    replicas: &[Arc<Replica>],
) -> Result<bool, ArchiveError> {
    let paths = Vec::from_iter(replicas.iter().flat_map(|it| sample(it)).take(SAMPLES_MAX));
    Ok(!paths.is_empty() && !archive.has_any(paths).await?)
}

/// Whether the archive responds, and none of the replica's objects is found to be lost.
pub async fn is_readable(replica: &Arc<Replica>) -> bool {
    let Some(archive) = replica.env.archive.as_deref() else {
        return sample(replica).is_empty();
    };
    let deadline = Instant::now() + READABLE_TIMEOUT;
    let probe = lacks_objects(archive, std::slice::from_ref(replica));
    if !matches!(timeout_at(deadline, probe).await, Ok(Ok(false))) {
        return false;
    }
    // For a folder that is too large to list in time, the daily listing must do.
    let listed = timeout_at(deadline, note_unlisted(archive, replica)).await;
    !matches!(listed, Ok(Err(_))) && lost::report(replica).is_none()
}

/// Records the shared objects that the replica needs and the archive does not list as lost.
async fn note_unlisted(archive: &Archive, replica: &Replica) -> Result<(), ArchiveError> {
    let mut needed = replica.read(|machine| {
        let (live, store) = (machine.archive().live(0..=u64::MAX), machine.store());
        Vec::from_iter(live.filter(|it| {
            store
                .next_segment(it.seqs(), Place::SharedObjects)
                .is_some()
        }))
    });
    let owners = BTreeSet::from_iter(needed.iter().map(|it| it.name.owner));
    for owner in owners {
        let names = BTreeSet::from_iter(archive.list(shared_folder(replica, owner)).await?);
        needed.retain(|it| it.name.owner != owner || !names.contains(&it.name.to_string()));
    }
    for object in needed {
        lost::note(replica, object.seqs());
    }
    Ok(())
}

fn sample(replica: &Replica) -> Vec<String> {
    let own = own_folder(replica);
    replica.read(|machine| {
        let store = machine.store();
        let shared = machine
            .archive()
            .newest()
            .filter(|it| {
                store
                    .next_segment(it.seqs(), Place::SharedObjects)
                    .is_some()
            })
            .map(|it| Folder::shared(it.name.owner, own.group).path(&it.name.to_string()));
        // The store also lists own objects that it has finished with, and may have deleted.
        let has_own = store.next_segment(0..=u64::MAX, Place::OwnObject).is_some();
        let names = store.objects().into_iter().rev().filter(|_| has_own);
        shared
            .chain(names.map(|it| own.path(&it)))
            .take(SAMPLES_PER_REPLICA)
            .collect()
    })
}

/// Whether an owner's folder has an object for a version of the stream's table that the stream has not reached.
pub async fn is_behind(
    archive: &Archive,
    replica: &Replica,
    owner: u64,
) -> Result<bool, ArchiveError> {
    let names = archive.list(shared_folder(replica, owner)).await?;
    let newest = names
        .iter()
        .filter_map(|it| Some(ObjectName::parse(owner, it)?.version))
        .max();
    let lags = || newest > Some(replica.read(|it| it.archive().version()));
    if lags() && !catch_up(replica).await {
        return Err(ArchiveError::NotCurrent);
    }
    // A replica that has stopped applying its log is no measure of the stream.
    Ok(lags() && replica.failure().is_none() && !replica.is_merging())
}
