//! Reads the streams of a backup in their `order`, and again where messages may have moved past it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use anyhow::Result;
use client::progress::say;
use futures::future::join_all;

use crate::account::StreamInfo;
use crate::batches::{BatchLimits, STREAMS_MAX};
use crate::capture::{Captured, Stored, batch_bytes, capture, capture_after};
use crate::format::{Missing, Stream};
use crate::order::{self, Node, Reading};
use crate::repository::Uploads;
use crate::{Account, Repository};

/// The error for the remaining streams of an unreachable account, which are skipped so that each does not time out.
pub(crate) const NO_RESPONSE: &str = "its account stopped responding";
const STILL_MOVING: &str = "messages kept moving into it from a stream that was read after it; repeat the backup when no redrive runs";

/// A stream as it was before any was saved, with its account and name.
pub(crate) type Surveyed<'a> = (&'a Account, String, StreamInfo);

/// The saved streams and the causes of what is missing, by their indexes in the survey.
#[derive(Clone, Default)]
struct Saved {
    streams: BTreeMap<usize, Stream>,
    missing: BTreeMap<usize, String>,
}

impl Saved {
    fn lacks(&mut self, at: usize, cause: impl ToString) {
        self.missing.entry(at).or_insert_with(|| cause.to_string());
    }
}

/// Reads streams that this backup has not saved yet, and small ones concurrently.
struct FirstReadings<'a> {
    repository: &'a Repository,
    found: &'a [Surveyed<'a>],
    parents: &'a HashMap<String, Stream>,
    uploads: &'a Uploads,
    limits: BatchLimits,
    /// The outcomes of the streams that were read before their turn.
    early: BTreeMap<usize, Result<Option<Captured>>>,
}

impl<'a> FirstReadings<'a> {
    fn new(
        repository: &'a Repository,
        found: &'a [Surveyed<'a>],
        parents: &'a HashMap<String, Stream>,
        uploads: &'a Uploads,
    ) -> FirstReadings<'a> {
        FirstReadings {
            repository,
            found,
            parents,
            uploads,
            limits: BatchLimits::default(),
            early: BTreeMap::new(),
        }
    }

    /// Reads the stream that `reading` has just returned, unless it was read together with an earlier one.
    async fn take(&mut self, at: usize, reading: &Reading) -> Result<Option<Captured>> {
        if let Some(outcome) = self.early.remove(&at) {
            return outcome;
        }
        let (batch, sizes) = self.batch(at, reading);
        let began = Instant::now();
        let mut captures = Vec::new();
        for &member in &batch {
            let (account, name, _) = &self.found[member];
            let parent = self.parent(member);
            captures.push(capture_after(
                self.repository,
                account,
                name,
                parent,
                self.uploads,
            ));
        }
        let outcomes = join_all(captures).await;
        self.limits = BatchLimits::after(&sizes, began.elapsed());
        self.early.extend(batch.into_iter().zip(outcomes));
        self.early
            .remove(&at)
            .expect("a batch includes its first stream")
    }

    /// The streams of the batch that begins with `first`, and their sizes. They are of one account, because another may
    /// have stopped responding.
    fn batch(&self, first: usize, reading: &Reading) -> (Vec<usize>, Vec<u64>) {
        let account = &self.found[first].0.name;
        let later = reading
            .independent()
            .take_while(|&at| self.found[at].0.name == *account);
        let mut batch = Vec::from_iter(std::iter::once(first).chain(later).take(STREAMS_MAX));
        let size = |&at: &usize| batch_bytes(self.found[at].2.state.bytes, self.parent(at));
        let mut sizes = Vec::from_iter(batch.iter().map(size));
        let count = self.limits.count(&sizes);
        batch.truncate(count);
        sizes.truncate(count);
        (batch, sizes)
    }

    fn parent(&self, at: usize) -> Option<&'a Stream> {
        let (account, name, _) = &self.found[at];
        self.parents.get(&format!("{}/{name}", account.name))
    }
}

