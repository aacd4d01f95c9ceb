//! Finds the earlier backups that a new one continues.
//!
//! A server that lost its store, or a Cluster that was created again, has streams of the same names as before. Its
//! backups must neither expire the former ones nor be restored in their place.

use std::collections::{BTreeSet, HashMap};

use anyhow::Result;

use crate::Repository;
use crate::catalog::Summary;
use crate::format::{Manifest, Stream};

/// Streams whose messages are compared with those of one earlier backup.
const COMPARISONS_MAX: usize = 8;

/// The value for [`Manifest::history`].
pub(crate) async fn identify(repository: &Repository, new: &Manifest) -> Result<String> {
    let summary = Summary::of(new);
    let mut seen = BTreeSet::new();
    let mut fallback = None;
    for id in repository.ids().await?.iter().rev() {
        let Ok(Some(old)) = repository.find_manifest(id).await else {
            continue;
        };
        let history = old.history().to_owned();
        if old.series != new.series
            || !old.missing.is_empty()
            || !Summary::of(&old).has_same_names(&summary)
            || !seen.insert((old.source.clone(), history.clone()))
        {
            continue;
        }
        if continues(repository, new, &old).await {
            return Ok(history);
        }
        // Nothing is at stake: the old backup never held a message, or the new one expires no complete backup.
        let is_unused = old.streams.iter().all(|stream| stream.last_seq == 0);
        if old.source == new.source && (is_unused || !new.missing.is_empty()) {
            fallback.get_or_insert(history);
        }
    }
    let is_taken = seen.iter().any(|(_, history)| *history == new.source);
    Ok(fallback.unwrap_or_else(|| if is_taken { &new.id } else { &new.source }.clone()))
}

/// Whether any stream is the same one as before, or was restored from it.
async fn continues(repository: &Repository, new: &Manifest, old: &Manifest) -> bool {
    let mut by_name: HashMap<&str, Vec<&Stream>> = HashMap::new();
    for stream in &old.streams {
        by_name.entry(&stream.name).or_default().push(stream);
    }
    let mut comparable = Vec::new();
    for stream in &new.streams {
        for former in by_name.get(&*stream.name).into_iter().flatten() {
            if former.created == stream.created {
                return true;
            }
            // A mirror gets its origin's messages again without a restore.
            if let Some(first) = stream.segments.first()
                && (former.first_seq..=former.last_seq).contains(&first.first_seq)
                && comparable.len() < COMPARISONS_MAX
                && let Ok(index) = repository.index(stream).await
                && !index.config["mirror"].is_object()
            {
                comparable.push((stream, *former, first.first_seq));
            }
        }
    }
    for (stream, former, seq) in comparable {
        if let Ok(Some(own)) = repository.message(&stream.segments, seq).await
            && let Ok(Some(other)) = repository.message(&former.segments, seq).await
            && own == other
        {
            return true;
        }
    }
    false
}
