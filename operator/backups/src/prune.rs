//! Retention: forgets old backups, then deletes the objects that no remaining backup needs.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::format::now_ns;
use crate::{Repository, lock};

const DELETIONS_AT_ONCE: usize = 16;

/// A backup stays if either rule keeps it. Without rules, all stay. The latest always does.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    pub keep_last: Option<u32>,
    pub keep_within: Option<Duration>,
}

#[derive(Debug, Default)]
pub struct Pruned {
    pub backups: usize,
    pub bytes: u64,
    /// Whether the deletion of data was left to the next run, because the repository is in use.
    pub is_postponed: bool,
}

impl Retention {
    fn keeps(self, newer: u32, age: Duration) -> bool {
        newer == 0
            || (self.keep_last.is_none() && self.keep_within.is_none())
            || self.keep_last.is_some_and(|count| newer < count)
            || self.keep_within.is_some_and(|limit| age <= limit)
    }
}

/// Applies retention to a series: to the backups of one source, or to all.
pub async fn prune(
    repository: &Repository,
    series: &str,
    source: Option<&str>,
    retention: Retention,
) -> Result<Pruned> {
    let mut pruned = Pruned::default();
    let mut newer = 0;
    for id in repository.ids().await?.iter().rev() {
        let manifest = repository.find_manifest(id).await;
        let Some(manifest) =
            manifest.context("retention stops until this backup is readable or deleted")?
        else {
            continue;
        };
        if manifest.series != series || source.is_some_and(|source| source != manifest.source) {
            continue;
        }
        let age_ns = u64::try_from(now_ns().saturating_sub(manifest.finished_ns)).unwrap_or(0);
        if !retention.keeps(newer, Duration::from_nanos(age_ns)) {
            repository.forget(id).await?;
            pruned.backups += 1;
        }
        newer += 1;
    }
    match collect_garbage(repository).await? {
        Some(bytes) => pruned.bytes = bytes,
        None => pruned.is_postponed = true,
    }
    Ok(pruned)
}

/// The order makes this safe. A backup that starts after the locks were checked writes no object of the listing, and
/// builds on a manifest that is read here, unless another run has deleted that since.
async fn collect_garbage(repository: &Repository) -> Result<Option<u64>> {
    let mut unused = repository.sizes().await?;
    let before = repository.ids().await?;
    if lock::is_held(&repository.store).await? {
        return Ok(None);
    }
    let mut ids = repository.ids().await?;
    ids.extend(before);
    ids.sort();
    ids.dedup();
    for id in ids {
        let Some(manifest) = repository.find_manifest(&id).await? else {
            return Ok(None);
        };
        for object in manifest.objects() {
            unused.remove(&object.name);
        }
    }
    // A destination that others also write to loses nothing of theirs.
    unused.retain(|name, _| is_ours(name));
    let bytes = unused.values().sum();
    let deletions = futures::stream::iter(unused.into_keys()).map(|name| async move {
        let deleted = repository.store.delete(&name).await;
        deleted.with_context(|| format!("cannot delete {name}"))
    });
    deletions
        .buffer_unordered(DELETIONS_AT_ONCE)
        .try_collect::<()>()
        .await?;
    Ok(Some(bytes))
}

fn is_ours(name: &str) -> bool {
    const PATTERN: &str = "data/########T######.###Z-########/########";
    name.len() == PATTERN.len()
        && name
            .bytes()
            .zip(PATTERN.bytes())
            .all(|(byte, wanted)| match wanted {
                b'#' => byte.is_ascii_hexdigit(),
                wanted => byte == wanted,
            })
}

impl fmt::Display for Pruned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} backups expired, ", self.backups)?;
        match self.is_postponed {
            true => f.write_str("and unused data stay until no other backup or restore runs"),
            false => write!(f, "{} bytes were deleted", self.bytes),
        }
    }
}
