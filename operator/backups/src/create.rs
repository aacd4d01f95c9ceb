//! One backup: every stream, the keys, and then the manifest.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::account::StreamInfo;
use crate::format::{Manifest, Missing, Object, Origin, Owner, Selection, Stream, new_id, now_ns};
use crate::ownership::{self, Writer};
use crate::repository::Uploads;
use crate::rounds::{NO_RESPONSE, Surveyed, nodes, read_streams};
use crate::safety::protected_series;
use crate::scrub::{Position, scrub};
use crate::{Account, Repository, history, incarnation, listed, order, policies};

/// A stream is copied in full again once its segments hold this many times its messages.
const AMPLIFICATION_MAX: u64 = 2;
/// A stream is also copied in full again once this many of its segments are small, as happens with frequent backups.
const SMALL_SEGMENTS_MAX: usize = 1000;
const SMALL_SEGMENT_BYTES: u64 = 1024 * 1024;
/// The limit on attempts to read all streams. Another attempt is needed if a new flow out of a stream appears
/// meanwhile.
const ATTEMPTS_MAX: u32 = 3;
/// The limit on requests for the identity of the cluster, each through the next account.
const ORIGIN_REQUESTS_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct Request {
    pub series: String,
    pub source: String,
    /// `NAMESPACE/UID` of the Cluster resource, if there is one.
    pub cluster_resource: Option<String>,
    /// The approvals that the user has given. One of them may be a [`ForeignSeries::approval`](crate::ForeignSeries::approval).
    pub approvals: Vec<String>,
    /// The data to back up. Its `keys` flag must match whether keys are given.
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
/// backup that fails altogether leaves no manifest, and its objects go with the next [`prune`](crate::prune()).
///
/// It fails with [`ForeignSeries`](crate::ForeignSeries), before it writes any object, if the series belongs to another cluster.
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
    let uploads = Uploads::begin(repository, &id, &request.series, &request.source).await?;
    let (mut parents, position) = previous_streams(repository, &request).await?;
    let (mut found, mut missing) = survey(accounts, &mut request, &parents).await;
    ensure!(
        missing.is_empty() || !found.is_empty(),
        "nothing was backed up: {}",
        listed(&missing)
    );
    let owner = owner(repository, &id, &request, accounts, &found).await?;
    let labels = found
        .iter()
        .map(|(account, name, _)| format!("{}/{name}", account.name));
    let labels: BTreeSet<String> = labels.collect();
    parents.retain(|label, stream| !request.full && labels.contains(label) && is_compact(stream));
    let scrubbed = scrub(repository, &parents, &position).await?;
    let mut attempts = 1..ATTEMPTS_MAX;
    let mut streams = loop {
        let (streams, unread) = read_streams(repository, &found, &parents, &uploads).await?;
        // List the streams again, to detect a dead-letter stream or a copy that was added meanwhile. Skip that if
        // something was unreadable, because an unresponsive account would only cause a delay.
        let (now, unsurveyed) = match unread.is_empty() {
            true => survey(accounts, &mut request, &parents).await,
            false => Default::default(),
        };
        missing.extend(unread);
        let Some(at) = order::new_destination(&nodes(&found), &nodes(&now)) else {
            break streams;
        };
        if attempts.next().is_none() {
            missing.push(Missing::stream(
                &now[at].0.name,
                &now[at].1,
                "it began to take messages from others during the backup",
            ));
            break streams;
        }
        uploads.flush().await?;
        missing.retain(|it| !unsurveyed.iter().any(|other| other.is_same_part(it)));
        missing.extend(unsurveyed);
        (found, parents) = (
            now,
            streams.into_iter().map(|it| (it.label(), it)).collect(),
        );
    };
    add_nonexistent(&request.selection, &streams, &mut missing);
    ensure!(
        missing.is_empty() || !streams.is_empty(),
        "nothing was backed up: {}",
        listed(&missing)
    );
    let policies = policies::read(accounts, &mut missing).await;
    let keys = match request.keys {
        Some(sealed) => Some(uploads.add(sealed.into()).await?),
        None => None,
    };
    let written_bytes = uploads.flush().await?;
    streams.sort_by_cached_key(Stream::label);
    let manifest = Manifest {
        id,
        series: request.series,
        source: request.source,
        history: None,
        owner: Some(owner),
        scrub: Some(scrubbed),
        selection: Some(request.selection),
        missing,
        started_ns,
        finished_ns: now_ns(),
        written_bytes,
        keys,
        streams,
        policies,
        is_encrypted: false,
    };
    commit(repository, manifest).await
}

