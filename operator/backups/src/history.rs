//! Finds the earlier backups that a new one continues.
//!
//! A server that lost its store, or a Cluster that was created again, has streams of the same names as before. Its
//! backups must neither expire the former ones nor be restored in their place.

use std::collections::{BTreeSet, HashMap};

use anyhow::Result;

use crate::Repository;
use crate::catalog::Summary;
use crate::format::{Manifest, Stream};
use crate::incarnation::{first_common_seq, have_same_message};

/// Streams whose messages are compared with those of one earlier backup.
const COMPARISONS_MAX: usize = 8;

/// The value for [`Manifest::history`].
pub(crate) async fn identify(repository: &Repository, new: &Manifest) -> Result<String> {
    let summary = Summary::of(new);
    let mut seen = BTreeSet::new();
    // The histories of the new backup's source, latest first, each with whether the new backup could displace its
    // messages.
    let mut own: Vec<(String, bool)> = Vec::new();
    for id in repository.ids().await?.iter().rev() {
        let Ok(Some(old)) = repository.find_manifest(id).await else {
            continue;
        };
        let history = old.history().to_owned();
        let lacks = old
            .missing
            .iter()
            .map(|it| (it.account.clone(), it.stream.clone()));
        let lacks: BTreeSet<_> = lacks.collect();
        // For each history, compare only the latest complete backup, and later ones that lack different parts.
        if old.series != new.series
            || !Summary::of(&old).has_same_names(&summary)
            || seen.contains(&(old.source.clone(), history.clone(), BTreeSet::new()))
            || !seen.insert((old.source.clone(), history.clone(), lacks))
        {
            continue;
        }
        if continues(repository, new, &old).await {
            return Ok(history);
        }
        if old.source == new.source {
            own.push((history, could_displace(&summary, &old)));
        }
    }
    let mut histories = own.iter().map(|(history, _)| history);
    let harmless = histories.find(|history| !own.contains(&((*history).clone(), true)));
    let is_taken = seen.iter().any(|(_, history, _)| *history == new.source);
    Ok(harmless
        .unwrap_or(if is_taken { &new.id } else { &new.source })
        .clone())
}

/// Whether the old backup has a stream that ever held a message, and that the new backup does not report as missing.
fn could_displace(new: &Summary, old: &Manifest) -> bool {
    let mut used = old.streams.iter().filter(|stream| stream.last_seq > 0);
    used.any(|stream| !new.absent.iter().any(|part| part.includes(stream)))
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
            if let Some(seq) = first_common_seq(stream, former)
                && comparable.len() < COMPARISONS_MAX
                && let Ok(index) = repository.index(stream).await
                && index.config.mirror.is_none()
            {
                comparable.push((stream, *former, seq));
            }
        }
    }
    for (stream, former, seq) in comparable {
        if have_same_message(repository, stream, former, seq).await {
            return true;
        }
    }
    false
}
