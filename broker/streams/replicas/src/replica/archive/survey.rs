//! Compares the archive's objects with a store, for the mistakes that the ownership record cannot show.

use std::sync::Arc;

use jetstream::archive::ObjectName;
use messages::Place;

use super::{catch_up, is_needed, own_folder, shared_folder};
use crate::archive::{Archive, ArchiveError, Folder};
use crate::replica::Replica;

/// The number of objects that are looked for, of one replica and of all together.
const SAMPLES_PER_REPLICA: usize = 8;
const SAMPLES_MAX: usize = 64;

/// Whether the replicas have archived messages, and the archive has none of a sample of their newest objects.
pub async fn lacks_objects(
    archive: &Archive,
    replicas: &[Arc<Replica>],
) -> Result<bool, ArchiveError> {
    let paths = Vec::from_iter(replicas.iter().flat_map(|it| sample(it)).take(SAMPLES_MAX));
    Ok(!paths.is_empty() && !archive.has_any(paths).await?)
}

fn sample(replica: &Replica) -> Vec<String> {
    let own = own_folder(replica);
    replica.read(|machine| {
        let store = machine.store();
        let shared = machine
            .archive()
            .newest()
            .filter(|it| is_needed(machine, it))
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