/// The owner to record in the backup `id`, if this cluster may write to the series.
async fn owner(
    repository: &Repository,
    id: &str,
    request: &Request,
    accounts: &[Account],
    found: &[Surveyed<'_>],
) -> Result<Owner> {
    let with_streams = found.first().map(|(account, ..)| *account);
    let mut origin = Origin::default();
    // If no account responds to this, only the streams can show that the cluster is the owner.
    for account in with_streams
        .into_iter()
        .chain(accounts)
        .take(ORIGIN_REQUESTS_MAX)
    {
        if let Ok(reported) = account.origin().await {
            origin = reported;
            break;
        }
    }
    origin.resource.clone_from(&request.cluster_resource);
    let streams = found
        .iter()
        .map(|(_, name, info)| (name.clone(), info.created.clone()));
    let writer = Writer {
        id,
        series: &request.series,
        source: &request.source,
        origin,
        streams: streams.collect(),
        approvals: &request.approvals,
    };
    ownership::admit(repository, &writer).await
}

/// Reports the streams that were selected by name, and that no account has.
fn add_nonexistent(selection: &Selection, streams: &[Stream], missing: &mut Vec<Missing>) {
    for name in selection.streams.iter().flatten() {
        // The stream may belong to an account that is missing as a whole.
        let may_be = |it: &Missing| it.stream.as_ref().is_none_or(|stream| stream == name);
        if streams.iter().all(|it| it.name != *name) && !missing.iter().any(may_be) {
            missing.push(Missing {
                account: None,
                stream: Some(name.clone()),
                reason: "it does not exist".to_owned(),
            });
        }
    }
}

/// Links a backup to the earlier ones and writes its manifest. Its objects must already be written.
pub(crate) async fn commit(repository: &Repository, mut manifest: Manifest) -> Result<Manifest> {
    incarnation::assign(repository, &mut manifest).await?;
    incarnation::mark_forks(repository, &mut manifest).await?;
    manifest.history = Some(history::identify(repository, &manifest).await?);
    let sizes = repository.sizes().await?;
    if let Some(object) = manifest.objects().find(|object| !exists(&sizes, object)) {
        bail!("object {} disappeared during the backup", object.name);
    }
    repository.commit(&mut manifest).await?;
    Ok(manifest)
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

/// The latest saved copy of each stream, by label. It searches the backups with the same series, source and selected
/// names, back to the last complete one. The latest of those also says where the scrub continues.
async fn previous_streams(
    repository: &Repository,
    request: &Request,
) -> Result<(HashMap<String, Stream>, Position)> {
    let mut streams = HashMap::new();
    let mut position = None;
    for id in repository.ids().await?.iter().rev() {
        if let Ok(manifest) = repository.manifest(id).await
            && (&manifest.series, &manifest.source) == (&request.series, &request.source)
            && manifest
                .selection
                .iter()
                .all(|it| it.has_same_names(&request.selection))
        {
            let elapsed_ns = now_ns().saturating_sub(manifest.started_ns);
            position.get_or_insert(Position {
                stopped_at: manifest.scrub.and_then(|it| it.stopped_at),
                elapsed: Duration::from_nanos(u64::try_from(elapsed_ns).unwrap_or(0)),
            });
            for stream in manifest.streams {
                // A backup can only add messages to the end of an earlier one, and lost messages may have come back.
                let has_gaps = manifest.missing.iter().any(|it| {
                    it.is_same_part(&Missing::stream(&stream.account, &stream.name, ""))
                        && it.reason.ends_with(crate::capture::LOST_IN_ARCHIVE)
                });
                if !has_gaps {
                    streams.entry(stream.label()).or_insert(stream);
                }
            }
            if manifest.missing.is_empty() {
                break;
            }
        }
    }
    Ok((streams, position.unwrap_or_default()))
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
