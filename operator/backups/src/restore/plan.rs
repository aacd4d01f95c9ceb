//! Works out what a restore will do. It changes no stream.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use client::Document;
use jetstream_api::config::StreamConfig;

use super::capacity::{self, Consumers, Footprint};
use super::{
    Conflict, Existing, RUN_KEY, Restore, RestoreOptions, Restored, Until, is_used, live, moment,
    mqtt,
};
use crate::account::StreamInfo;
use crate::catalog::Chosen;
use crate::format::{Index, Manifest, Stream, now_ns, time_text};
use crate::replay::{CHUNK_BYTES_MAX, bytes_of, count_through, positions};
use crate::repository::Depth;
use crate::safety::{self, Safety};
use crate::{Account, Repository, listed, order, policies};

/// The size of a restore request beyond the backup's configuration: the state, and added metadata.
const REQUEST_EXTRA_BYTES: usize = 320;
/// An estimate for one consumer in a snapshot.
const CONSUMER_BYTES: u64 = 4096;

/// What will remain after a restore.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// In the order of the restore.
    pub streams: Vec<Planned>,
    /// Data that were asked for and that no backup has. The restore needs consent.
    pub losses: Vec<String>,
    /// Why the server would refuse the restore.
    pub obstacles: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Planned {
    /// `ACCOUNT/STREAM` of the target.
    pub stream: String,
    pub backup_id: String,
    /// Before the stream's limits are applied.
    pub messages: u64,
    /// How many of the messages are now older than the stream's `max_age`.
    pub expired: u64,
    pub last_seq: u64,
    pub conflict: Option<Conflict>,
}

pub(super) struct Step<'a> {
    pub account: &'a Account,
    pub stream: Stream,
    pub backup_id: String,
    pub last_seq: u64,
    pub conflict: Option<Conflict>,
    pub started_ns: i64,
    /// The stream's account in the chosen backup.
    origin: String,
    pub existing: Option<StreamInfo>,
    messages: u64,
    expired: u64,
    pub config: Document<StreamConfig>,
    consumers: Consumers,
    /// The largest chunk that the account's limits allow.
    pub chunk_bytes: usize,
}

impl Planned {
    pub fn remaining(&self) -> u64 {
        self.messages - self.expired
    }
}

impl Plan {
    pub fn conflicts(&self) -> impl Iterator<Item = &Conflict> {
        self.streams.iter().filter_map(|it| it.conflict.as_ref())
    }

    pub fn messages(&self) -> u64 {
        self.streams.iter().map(Planned::remaining).sum()
    }
}

