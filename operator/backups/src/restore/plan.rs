//! Works out what a restore will do. It changes no stream.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use client::snapshot::Upload;
use client::{ConsumerInfo, Document};
use jetstream_api::config::StreamConfig;
use stream_snapshot::SequenceSet;

use super::capacity::Consumers;
use super::live::{self, is_used};
use super::{
    Conflict, Existing, RUN_KEY, Restore, RestoreOptions, Restored, Until, eviction, moment, mqtt,
};
use crate::account::StreamInfo;
use crate::catalog::Chosen;
use crate::format::{Index, Manifest, Stream, now_ns};
use crate::replay::{self, CHUNK_BYTES_MAX, bytes_of, count_through, positions};
use crate::safety::{self, Live, Safety};
use crate::{Account, Repository, consumer, listed, order};

/// What will remain after a restore.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// In the order in which they are sent.
    pub streams: Vec<Planned>,
    /// What the restore would not bring back. It needs consent.
    pub losses: Vec<String>,
    /// Why the server would refuse the restore.
    pub obstacles: Vec<String>,
    /// A passphrase was given, but the backup is not encrypted, so anyone may have written it. The restore needs consent.
    pub is_unauthenticated: bool,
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
    /// How many of the others exceed its `max_msgs` or `max_bytes`.
    pub evicted: u64,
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
    pub origin: String,
    pub existing: Option<StreamInfo>,
    /// The backup that provides the settings and consumers, in a restore to a time.
    pub earlier: Option<Stream>,
    /// The messages that can be read, if the backup has lost some.
    pub intact: Option<SequenceSet>,
    /// The cluster that the stream's placement names cannot take it, so it goes to the connected one.
    pub leaves_cluster: bool,
    /// The cluster that restores it together with the other streams. `None` if it is restored singly.
    pub joint_cluster: Option<String>,
    /// Whether a consumer has per-key order, fairness or priorities.
    pub has_scheduling: bool,
    pub messages: u64,
    pub expired: u64,
    pub evicted: u64,
    pub config: Document<StreamConfig>,
    pub consumers: Consumers,
    /// The largest chunk that the account's limits allow.
    pub chunk_bytes: usize,
}

