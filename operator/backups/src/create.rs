//! One backup: every stream, the keys, and then the manifest.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use client::progress::say;

use crate::account::StreamInfo;
use crate::capture::{Captured, Stored, capture};
use crate::format::{Manifest, Missing, Object, Selection, Stream, new_id, now_ns};
use crate::repository::Uploads;
use crate::safety::protected_series;
use crate::{Account, Repository, history, incarnation, listed, order};

/// A stream is copied in full again once its segments hold this many times its messages.
const AMPLIFICATION_MAX: u64 = 2;
/// The same once this many of its segments are small, as frequent backups leave them.
const SMALL_SEGMENTS_MAX: usize = 1000;
const SMALL_SEGMENT_BYTES: u64 = 1024 * 1024;
/// Spares the other streams of an unreachable account their timeouts.
const NO_RESPONSE: &str = "its account stopped responding";
const STILL_MOVING: &str = "messages kept moving into it from a stream that was read after it; \
                            repeat the backup when no redrive runs and the streams are below their limits";

#[derive(Debug, Default)]
pub struct Request {
    pub series: String,
    pub source: String,
    /// Its `keys` must say whether there are any.
    pub selection: Selection,
    /// Selected accounts that could not be reached.
    pub unreachable: Vec<Missing>,
    /// Selected accounts that are known to have no JetStream.
    pub without_jetstream: Vec<String>,
    /// Reuse nothing of earlier backups.
    pub full: bool,
    /// From [`seal`](crate::keys::seal).
    pub keys: Option<Vec<u8>>,
}

/// An account or stream that cannot be read becomes one of the manifest's `missing` parts, which the caller must report. A
/// backup that fails altogether leaves no manifest, and its objects go with the next [`prune`](crate::prune).
pub async fn create(
    repository: &Repository,
    accounts: &[Account],
    request: Request,
) -> Result<Manifest> {
    ensure!(
        protected_series(&request.series).is_none(),
        "the name of series {} is reserved for the backups that restores take",
        request.series
    );
    repository.lock().await?;
    let manifest = create_locked(repository, accounts, request).await;
    repository.unlock().await;
    manifest
}

async fn create_locked(
    repository: &Repository,
    accounts: &[Account],
    mut request: Request,
) -> Result<Manifest> {
    let (id, started_ns) = (new_id(), now_ns());
    let mut parents = previous_streams(repository, &request).await?;
    let (found, mut missing) = survey(accounts, &mut request, &parents).await;
    if request.full {
        parents.clear();
    } else if !parents.is_empty() {
        let sizes = repository.sizes().await?;
        parents.retain(|_, stream| {
            is_compact(stream) && stream.objects().all(|object| exists(&sizes, object))
        });
    }
    let mut uploads = Uploads::new(repository, &id);
    let mut streams =
        read_streams(repository, &found, &parents, &mut uploads, &mut missing).await?;
    for name in request.selection.streams.iter().flatten() {
        // An account that is missing as a whole may have it.
        let may_be = |it: &Missing| it.stream.as_ref().is_none_or(|stream| stream == name);
        if streams.iter().all(|it| it.name != *name) && !missing.iter().any(may_be) {
            missing.push(Missing {
                account: None,
                stream: Some(name.clone()),
                reason: "it does not exist".to_owned(),
            });
        }
    }
    ensure!(
        missing.is_empty() || !streams.is_empty(),
        "nothing was backed up: {}",
        listed(&missing)
    );
    let keys = match request.keys {
        Some(sealed) => Some(uploads.add(sealed.into()).await?),
        None => None,
    };
    uploads.wait_until(0).await?;
    streams.sort_by_cached_key(Stream::label);
    let mut manifest = Manifest {
        id,
        series: request.series,
        source: request.source,
        history: None,
        selection: Some(request.selection),
        missing,
        started_ns,
        finished_ns: now_ns(),
        written_bytes: uploads.bytes,
        keys,
        streams,
    };
    incarnation::assign(repository, &mut manifest).await?;
    manifest.history = Some(history::identify(repository, &manifest).await?);
    let sizes = repository.sizes().await?;
    if let Some(object) = manifest.objects().find(|object| !exists(&sizes, object)) {
        bail!("object {} disappeared during the backup", object.name);
    }
    repository.commit(&manifest).await?;
    Ok(manifest)
}