impl<'a> Restore<'a> {
    /// Verifies the backup and makes the plan. For a time after the backup, it may back up the live streams.
    pub async fn prepare(
        repository: &'a Repository,
        chosen: &Chosen,
        accounts: &'a [Account],
        options: &'a RestoreOptions,
    ) -> Result<Restore<'a>> {
        // Credentials that can only read are enough for a restore that replaces nothing.
        repository.lock().await.ok();
        let mut restore = Restore {
            repository,
            options,
            steps: Vec::new(),
            done: Restored::default(),
            marked: Vec::new(),
            policies: Vec::new(),
            safety: Safety::before(&chosen.manifest),
            plan: Plan::default(),
        };
        restore.find_targets(chosen, accounts).await?;
        restore.cover_time(&chosen.manifest).await?;
        let ids: BTreeSet<_> = restore.steps.iter().map(|it| &it.backup_id).collect();
        for id in ids {
            let steps = restore.steps.iter().filter(|it| it.backup_id == *id);
            // If no stream is deleted, checksums suffice, because the restore itself detects other errors.
            let streams = steps.map(|step| match step.existing {
                Some(_) => (&step.stream, Depth::Messages),
                None => (&step.stream, Depth::Checksums),
            });
            let streams: Vec<_> = streams.collect();
            repository.verify_streams(id, &streams).await?;
            if *id != chosen.manifest.id {
                let count = streams.len();
                let note = format!("{count} streams come from the later safety backup {id}");
                restore.plan.notes.push(note);
            }
        }
        restore.measure(chosen).await?;
        restore.find_gaps(chosen);
        restore.note_unfinished(&chosen.manifest).await?;
        restore.put_in_order();
        for account in accounts {
            let found = restore.obstacles(account).await;
            let mut found = found.with_context(|| format!("account {}", account.name))?;
            found.extend(restore.size_chunks(account).await);
            let named = found
                .iter()
                .map(|it| format!("account {}: {it}", account.name));
            restore.plan.obstacles.extend(named);
        }
        Ok(restore)
    }

    async fn find_targets(&mut self, chosen: &Chosen, accounts: &'a [Account]) -> Result<()> {
        let manifest = &chosen.manifest;
        let streams = selected(manifest, self.options)?;
        if let Some(latest) = &chosen.passed_over {
            let note = format!("the later backup {latest} lacks a wanted stream or account");
            self.plan.notes.push(note);
        }
        if self.repository.encrypts() && !manifest.is_encrypted {
            self.plan.notes.push(format!(
                "backup {} is not encrypted, so the passphrase does not prove that its streams are unchanged",
                manifest.id
            ));
        }
        let others = self.options.wanted.other_namespaces(manifest);
        if !others.is_empty() {
            let note = format!(
                "the accounts of these namespaces are left out: {}",
                listed(others)
            );
            self.plan.notes.push(note);
        }
        self.find_policies(manifest, &streams, accounts);
        let mut skipped = Vec::new();
        for stream in &streams {
            let account = target(stream, &streams, accounts, self.options)?;
            let label = format!("{}/{}", account.name, stream.name);
            let existing = live::find(account, &stream.name).await;
            let existing = existing.with_context(|| format!("stream {label}"))?;
            let mut conflict = existing.as_ref().filter(|it| is_used(it));
            if let Some(found) = conflict
                && mqtt::is_mergeable(account, found, manifest.started_ns).await?
            {
                let note = format!(
                    "devices have created {label} again, and it will be merged with its backup"
                );
                self.plan.notes.push(note);
                conflict = None;
            }
            if conflict.is_some() && self.options.existing == Existing::Skip {
                skipped.push(label);
                continue;
            }
            self.steps.push(Step {
                account,
                stream: Stream::clone(stream),
                backup_id: manifest.id.clone(),
                last_seq: 0,
                conflict: conflict.map(|found| Conflict {
                    stream: label,
                    created: found.created.clone(),
                    messages: found.state.messages,
                }),
                started_ns: manifest.started_ns,
                origin: stream.account.clone(),
                existing,
                messages: 0,
                expired: 0,
                config: Document::default(),
                consumers: Consumers::default(),
                chunk_bytes: CHUNK_BYTES_MAX,
            });
        }
        if !skipped.is_empty() {
            let note = format!("these streams exist and are skipped: {}", listed(skipped));
            self.plan.notes.push(note);
        }
        Ok(())
    }

    /// A restore of named streams leaves the policies out, because they would change the account's other streams too.
    fn find_policies(&mut self, manifest: &Manifest, streams: &[&Stream], accounts: &'a [Account]) {
        let options = self.options;
        let all = manifest.policies.iter();
        for (name, policies) in all.filter(|(name, _)| options.wanted.has_account(name)) {
            let account = match streams.iter().find(|stream| stream.account == *name) {
                Some(stream) => target(stream, streams, accounts, options).ok(),
                None => accounts.iter().find(|account| account.name == *name),
            };
            match account.filter(|_| options.wanted.streams.is_empty()) {
                Some(account) => self.policies.push((account, policies.clone())),
                None => {
                    let note = format!("the policies of account {name} are left out");
                    self.plan.notes.push(note);
                }
            }
        }
    }

    fn time_ns(&self) -> Option<i64> {
        match self.options.until {
            Some(Until::TimeNs(time_ns)) => Some(time_ns),
            _ => None,
        }
    }

    /// For streams whose backup is older than the requested time, uses a safety backup instead. Creates that backup if
    /// necessary.
    async fn cover_time(&mut self, chosen: &Manifest) -> Result<()> {
        let time_ns = self.time_ns().filter(|_| !self.options.is_backup_named);
        let Some(time_ns) = time_ns.filter(|time_ns| *time_ns <= now_ns()) else {
            return Ok(());
        };
        if self.steps.iter().all(|step| step.started_ns >= time_ns) {
            return Ok(());
        }
        // An earlier attempt may have deleted the live stream, and an approval refers to that attempt's counts.
        for manifest in safety::since(self.repository, chosen, time_ns).await? {
            adopt(&mut self.steps, &manifest, time_ns);
        }
        if self.options.existing == Existing::Replace && !self.options.skips_safety_backup {
            let live = self.steps.iter().filter(|step| {
                let created = step.existing.as_ref().map(|found| &found.created);
                step.started_ns < time_ns && created == Some(&step.stream.created)
            });
            let live: Vec<_> = live.map(|step| (step.account, &step.stream)).collect();
            self.safety.save(self.repository, &live).await?;
            adopt(&mut self.steps, &self.safety.manifest, time_ns);
        }
        Ok(())
    }

    /// Finds where each stream ends, and drops those that an earlier attempt has restored.
    async fn measure(&mut self, chosen: &Chosen) -> Result<()> {
        let (repository, options) = (self.repository, self.options);
        for mut step in std::mem::take(&mut self.steps) {
            step.last_seq = moment::last_seq(repository, &step.stream, options.until).await?;
            if !matches!(options.until, Some(Until::Sequence(_))) {
                step.last_seq = step
                    .last_seq
                    .min(step.stream.origin_seq.unwrap_or(u64::MAX));
            }
            if let (Some(found), Some(run_id)) = (&step.existing, &options.run_id)
                && let Some(mark) = found.config.metadata.get(RUN_KEY)
                && mark.split(' ').next() == Some(run_id)
                && found.state.last_seq >= step.last_seq
            {
                self.add_done(step.account, found);
                let safety_backup_id = mark.split(' ').nth(1).map(str::to_owned);
                self.done.safety_backup_ids.extend(safety_backup_id);
                continue;
            }
            let index = repository.index(&step.stream).await?;
            self.find_losses(chosen, &step, &index).await?;
            step.messages = count_through(&index.live, step.last_seq);
            step.expired = moment::expired(repository, &step.stream, &index, step.last_seq).await?;
            if !index.config.sources.is_empty()
                && step.messages < step.last_seq
                && positions(&step.stream, &index, step.last_seq).is_none()
            {
                self.plan.notes.push(format!(
                    "{} resumes each source after the last message that it holds of it, so removed ones can be copied again",
                    step.label()
                ));
            }
            (step.consumers, step.config) = (Consumers::of(&index)?, index.config);
            if let Some(replicas) = options.replicas
                && step.config.json().is_object()
            {
                step.config.edit(|it| it["num_replicas"] = replicas.into());
            }
            self.steps.push(step);
        }
        if self.done.streams > 0 {
            let note = format!("an earlier attempt restored {} streams", self.done.streams);
            self.plan.notes.push(note);
        }
        let expiring = self.steps.iter().filter(|step| step.expired > 0);
        let expiring = listed(expiring.map(|it| format!("{} of {}", it.expired, it.label())));
        if !expiring.is_empty() {
            let note =
                format!("these messages are older than max_age and expire at once: {expiring}");
            self.plan.notes.push(note);
        }
        Ok(())
    }

    /// Adds what the backup lacks of a stream as it was at the wanted time or sequence.
    async fn find_losses(&mut self, chosen: &Chosen, step: &Step<'_>, index: &Index) -> Result<()> {
        let (repository, stream) = (self.repository, &step.stream);
        let is_same = |it: &Stream| it.account == step.origin && it.name == stream.name;
        let by_sequence;
        let earlier = match self.options.until {
            Some(Until::TimeNs(time_ns)) if step.started_ns >= time_ns => &chosen.earlier,
            Some(Until::Sequence(seq)) if seq < stream.last_seq => {
                let ends_before =
                    |it: &Stream| is_same(it) && it.created == stream.created && it.last_seq <= seq;
                let fits = |it: &Manifest| it.streams.iter().any(ends_before);
                by_sequence = repository.predecessor(&chosen.manifest, fits).await?;
                &by_sequence
            }
            _ => return Ok(()),
        };
        let earlier = earlier
            .as_ref()
            .and_then(|manifest| Some((manifest, manifest.streams.iter().find(|it| is_same(it))?)));
        let later = (stream, index, step.last_seq);
        let loss = moment::deleted_since(repository, later, earlier).await?;
        let is_younger = self
            .time_ns()
            .is_some_and(|time_ns| moment::is_created_after(stream, time_ns));
        if loss.is_none() && is_younger && count_through(&index.live, step.last_seq) == 0 {
            let label = stream.label();
            match earlier {
                Some(_) => self.plan.losses.push(format!(
                    "{label} was created again after that time, and no backup has the messages of its predecessor"
                )),
                None => self.plan.notes.push(format!(
                    "{label} was created after that time and will be empty; if it had a predecessor, no backup has that"
                )),
            }
        }
        self.plan.losses.extend(loss);
        Ok(())
    }

    /// Adds the losses that concern the backup as a whole.
    fn find_gaps(&mut self, chosen: &Chosen) {
        let (manifest, wanted) = (&chosen.manifest, &self.options.wanted);
        let (id, mut gaps) = (&manifest.id, Vec::new());
        let missing = manifest.missing.iter();
        let missing = listed(missing.filter(|it| wanted.is_affected_by(it)));
        if !missing.is_empty() {
            gaps.push(format!("backup {id} is incomplete: it lacks {missing}"));
        }
        if let Some(time_ns) = self.time_ns() {
            let time = time_text(time_ns);
            let stale = self.steps.iter().filter(|step| step.started_ns < time_ns);
            let stale = listed(stale.map(|step| step.stream.label()));
            if !stale.is_empty() {
                gaps.push(format!(
                    "backup {id} is from {}, so it lacks the messages from then until {time} of {stale}",
                    time_text(manifest.started_ns)
                ));
            }
            if self.done.messages == 0
                && self.steps.iter().all(|step| step.messages == 0)
                && self.steps.iter().any(|step| step.stream.messages > 0)
            {
                gaps.push(format!(
                    "every message is later than {time}, so all streams will be empty"
                ));
            }
            if let Some(earlier) = chosen.earlier.as_ref().filter(|it| it.id < *id) {
                let labels: BTreeSet<_> = manifest.streams.iter().map(Stream::label).collect();
                let gone = earlier.streams.iter().filter(|it| wanted.has_stream(it));
                let gone = listed(gone.map(Stream::label).filter(|it| !labels.contains(it)));
                if !gone.is_empty() {
                    gaps.push(format!("only the earlier backup {} has {gone}", earlier.id));
                }
            }
        }
        self.plan.losses.splice(..0, gaps);
    }

    /// Names the safety backups of streams that are gone, as a restore that was killed leaves them.
    async fn note_unfinished(&mut self, chosen: &Manifest) -> Result<()> {
        let gone = self.steps.iter().filter(|step| step.conflict.is_none());
        let mut gone: BTreeSet<_> = gone.map(Step::label).collect();
        if gone.is_empty() {
            return Ok(());
        }
        let later = safety::since(self.repository, chosen, chosen.started_ns).await?;
        let is_related = |it: &&Manifest| it.id != chosen.id && it.history() == chosen.history();
        for manifest in later.iter().rev().filter(is_related) {
            let held = manifest
                .streams
                .iter()
                .filter(|it| gone.remove(&it.label()));
            let held: Vec<_> = held
                .map(|it| format!("{} ({} messages)", it.label(), it.messages))
                .collect();
            if !held.is_empty() {
                self.plan.notes.push(format!(
                    "safety backup {} has these absent or empty streams as they were before an earlier restore: {}",
                    manifest.id,
                    listed(held)
                ));
            }
        }
        Ok(())
    }

    async fn obstacles(&self, account: &Account) -> Result<Vec<String>> {
        let steps = self.steps.iter();
        let steps: Vec<_> = steps.filter(|it| it.account.name == account.name).collect();
        if steps.is_empty() {
            return Ok(Vec::new());
        }
        let added = steps.iter().map(|step| {
            let bytes = bytes_of(&step.stream, step.messages);
            Footprint::of(&step.config, bytes, step.consumers)
        });
        let added: Vec<_> = added.collect();
        let removed = steps.iter().filter_map(|step| step.existing.as_ref());
        let removed = removed
            .map(|found| Footprint::of(&found.config, found.state.bytes, Consumers::default()));
        let removed: Vec<_> = removed.collect();
        let info = account.info().await?;
        let mut found = capacity::obstacles(&info, account.is_standalone(&info), &added, &removed);
        // No policy protects a stream that has never held a message from being replaced.
        let existing = steps.iter().filter_map(|step| step.existing.as_ref());
        let used = Vec::from_iter(existing.filter(|it| is_used(it)));
        found.extend(policies::obstacles(account, &used).await?);
        // A live stream keeps its subjects until its own turn.
        let mut names = BTreeSet::new();
        for step in &steps {
            names.insert(&step.stream.name);
            for subject in &step.config.subjects {
                let owners = account.streams_on(subject).await?;
                if let Some(other) = owners.iter().find(|name| !names.contains(name)) {
                    let name = &step.stream.name;
                    found.push(format!(
                        "stream {other} has subjects that overlap {subject}: {name}"
                    ));
                }
            }
        }
        Ok(found)
    }

    /// Sets the chunk size of an account's steps. Returns an obstacle if its payload limit admits no restore.
    async fn size_chunks(&mut self, account: &Account) -> Option<String> {
        let steps = self.steps.iter_mut();
        let steps: Vec<_> = steps.filter(|it| it.account.name == account.name).collect();
        let (least, name) = steps
            .iter()
            .map(|step| (step.request_bytes(), &step.stream.name))
            .max()?;
        let most = steps.iter().map(|step| step.snapshot_bytes()).max()?;
        let most = most.min(CHUNK_BYTES_MAX as u64) as usize;
        let Some(chunk_bytes) = client::payload::chunk_bytes(&account.api, least, most).await
        else {
            return Some(format!("its payload limit is below {least} bytes: {name}"));
        };
        for step in steps {
            step.chunk_bytes = chunk_bytes;
        }
        None
    }

    fn put_in_order(&mut self) {
        let nodes = self.steps.iter();
        let nodes = nodes.map(|step| (&*step.account.name, &*step.stream.name, &*step.config));
        let ranks = order::for_restore(&nodes.collect::<Vec<_>>());
        let mut ranked: Vec<_> = ranks.into_iter().zip(self.steps.drain(..)).collect();
        // Streams that shrink come first, so that the others fit.
        ranked.sort_by_key(|(rank, step)| {
            let bytes = step.existing.as_ref().map_or(0, |found| found.state.bytes);
            (*rank, bytes_of(&step.stream, step.messages) > bytes)
        });
        self.steps = ranked.into_iter().map(|(_, step)| step).collect();
        let planned = self.steps.iter().map(|step| Planned {
            stream: step.label(),
            backup_id: step.backup_id.clone(),
            messages: step.messages,
            expired: step.expired,
            last_seq: step.last_seq,
            conflict: step.conflict.clone(),
        });
        self.plan.streams = planned.collect();
    }
}

