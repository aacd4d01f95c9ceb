//! The file with the store's claim to the archive. Older releases ignore it.

use std::io;
use std::time::Duration;

use replicas::archive::Archive;
use replicas::archive::ownership::StoredClaim;
use replicas::archive::record::{Claim, History, Location, PeerClaim};
use replicas::blocking;
use replicas::env::StorageEnv;
use replicas::format::json_version;
use storage::format::Format;
use storage::fs::{read_either_copy, write_file_twice};

const FORMAT: Format = Format::new("archive claim", 1);
const FILE: &str = "archive-claim";
const BYTES_MAX: u64 = 1 << 20;
/// How long a server may take to store a renewal.
pub(super) const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the claim, and returns whether it was made at another location. Such a claim proves nothing, so its history is
/// dropped. The file keeps it until the claim changes, so that the store can still move back.
pub(super) async fn load(
    env: &StorageEnv,
    archive: &Archive,
    location: Location,
) -> io::Result<bool> {
    let found = blocking::run(true, || read(env))?;
    let has_moved = found
        .as_ref()
        .is_some_and(|it| !it.location.matches(&location));
    let mut current = found.unwrap_or_default();
    if has_moved || current.location == Location::default() {
        (current.history, current.location) = (History::default(), location);
    }
    let durable = current.clone();
    *archive.ownership.claim.lock().await = Some(StoredClaim { current, durable });
    Ok(has_moved)
}

fn read(env: &StorageEnv) -> io::Result<Option<Claim>> {
    let file = env.options.store_dir.join(FILE);
    let bytes = match read_either_copy(&*env.fs, &file, BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    FORMAT.check(json_version(&bytes))?;
    let claim = serde_json::from_slice(&bytes).inspect_err(|error| {
        tracing::warn!(file = %file.display(), %error, "the claim to the archive is corrupt");
    });
    Ok(claim.ok())
}

/// Changes the claim, and returns it with whether it is on the disk. `None` until it is loaded.
pub(super) async fn update(
    env: &StorageEnv,
    archive: &Archive,
    change: impl FnOnce(&mut Claim),
) -> Option<(Claim, bool)> {
    let mut claim = archive.ownership.claim.lock().await;
    let StoredClaim { current, durable } = claim.as_mut()?;
    change(current);
    if current != durable {
        let file = env.options.store_dir.join(FILE);
        match blocking::run(true, || {
            write_file_twice(&*env.fs, &file, &serde_json::to_vec(current)?)
        }) {
            Ok(()) => durable.clone_from(current),
            Err(error) => {
                tracing::warn!(%error, "cannot store the claim to the archive; will retry")
            }
        }
    }
    Some((current.clone(), current == durable))
}

/// Learns a peer's renewals, and returns this server's.
pub(crate) async fn exchange(env: &StorageEnv, history: &History) -> Option<PeerClaim> {
    let archive = env.archive.as_deref()?;
    let updated = update(env, archive, |it| it.history.merge(history));
    let (claim, is_durable) = tokio::time::timeout(EXCHANGE_TIMEOUT, updated)
        .await
        .ok()??;
    Some(PeerClaim {
        history: claim.history,
        recoveries: claim.recoveries,
        is_durable,
        is_owner: archive.ownership.is_proven(),
    })
}