/// Saves the surveyed streams. Those that cannot be read are added to `missing`.
async fn read_streams(
    repository: &Repository,
    found: &[(&Account, String, StreamInfo)],
    parents: &HashMap<String, Stream>,
    uploads: &mut Uploads,
    missing: &mut Vec<Missing>,
) -> Result<Vec<Stream>> {
    let nodes = found
        .iter()
        .map(|(account, name, info)| (&*account.name, &**name, &info.config));
    let mut reading = order::Reading::new(&Vec::from_iter(nodes));
    let mut saved: BTreeMap<usize, Stream> = BTreeMap::new();
    let mut read_at: BTreeMap<usize, Instant> = BTreeMap::new();
    let mut silent = BTreeSet::new();
    let mut report = |at: usize, reason: String| {
        let (account, name, _) = &found[at];
        let part = Missing::stream(&account.name, name, reason);
        if !missing.iter().any(|it| it.is_same_part(&part)) {
            missing.push(part);
        }
    };
    while let Some(at) = reading.next() {
        let (account, name, surveyed) = &found[at];
        let label = format!("{}/{name}", account.name);
        if silent.contains(&account.name) {
            report(at, NO_RESPONSE.to_owned());
            continue;
        }
        let (base, removed) = match (saved.get(&at), parents.get(&label)) {
            (Some(earlier), _) => {
                uploads.wait_until(0).await?;
                (
                    Stored::extending(repository, earlier).await?,
                    earlier.last_seq - earlier.messages,
                )
            }
            (None, parent) => {
                let base = match parent {
                    Some(parent) => Stored::read(repository, parent).await,
                    None => Stored::default(),
                };
                (
                    base,
                    surveyed
                        .state
                        .last_seq
                        .saturating_sub(surveyed.state.messages),
                )
            }
        };
        let previous_read = read_at.insert(at, Instant::now());
        match capture(account, name, base, uploads).await {
            Ok(Some(Captured {
                stream,
                shortfall,
                is_extended,
            })) => {
                say(
                    &label,
                    format_args!("{} messages backed up", stream.messages),
                );
                // An extended reading lacks only messages that arrived after the previous one began.
                let age = previous_read
                    .filter(|_| is_extended)
                    .map_or(Duration::MAX, |it| it.elapsed());
                let has_lost = stream.last_seq - stream.messages > removed;
                for exhausted in reading.note(at, has_lost.then_some(age)) {
                    report(exhausted, STILL_MOVING.to_owned());
                }
                saved.insert(at, stream);
                if let Some(shortfall) = shortfall {
                    report(at, shortfall);
                }
            }
            Ok(None) => say(&label, "deleted during the backup"),
            Err(error) if uploads.has_failed => return Err(error),
            Err(error) => {
                say(&label, format_args!("failed: {error:#}"));
                report(at, format!("{error:#}"));
                if account.stream_names().await.is_err() {
                    silent.insert(&account.name);
                }
            }
        }
    }
    let (surveyed, mut streams): (Vec<_>, Vec<_>) = saved
        .into_iter()
        .map(|(at, stream)| (&found[at].2, stream))
        .unzip();
    align_mirrors(&mut streams, &surveyed);
    Ok(streams)
}

/// `surveyed` has each stream as it was before any was saved.
fn align_mirrors(streams: &mut [Stream], surveyed: &[&StreamInfo]) {
    let nodes = streams.iter().zip(surveyed);
    let nodes: Vec<_> = nodes
        .map(|(it, info)| (&*it.account, &*it.name, &info.config))
        .collect();
    let before: Vec<_> = surveyed.iter().map(|it| it.state.last_seq).collect();
    let mut ends: Vec<_> = streams.iter().map(|it| it.last_seq).collect();
    order::align_mirrors(&nodes, &before, &mut ends);
    for (stream, end) in streams.iter_mut().zip(ends) {
        stream.origin_seq = (end < stream.last_seq).then_some(end);
    }
}

/// The selected streams, and the parts that cannot be read.
async fn survey<'a>(
    accounts: &'a [Account],
    request: &mut Request,
    previous: &HashMap<String, Stream>,
) -> (Vec<(&'a Account, String, StreamInfo)>, Vec<Missing>) {
    let mut missing = std::mem::take(&mut request.unreachable);
    let mut disabled = std::mem::take(&mut request.without_jetstream);
    let (mut found, mut has_jetstream) = (Vec::new(), false);
    for account in accounts {
        match account.stream_names().await {
            Ok(Some(names)) => {
                has_jetstream = true;
                let mut names: BTreeSet<String> = names.into_iter().collect();
                if let Some(selected) = &request.selection.streams {
                    names.retain(|name| selected.contains(name));
                }
                found.extend(infos(account, names, &mut missing).await);
            }
            Ok(None) => disabled.push(account.name.clone()),
            Err(error) => missing.push(Missing::account(&account.name, error)),
        }
    }
    // An account without JetStream is normal beside others, unless it used to have streams.
    for name in &disabled {
        if previous.values().any(|stream| stream.account == *name) {
            let reason = "JetStream is not enabled, but it had streams; if that is intended, start a new series";
            missing.push(Missing::account(name, reason));
        } else if !has_jetstream && request.keys.is_none() {
            missing.push(Missing::account(name, "JetStream is not enabled"));
        }
    }
    (found, missing)
}

async fn infos<'a>(
    account: &'a Account,
    names: BTreeSet<String>,
    missing: &mut Vec<Missing>,
) -> Vec<(&'a Account, String, StreamInfo)> {
    let (mut found, mut is_silent) = (Vec::new(), false);
    for name in names {
        if is_silent {
            missing.push(Missing::stream(&account.name, &name, NO_RESPONSE));
            continue;
        }
        match account.stream(&name).await {
            Ok(info) => found.extend(info.map(|info| (account, name, info))),
            Err(error) => {
                missing.push(Missing::stream(&account.name, &name, error));
                is_silent = account.stream_names().await.is_err();
            }
        }
    }
    found
}

/// The latest copy of each stream by label, back to the last complete backup of the same source and names.
async fn previous_streams(
    repository: &Repository,
    request: &Request,
) -> Result<HashMap<String, Stream>> {
    let mut streams = HashMap::new();
    for id in repository.ids().await?.iter().rev() {
        if let Ok(manifest) = repository.manifest(id).await
            && (&manifest.series, &manifest.source) == (&request.series, &request.source)
            && manifest
                .selection
                .iter()
                .all(|it| it.has_same_names(&request.selection))
        {
            for stream in manifest.streams {
                streams.entry(stream.label()).or_insert(stream);
            }
            if manifest.missing.is_empty() {
                break;
            }
        }
    }
    Ok(streams)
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