impl Step<'_> {
    /// `ACCOUNT/STREAM` of the target.
    pub fn label(&self) -> String {
        format!("{}/{}", self.account.name, self.stream.name)
    }

    /// Whether this is the stream with messages that the plan replaces.
    pub fn approves(&self, live: &StreamInfo) -> bool {
        let conflict = self.conflict.as_ref();
        conflict.is_some_and(|it| it.created == live.created)
    }

    /// The size of the request that restores the stream or puts the live one back, whichever is larger.
    fn request_bytes(&self) -> usize {
        let live = self.existing.as_ref().map(|found| &found.config);
        let sizes = live.into_iter().chain([&self.config]);
        let sizes = sizes.map(|config| config.json().to_string().len());
        sizes.max().unwrap_or(0) + REQUEST_EXTRA_BYTES
    }

    /// The estimated size of the snapshot that follows that request.
    fn snapshot_bytes(&self) -> u64 {
        let live = self.existing.as_ref().map(|found| &found.state);
        let live = live.map_or(0, |it| it.bytes + it.consumer_count as u64 * CONSUMER_BYTES);
        live.max(self.stream.bytes + self.stream.index.bytes)
    }
}

/// Switches the steps whose backup is older than `time_ns` to the `later` backup, if it has the stream with the same
/// name and creation time.
fn adopt(steps: &mut [Step<'_>], later: &Manifest, time_ns: i64) {
    for step in steps.iter_mut().filter(|step| step.started_ns < time_ns) {
        let is_same =
            |it: &&Stream| (&it.name, &it.created) == (&step.stream.name, &step.stream.created);
        if let Some(stream) = later.streams.iter().find(is_same) {
            step.stream = stream.clone();
            (step.backup_id, step.started_ns) = (later.id.clone(), later.started_ns);
        }
    }
}

fn selected<'a>(manifest: &'a Manifest, options: &RestoreOptions) -> Result<Vec<&'a Stream>> {
    let (id, wanted) = (&manifest.id, &options.wanted);
    if let Some(absent) = wanted.absent_from(manifest) {
        bail!("backup {id} has no {absent}");
    }
    // Reject unknown names, because a typo would replace the stream that was meant to be skipped.
    for name in &wanted.skipped_streams {
        let missing = manifest.missing.iter().filter_map(|it| it.stream.as_ref());
        let mut names = manifest.streams.iter().map(|it| &it.name).chain(missing);
        ensure!(
            names.any(|it| it == name),
            "backup {id} has no stream {name} to skip"
        );
    }
    let streams = manifest.streams.iter().filter(|it| wanted.has_stream(it));
    let streams: Vec<_> = streams.collect();
    ensure!(
        streams.len() == 1 || !matches!(options.until, Some(Until::Sequence(_))),
        "a restore up to a sequence needs exactly one stream, but {} are selected",
        streams.len()
    );
    Ok(streams)
}

fn target<'a>(
    stream: &Stream,
    all: &[&Stream],
    accounts: &'a [Account],
    options: &RestoreOptions,
) -> Result<&'a Account> {
    if let [only] = accounts
        && options.may_rename
        && all.iter().all(|other| other.account == stream.account)
    {
        return Ok(only);
    }
    let account = accounts
        .iter()
        .find(|account| account.name == stream.account);
    account.with_context(|| {
        format!(
            "account {} of the backup has no target; provide it, or select one account",
            stream.account
        )
    })
}
