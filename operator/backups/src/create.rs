//! One backup: every stream, the keys, and then the manifest.

use std::collections::HashMap;

use anyhow::{Context as _, Result, bail, ensure};
use migrate::progress::say;

use crate::capture::{Stored, capture};
use crate::format::{Manifest, Object, Stream, new_id, now_ns};
use crate::lock::Lock;
use crate::repository::Uploads;
use crate::{Account, Repository};

/// A stream is copied in full again once its segments hold this many times its messages.
const AMPLIFICATION_MAX: u64 = 2;
/// The same once this many of its segments are small, as frequent backups leave them.
const SMALL_SEGMENTS_MAX: usize = 1000;
const SMALL_SEGMENT_BYTES: u64 = 1024 * 1024;

#[derive(Debug, Default)]
pub struct Request {
    pub series: String,
    pub source: String,
    /// All if empty.
    pub streams: Vec<String>,
    /// Reuse nothing of earlier backups.
    pub full: bool,
    /// From [`seal`](crate::keys::seal).
    pub keys: Option<Vec<u8>>,
}

/// A backup that fails leaves no manifest, and its objects go with the next [`prune`](crate::prune).
pub async fn create(
    repository: &Repository,
    accounts: &[Account],
    request: Request,
) -> Result<Manifest> {
    let lock = Lock::take(&repository.store).await?;
    let manifest = create_locked(repository, accounts, request).await;
    lock.release().await;
    manifest
}

async fn create_locked(
    repository: &Repository,
    accounts: &[Account],
    request: Request,
) -> Result<Manifest> {
    let (id, started_ns) = (new_id(), now_ns());
    let parents = reusable_streams(repository, &request).await?;
    let mut uploads = Uploads::new(repository, &id);
    let mut streams = Vec::new();
    for account in accounts {
        let names = account.stream_names().await;
        let mut names = names.with_context(|| format!("account {}", account.name))?;
        names.retain(|name| request.streams.is_empty() || request.streams.contains(name));
        names.sort();
        names.dedup();
        for name in names {
            let label = format!("{}/{name}", account.name);
            let mut base = Stored::default();
            if let Some(parent) = parents.get(&label) {
                match repository.index(parent).await {
                    Ok(index) => base = Stored::of(parent, index.live),
                    Err(error) => say(&label, format_args!("copying in full: {error:#}")),
                }
            }
            let stream = capture(account, &name, base, &mut uploads).await;
            match stream.with_context(|| format!("stream {label}"))? {
                Some(stream) => {
                    say(
                        &label,
                        format_args!("{} messages backed up", stream.messages),
                    );
                    streams.push(stream);
                }
                None => say(&label, "deleted during the backup"),
            }
        }
    }
    for name in &request.streams {
        ensure!(
            streams.iter().any(|stream| stream.name == *name),
            "stream {name} does not exist"
        );
    }
    let keys = match request.keys {
        Some(sealed) => Some(uploads.add(sealed.into()).await?),
        None => None,
    };
    uploads.wait_until(0).await?;
    let manifest = Manifest {
        id,
        series: request.series,
        source: request.source,
        history: None,
        selection: None,
        missing: Vec::new(),
        started_ns,
        finished_ns: now_ns(),
        written_bytes: uploads.bytes,
        keys,
        streams,
    };
    let sizes = repository.sizes().await?;
    if let Some(object) = manifest.objects().find(|object| !exists(&sizes, object)) {
        bail!("object {} disappeared during the backup", object.name);
    }
    repository.commit(&manifest).await?;
    Ok(manifest)
}

/// The streams of the series' latest backup that are worth building on, by label.
async fn reusable_streams(
    repository: &Repository,
    request: &Request,
) -> Result<HashMap<String, Stream>> {
    if request.full {
        return Ok(HashMap::new());
    }
    for id in repository.ids().await?.iter().rev() {
        if let Ok(manifest) = repository.manifest(id).await
            && (&manifest.series, &manifest.source) == (&request.series, &request.source)
        {
            let sizes = repository.sizes().await?;
            let streams = manifest.streams.into_iter().filter(|stream| {
                is_compact(stream) && stream.objects().all(|object| exists(&sizes, object))
            });
            return Ok(streams.map(|stream| (stream.label(), stream)).collect());
        }
    }
    Ok(HashMap::new())
}

fn exists(sizes: &HashMap<String, u64>, object: &Object) -> bool {
    sizes.get(&object.name) == Some(&object.bytes)
}

fn is_compact(stream: &Stream) -> bool {
    let stored: u64 = stream.segments.iter().map(|segment| segment.messages).sum();
    let small = stream
        .segments
        .iter()
        .filter(|segment| segment.object.bytes < SMALL_SEGMENT_BYTES);
    stored <= stream.messages.saturating_mul(AMPLIFICATION_MAX)
        && small.count() < SMALL_SEGMENTS_MAX
}
