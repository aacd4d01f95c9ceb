//! The backup of the live streams that a restore is about to replace.
//!
//! It has a series of its own, so that it is never restored by default, and expires with the series that was restored.
//! A cluster that does not own the restored series gets a separate series of safety backups.

use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use client::progress::say;
use futures::future::join_all;

use crate::batches::BatchLimits;
use crate::capture::{Captured, batch_bytes, capture_after};
use crate::format::{Manifest, Origin, Owner, Selection, Stream, checksum, new_id, now_ns};
use crate::ownership::{self, ForeignSeries, Writer};
use crate::repository::Uploads;
use crate::{Account, Repository};

const SERIES_SUFFIX: &str = ".before-restore";
/// Precedes the hash of a cluster that does not own the restored series.
const OTHER_CLUSTER: &str = ".other-cluster-";
const HASH_DIGITS: usize = 8;

/// The series that was restored, if this is a series of safety backups.
pub(crate) fn protected_series(series: &str) -> Option<&str> {
    let name = series.strip_suffix(SERIES_SUFFIX)?;
    match name.rsplit_once(OTHER_CLUSTER) {
        Some((protected, hash)) if hash.len() == HASH_DIGITS => Some(protected),
        _ => Some(name),
    }
}

/// The series for a new safety backup, which has its streams but is not written yet.
async fn series_for(repository: &Repository, safety: &Manifest, origin: &Origin) -> Result<String> {
    let series = protected_series(&safety.series).unwrap_or_default();
    let streams = safety.streams.iter();
    let writer = Writer {
        id: &safety.id,
        series,
        // The manifest has the source of the restored backup, which shows nothing about this cluster.
        source: "",
        origin: origin.clone(),
        streams: streams
            .map(|it| (it.name.clone(), it.created.clone()))
            .collect(),
        approvals: &[],
    };
    match ownership::admit(repository, &writer).await {
        Ok(_) => Ok(format!("{series}{SERIES_SUFFIX}")),
        Err(error) if error.is::<ForeignSeries>() => {
            let hash = checksum(origin.to_string().as_bytes());
            Ok(format!(
                "{series}{OTHER_CLUSTER}{hash:.HASH_DIGITS$}{SERIES_SUFFIX}"
            ))
        }
        Err(error) => Err(error),
    }
}

/// The safety backups that started at or after a time, the oldest first. Only encrypted ones may stand in for a `restored`
/// backup that is encrypted, because anyone can write the others.
pub(crate) async fn since(
    repository: &Repository,
    restored: &Manifest,
    time_ns: i64,
) -> Result<Vec<Manifest>> {
    let mut found = Vec::new();
    for id in repository.ids().await?.iter().rev() {
        match repository.find_manifest(id).await {
            Ok(Some(manifest)) if restored.is_encrypted && !manifest.is_encrypted => {}
            Ok(Some(manifest)) if manifest.started_ns < time_ns => break,
            Ok(Some(manifest)) if protected_series(&manifest.series).is_some() => {
                found.push(manifest);
            }
            _ => {}
        }
    }
    found.reverse();
    Ok(found)
}

/// Whether a safety backup may provide messages for a restore of `restored` into `target`. A copy of the cluster can have the
/// same streams with other messages, so it must come from the target or from the cluster of `restored`.
pub(crate) fn may_extend(safety: &Manifest, restored: &Manifest, target: &Origin) -> bool {
    let Some(writer) = &safety.owner else {
        return true;
    };
    let owner = restored.owner.as_ref();
    !writer.origin.differs_from(target)
        || owner.is_some_and(|it| !writer.origin.differs_from(&it.origin))
}

/// A live stream to save.
pub(crate) struct Live<'a> {
    pub account: &'a Account,
    /// The backup that is to replace it.
    pub earlier: &'a Stream,
    /// Its size when it was last seen.
    pub bytes: u64,
}

pub(crate) struct Safety {
    pub manifest: Manifest,
    cluster_resource: Option<String>,
}

impl Safety {
    /// Prepares the safety backup for a restore, without writing anything.
    pub fn before(restored: &Manifest, cluster_resource: Option<String>) -> Safety {
        let series = protected_series(&restored.series).unwrap_or(&restored.series);
        let manifest = Manifest {
            id: String::new(),
            series: format!("{series}{SERIES_SUFFIX}"),
            source: restored.source.clone(),
            history: Some(restored.history().to_owned()),
            owner: None,
            scrub: None,
            selection: None,
            missing: Vec::new(),
            started_ns: 0,
            finished_ns: 0,
            written_bytes: 0,
            keys: None,
            streams: Vec::new(),
            policies: Default::default(),
            is_encrypted: false,
        };
        Safety {
            manifest,
            cluster_resource,
        }
    }

    /// Identifies the cluster that the restore goes to.
    pub async fn target(&self, account: &Account) -> Result<Origin> {
        let mut origin = account.origin().await?;
        origin.resource.clone_from(&self.cluster_resource);
        Ok(origin)
    }

    /// The backup's ID, once it is in the repository.
    pub fn id(&self) -> Option<&str> {
        Some(&*self.manifest.id).filter(|id| !id.is_empty())
    }

    pub fn stream(&self, account: &Account, name: &str) -> Option<&Stream> {
        let mut streams = self.manifest.streams.iter();
        streams.find(|stream| stream.account == account.name && stream.name == name)
    }