pub(crate) fn nodes<'a>(found: &'a [Surveyed<'_>]) -> Vec<Node<'a>> {
    Vec::from_iter(
        found
            .iter()
            .map(|(account, name, info)| (&*account.name, &**name, &*info.config)),
    )
}

/// Returns the saved streams, and those that are missing or incomplete.
///
/// Expiry, limits and workers remove dead letters too, so further rounds often find no redriven message. They are then
/// dropped, and each stream stays as it was at one moment.
pub(crate) async fn read_streams(
    repository: &Repository,
    found: &[Surveyed<'_>],
    parents: &HashMap<String, Stream>,
    uploads: &Uploads,
) -> Result<(Vec<Stream>, Vec<Missing>)> {
    let mut reading = Reading::new(&nodes(found));
    let (mut saved, mut first_round) = (Saved::default(), None);
    let (mut read_at, mut silent) = (BTreeMap::new(), BTreeSet::new());
    let mut needs_all_rounds = false;
    let mut first_readings = FirstReadings::new(repository, found, parents, uploads);
    while let Some(at) = reading.next() {
        let (account, name, surveyed) = &found[at];
        let label = format!("{}/{name}", account.name);
        if silent.contains(&account.name) {
            saved.lacks(at, NO_RESPONSE);
            continue;
        }
        let previous_read = read_at.insert(at, Instant::now());
        if previous_read.is_some() {
            first_round.get_or_insert_with(|| saved.clone());
        }
        let removed_at_survey = surveyed
            .state
            .last_seq
            .saturating_sub(surveyed.state.messages);
        let (outcome, removed) = match saved.streams.get(&at) {
            // A redrive changes a consumer, and adds no message.
            Some(earlier)
                if !reading.takes_redrives(at) && has_nothing_new(account, earlier).await =>
            {
                continue;
            }
            Some(earlier) => {
                uploads.flush().await?;
                let base = Stored::extending(repository, earlier).await?;
                let outcome = capture(account, name, base, uploads).await;
                (outcome, earlier.last_seq - earlier.messages)
            }
            None => (first_readings.take(at, &reading).await, removed_at_survey),
        };
        match outcome {
            Ok(Some(Captured {
                stream,
                shortfall,
                is_extended,
                has_redriven,
            })) => {
                if previous_read.is_none() || has_redriven {
                    say(
                        &label,
                        format_args!("{} messages backed up", stream.messages),
                    );
                }
                needs_all_rounds |= has_redriven;
                // A read that extends the previous one lacks only messages that arrived after the previous one began.
                let age = previous_read
                    .filter(|_| is_extended)
                    .map_or(Duration::MAX, |it| it.elapsed());
                let has_lost = has_redriven || stream.last_seq - stream.messages > removed;
                for exhausted in reading.note(at, has_lost.then_some(age)) {
                    saved.lacks(exhausted, STILL_MOVING);
                }
                saved.streams.insert(at, stream);
                shortfall.into_iter().for_each(|it| saved.lacks(at, it));
            }
            Ok(None) => say(&label, "deleted during the backup"),
            Err(error) if uploads.has_failed().await => return Err(error),
            Err(error) => {
                say(&label, format_args!("failed: {error:#}"));
                saved.lacks(at, format!("{error:#}"));
                needs_all_rounds |= previous_read.is_some();
                if account.stream_names().await.is_err() {
                    silent.insert(&account.name);
                }
            }
        }
    }
    let saved = first_round
        .filter(|_| !needs_all_rounds && !reading.has_other_cycle)
        .unwrap_or(saved);
    let missing = saved
        .missing
        .into_iter()
        .map(|(at, cause)| Missing::stream(&found[at].0.name, &found[at].1, cause));
    let (surveyed, mut streams): (Vec<_>, Vec<_>) = saved
        .streams
        .into_iter()
        .map(|(at, stream)| (&found[at].2, stream))
        .unzip();
    align_mirrors(&mut streams, &surveyed);
    Ok((streams, missing.collect()))
}

async fn has_nothing_new(account: &Account, earlier: &Stream) -> bool {
    let found = account.stream(&earlier.name).await;
    matches!(found, Ok(Some(info)) if info.created == earlier.created && info.state.last_seq == earlier.last_seq)
}

/// `surveyed` has each stream as it was before any was saved.
fn align_mirrors(streams: &mut [Stream], surveyed: &[&StreamInfo]) {
    let nodes = streams.iter().zip(surveyed);
    let nodes: Vec<_> = nodes
        .map(|(it, info)| (&*it.account, &*it.name, &*info.config))
        .collect();
    let before: Vec<_> = surveyed.iter().map(|it| it.state.last_seq).collect();
    let mut ends: Vec<_> = streams.iter().map(|it| it.last_seq).collect();
    order::align_mirrors(&nodes, &before, &mut ends);
    for (stream, end) in streams.iter_mut().zip(ends) {
        stream.origin_seq = (end < stream.last_seq).then_some(end);
    }
}