impl Planned {
    pub fn remaining(&self) -> u64 {
        self.messages - self.expired - self.evicted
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
            finished: BTreeSet::new(),
            marked: Vec::new(),
            policies: Vec::new(),
            safety: Safety::before(&chosen.manifest, options.cluster_resource.clone()),
            plan: Plan::default(),
        };
        restore.find_targets(chosen, accounts).await?;
        restore.cover_time(&chosen.manifest).await?;
        let ids = BTreeSet::from_iter(restore.steps.iter().map(|it| &it.backup_id));
        for id in ids.into_iter().filter(|id| **id != chosen.manifest.id) {
            let count = restore
                .steps
                .iter()
                .filter(|it| it.backup_id == *id)
                .count();
            let note = format!("{count} streams come from the later safety backup {id}");
            restore.plan.notes.push(note);
        }
        restore.verify().await?;
        restore.measure(chosen).await?;
        restore.find_gaps(chosen);
        restore.note_unfinished(&chosen.manifest).await?;
        restore.put_in_order();
        for account in accounts {
            let found = restore.obstacles(account).await;
            let found = found.with_context(|| format!("account {}", account.name))?;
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
        self.plan.is_unauthenticated = self.repository.encrypts() && !manifest.is_encrypted;
        let others = self.options.wanted.other_namespaces(manifest);
        if !others.is_empty() {
            let note = format!(
                "the accounts of these namespaces are left out: {}",
                listed(others)
            );
            self.plan.notes.push(note);
        }
        let settings = chosen
            .earlier
            .as_ref()
            .filter(|it| is_as_trusted(it, manifest));
        self.find_policies(settings.unwrap_or(manifest), &streams, accounts);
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
                earlier: None,
                intact: None,
                leaves_cluster: false,
                joint_cluster: None,
                has_scheduling: false,
                messages: 0,
                expired: 0,
                evicted: 0,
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

    pub(super) fn time_ns(&self) -> Option<i64> {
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
        let target = self.safety.target(self.steps[0].account).await?;
        for manifest in safety::since(self.repository, chosen, time_ns).await? {
            if safety::may_extend(&manifest, chosen, &target) {
                adopt(&mut self.steps, &manifest, time_ns);
            }
        }
        if self.options.existing == Existing::Replace && !self.options.skips_safety_backup {
            let live = self.steps.iter().filter(|step| {
                let created = step.existing.as_ref().map(|found| &found.created);
                step.started_ns < time_ns && created == Some(&step.stream.created)
            });
            let live: Vec<_> = live.map(Step::as_live).collect();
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
            self.choose_settings(chosen, &mut step).await?;
            let index = self.index_of(&step).await?;
            self.find_losses(chosen, &step, &index).await?;
            self.note_absent_copies(chosen, &step, &index).await?;
            step.messages = count_through(&index.live, step.last_seq);
            step.expired = moment::expired(repository, &step.stream, &index, step.last_seq).await?;
            let kept = eviction::kept_max(repository, &step.stream, &index, step.last_seq).await?;
            step.evicted = (step.messages - step.expired).saturating_sub(kept);
            if !index.config.sources.is_empty()
                && step.messages < step.last_seq
                && positions(&step.stream, &index, step.last_seq).is_none()
            {
                self.plan.notes.push(format!(
                    "{} resumes each source after the last message that it holds of it, so removed ones can be copied again",
                    step.label()
                ));
            }
            step.consumers = Consumers::of(&index)?;
            step.has_scheduling = has_scheduling(&index);
            step.config = index.config;
            self.steps.push(step);
        }
        if self.done.streams > 0 {
            let note = format!("an earlier attempt restored {} streams", self.done.streams);
            self.plan.notes.push(note);
        }
        self.find_limit_losses();
        Ok(())
    }

    fn put_in_order(&mut self) {
        let nodes = self.steps.iter();
        let nodes = nodes.map(|step| (&*step.account.name, &*step.stream.name, &*step.config));
        let ranks = order::for_restore(&nodes.collect::<Vec<_>>());
        let mut ranked: Vec<_> = ranks.into_iter().zip(self.steps.drain(..)).collect();
        // Streams that shrink come first, so that the others fit on a server that restores them singly.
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
            evicted: step.evicted,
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

    /// The stream that it replaces, for the safety backup.
    pub fn as_live(&self) -> Live<'_> {
        Live {
            account: self.account,
            earlier: &self.stream,
            bytes: self.existing.as_ref().map_or(0, |found| found.state.bytes),
        }
    }

    /// The context of its errors.
    pub fn context(&self) -> String {
        format!("stream {}", self.label())
    }

    pub fn is_joint(&self) -> bool {
        self.joint_cluster.is_some()
    }

    /// The streams of one account and cluster share a commit.
    pub fn commit_key(&self) -> (String, Option<String>) {
        (self.account.name.clone(), self.joint_cluster.clone())
    }

    /// Sends the stream into a restore that has begun.
    pub async fn send(
        &self,
        repository: &Repository,
        upload: Upload,
        index: &Index,
    ) -> Result<Upload> {
        replay::send(
            repository,
            upload,
            &self.stream,
            index,
            self.last_seq,
            self.chunk_bytes,
        )
        .await
    }
}

/// Whether settings from `other` may be restored with the `chosen` backup. Anyone can write an unencrypted one.
pub(super) fn is_as_trusted(other: &Manifest, chosen: &Manifest) -> bool {
    other.is_encrypted || !chosen.is_encrypted
}

fn has_scheduling(index: &Index) -> bool {
    let configs = (index.consumers.iter()).filter_map(|(_, raw)| consumer::config(raw).ok());
    let mut consumers = configs.map(|config| ConsumerInfo {
        config,
        ..ConsumerInfo::default()
    });
    consumers.any(|consumer| consumer.wants_scheduling())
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