    /// Saves the live streams, or updates their saved copies. Each is incremental to the given backup of it, if the
    /// live stream continues that backup.
    pub async fn save(&mut self, repository: &Repository, streams: &[Live<'_>]) -> Result<()> {
        if streams.is_empty() {
            return Ok(());
        }
        let saved = self.with(repository, streams).await;
        self.manifest = saved.context(
            "cannot back up the live streams; to replace them without that, use --no-safety-backup or skipSafetyBackup",
        )?;
        Ok(())
    }

    async fn with(&self, repository: &Repository, streams: &[Live<'_>]) -> Result<Manifest> {
        let (mut manifest, id) = (self.manifest.clone(), new_id());
        let series = protected_series(&manifest.series).unwrap_or_default();
        let uploads = Uploads::begin(repository, &id, series, &manifest.source).await?;
        if self.id().is_none() {
            if let Some(first) = streams.first() {
                manifest.owner = Some(Owner {
                    since: id.clone(),
                    origin: self.target(first.account).await?,
                });
            }
            (manifest.id, manifest.started_ns) = (id, now_ns());
        }
        self.read_streams(repository, streams, &uploads, &mut manifest)
            .await?;
        manifest.written_bytes += uploads.flush().await?;
        if self.id().is_none()
            && let Some(owner) = &manifest.owner
        {
            manifest.series = series_for(repository, &manifest, &owner.origin).await?;
        }
        manifest.selection = Some(Selection::held_by(&manifest));
        manifest.finished_ns = now_ns();
        repository.commit(&mut manifest).await?;
        Ok(manifest)
    }

    /// Reads small streams concurrently, and adds them to `manifest` in the order of `streams`.
    async fn read_streams(
        &self,
        repository: &Repository,
        streams: &[Live<'_>],
        uploads: &Uploads,
        manifest: &mut Manifest,
    ) -> Result<()> {
        let mut parents = Vec::new();
        let mut sizes = Vec::new();
        for live in streams {
            let saved = self.stream(live.account, &live.earlier.name);
            let parent = Some(saved.unwrap_or(live.earlier));
            parents.push(parent);
            sizes.push(batch_bytes(live.bytes, parent));
        }
        let mut limits = BatchLimits::default();
        let mut first = 0;
        while first < streams.len() {
            let end = first + limits.count(&sizes[first..]);
            let began = Instant::now();
            let mut readings = Vec::new();
            for (live, &parent) in streams[first..end].iter().zip(&parents[first..end]) {
                let name = &live.earlier.name;
                readings.push(capture_after(
                    repository,
                    live.account,
                    name,
                    parent,
                    uploads,
                ));
            }
            let outcomes = join_all(readings).await;
            limits = BatchLimits::after(&sizes[first..end], began.elapsed());
            for (live, outcome) in streams[first..end].iter().zip(outcomes) {
                let context = || format!("stream {}/{}", live.account.name, live.earlier.name);
                if let Some(captured) = outcome.with_context(context)? {
                    record(manifest, captured)?;
                }
            }
            first = end;
        }
        Ok(())
    }
}

/// Adds a stream to a safety backup, in place of an earlier reading. Fails if it is incomplete.
fn record(manifest: &mut Manifest, captured: Captured) -> Result<()> {
    let stream = captured.stream;
    let label = stream.label();
    if let Some(shortfall) = captured.shortfall {
        bail!("stream {label} would lack {shortfall}; stop its publishers");
    }
    let count = stream.messages;
    let id = &manifest.id;
    say(
        &label,
        format_args!("{count} messages read for backup {id}"),
    );
    manifest
        .streams
        .retain(|it| it.name != stream.name || it.account != stream.account);
    manifest.streams.push(stream);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_safety_backup_of_a_copy_extends_only_a_restore_into_that_copy() {
        let written_by = |server: &str| -> Manifest {
            let origin = json!({"cluster_id": "1", "names": {"servers": [server]}});
            from_value(json!({
                "id": "", "series": "", "source": "", "started_ns": 1, "finished_ns": 1, "written_bytes": 0, "streams": [],
                "owner": {"since": "", "origin": origin},
            }))
            .unwrap()
        };
        for (writer, target, is_used) in [
            ("original", "original", true),
            ("original", "successor", true),
            ("copy", "copy", true),
            ("copy", "original", false),
            ("copy", "successor", false),
        ] {
            let origin = written_by(target).owner.unwrap().origin;
            assert_eq!(
                may_extend(&written_by(writer), &written_by("original"), &origin),
                is_used,
                "{writer} into {target}"
            );
        }
    }

    #[test]
    fn a_cloned_cluster_resource_differs_from_the_original() {
        let origin = |resource: Option<&str>| Origin {
            resource: resource.map(str::to_owned),
            cluster_id: Some("1".to_owned()),
            ..Origin::default()
        };
        let original = origin(Some("shop/1"));
        assert!(original.differs_from(&origin(Some("test/2"))));
        assert!(!original.differs_from(&origin(None)));
    }

    #[tokio::test]
    async fn an_unencrypted_safety_backup_stands_in_for_no_encrypted_backup() {
        let directory = tempfile::tempdir().unwrap();
        let options = cloud_storage::Options::new(format!("file://{}", directory.path().display()));
        let repository = Repository::open(&options, None).unwrap();
        let mut manifest: Manifest = from_value(json!({
            "id": new_id(), "series": "hourly.before-restore", "source": "", "started_ns": 1, "finished_ns": 1,
            "written_bytes": 0, "streams": [],
        }))
        .unwrap();
        repository.commit(&mut manifest).await.unwrap();
        for (is_encrypted, count) in [(false, 1), (true, 0)] {
            manifest.is_encrypted = is_encrypted;
            assert_eq!(since(&repository, &manifest, 0).await.unwrap().len(), count);
        }
    }
}
