//! A restore: [`Restore::prepare`] verifies the backup and makes a [`Plan`], and only [`Restore::run`] changes streams.

mod capacity;
mod live;
mod moment;
mod mqtt;
mod plan;
mod probes;
mod swap;
mod uploads;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use client::progress::say;
use client::{ConsumerInfo, code, codes};
use jetstream_api::policy::Policy;
use serde_json::Value;

use crate::account::StreamInfo;
use crate::format::Index;
use crate::replay::replay;
use crate::safety::Safety;
use crate::{Account, Repository, Wanted, consumer, listed, policies};
use live::{ATTEMPTS_MAX, Former, GOT_MESSAGES, RETRY_DELAY, clear, is_used};
use plan::Step;

pub use plan::{Plan, Planned};

/// Stream metadata with [`RestoreOptions::run_id`] and, after a space, the safety backup of the stream that it replaced.
const RUN_KEY: &str = "weir.dev/restore";
/// The restore stops after this many streams have failed.
const FAILURES_MAX: usize = 10;

/// The last message to restore.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    TimeNs(i64),
    Sequence(u64),
}

#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    pub wanted: Wanted,
    /// Whether a single account may be restored into a single target of another name.
    pub may_rename: bool,
    pub existing: Existing,
    pub until: Option<Until>,
    /// The user chose the backup, so no later one is used in its place.
    pub is_backup_named: bool,
    /// Replace streams without backing them up first.
    pub skips_safety_backup: bool,
    pub replicas: Option<u32>,
    /// Marks the restored streams, until all are done, so that another attempt with the same ID continues after them.
    pub run_id: Option<String>,
}

/// What to do about [`Conflict`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Existing {
    #[default]
    Refuse,
    Skip,
    Replace,
}

/// A stream that exists and has held messages.
#[derive(Clone, Debug)]
pub struct Conflict {
    /// `ACCOUNT/STREAM`.
    pub stream: String,
    pub created: String,
    pub messages: u64,
}

/// Includes the work of earlier attempts.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    pub streams: u64,
    /// After the streams' limits were applied.
    pub messages: u64,
    /// The backups of the streams that were replaced. Each attempt makes its own, of the streams that are left.
    pub safety_backup_ids: BTreeSet<String>,
    pub warnings: Vec<String>,
}

pub struct Restore<'a> {
    repository: &'a Repository,
    options: &'a RestoreOptions,
    steps: Vec<Step<'a>>,
    done: Restored,
    /// The restored streams that have [`RUN_KEY`].
    marked: Vec<(&'a Account, String)>,
    /// The policies of the backup, with the accounts that get them.
    policies: Vec<(&'a Account, Vec<Policy>)>,
    safety: Safety,
    plan: Plan,
}

impl<'a> Restore<'a> {
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// What has been done so far, also after a failure.
    pub fn restored(&self) -> &Restored {
        &self.done
    }

    /// Fails if the restore cannot finish.
    pub fn check(&self) -> Result<()> {
        ensure!(
            self.plan.obstacles.is_empty(),
            "{}, because it could not finish: {}. Correct that, or skip these streams",
            self.unchanged(),
            self.plan.obstacles.join("; ")
        );
        Ok(())
    }

    /// The outcome of an attempt that ends before its first stream.
    fn unchanged(&self) -> String {
        match self.done.streams {
            0 => "nothing was restored".to_owned(),
            count => format!("an earlier attempt restored {count} streams, but this one none"),
        }
    }

    /// Carries out the plan, whose losses the caller has accepted. `adapt` may change the metadata of each stream and
    /// consumer. After a failure, only the streams that replace nothing are still restored. After a signal, none are.
    pub async fn run(&mut self, adapt: impl Fn(&mut Value)) -> Result<Restored> {
        self.check()?;
        if let (Existing::Refuse, Some(conflict)) =
            (self.options.existing, self.plan.conflicts().next())
        {
            bail!("stream {} already exists", conflict.stream);
        }
        self.check_freezing().await?;
        self.check_placement().await?;
        let steps = std::mem::take(&mut self.steps);
        let unsaved = steps.iter().filter(|step| {
            self.needs_saving(step)
                && self
                    .safety
                    .stream(step.account, &step.stream.name)
                    .is_none()
        });
        let unsaved: Vec<_> = unsaved.map(|step| (step.account, &step.stream)).collect();
        let saved = self.safety.save(self.repository, &unsaved).await;
        saved.with_context(|| self.unchanged())?;
        for (account, saved) in &mut self.policies {
            policies::adapt_owners(saved, &adapt);
            account.api.prepare_policies(saved).await;
        }
        let (mut errors, mut left_out) = (Vec::new(), Vec::new());
        let interruption = &self.repository.interruption;
        let _deferral = interruption.defer().await;
        for step in &steps {
            let label = step.label();
            let is_over = errors.len() >= FAILURES_MAX || interruption.has_happened();
            if !errors.is_empty() && (step.conflict.is_some() || is_over) {
                left_out.push(label);
                continue;
            }
            match self.run_step(step, &adapt).await {
                Ok(info) => {
                    say(
                        &label,
                        format_args!("{} messages restored", info.state.messages),
                    );
                    self.add_done(step.account, &info);
                    self.add_deleted(step);
                }
                Err(error) => {
                    errors.push(format!("stream {label}: {error:#}"));
                    left_out.push(label);
                }
            }
        }
        if errors.is_empty() {
            for (account, saved) in &self.policies {
                let warnings = policies::restore(account, saved).await;
                self.done.warnings.extend(warnings);
            }
            for (account, name) in &self.marked {
                if let Err(error) = unmark(account, name).await {
                    self.done.warnings.push(format!(
                        "remove the metadata {RUN_KEY} from stream {}/{name}, or applications cannot declare it: {error:#}",
                        account.name
                    ));
                }
            }
            return Ok(self.done.clone());
        }
        let undo = self.done.safety_backup_ids.first().map(String::as_str);
        let undo = undo
            .or(self.safety.id())
            .map(|id| format!("; backup {id} has the former streams"));
        bail!(
            "{} streams were restored, but not {}{}: {}",
            self.done.streams,
            listed(left_out),
            undo.unwrap_or_default(),
            errors.join("; ")
        )
    }

    fn add_done(&mut self, account: &'a Account, info: &StreamInfo) {
        self.done.streams += 1;
        self.done.messages += info.state.messages;
        if info.config.metadata.contains_key(RUN_KEY) && !info.config.sealed {
            self.marked.push((account, info.name().to_owned()));
        }
    }

    /// Records that this step's live stream was deleted.
    fn add_deleted(&mut self, step: &Step<'_>) {
        let id = self.safety_backup_of(step).map(str::to_owned);
        self.done.safety_backup_ids.extend(id);
    }

    fn safety_backup_of(&self, step: &Step<'_>) -> Option<&str> {
        self.safety.stream(step.account, &step.stream.name)?;
        self.safety.id()
    }

    fn needs_saving(&self, step: &Step<'_>) -> bool {
        step.conflict.is_some() && !self.options.skips_safety_backup
    }

    async fn run_step(
        &mut self,
        step: &Step<'_>,
        adapt: impl Fn(&mut Value),
    ) -> Result<StreamInfo> {
        let repository = self.repository;
        let preparation = async {
            let index = self.adapted_index(step, adapt).await?;
            Ok((index, step.account.stream(&step.stream.name).await?))
        };
        let (mut index, live) = repository.interruption.cancels(preparation).await?;
        let info = match self.put_in_place(step, &index, live).await {
            Ok(info) => info,
            Err(error) if repository.interruption.has_happened() => return Err(error),
            // Devices can create MQTT's stream at any moment up to here.
            Err(error) => self.merge_mqtt(step, &mut index).await?.ok_or(error)?,
        };
        self.check_scheduling(step, &index).await;
        Ok(info)
    }

    /// Fails without a change if the live stream has messages and was not approved for replacement.
    async fn put_in_place(
        &mut self,
        step: &Step<'_>,
        index: &Index,
        live: Option<StreamInfo>,
    ) -> Result<StreamInfo> {
        let Some(live) = live else {
            return self.restore(step, index).await;
        };
        ensure!(step.approves(&live) || !is_used(&live), GOT_MESSAGES);
        match self.replace(step, index, &live).await? {
            Some(info) => Ok(info),
            None => self.delete_and_restore(step, index, &live).await,
        }
    }

    /// Replaces a stream that is empty, or whose safety backup the user has waived. An empty one is put back on a failure.
    async fn delete_and_restore(
        &self,
        step: &Step<'_>,
        index: &Index,
        live: &StreamInfo,
    ) -> Result<StreamInfo> {
        let account = step.account;
        let name = &step.stream.name;
        let label = step.label();
        let former = match is_used(live) {
            true => None,
            false => {
                let saving = Former::of_empty(account, name);
                let former = self.repository.interruption.cancels(saving).await;
                Some(former.context("cannot save the empty stream that is in the way")?)
            }
        };
        say(
            &label,
            "the server cannot receive a replacement beside the live stream, so that is deleted first; if this restore is killed, run it again",
        );
        let error = match self.restore(step, index).await {
            Ok(info) => return Ok(info),
            Err(error) => error,
        };
        if let Ok(Some(now)) = account.stream(name).await
            && now.created == live.created
        {
            return Err(error);
        }
        let Some(former) = former else {
            return Err(error.context("the former stream was deleted without a safety backup"));
        };
        say(&label, "putting the former stream back");
        Err(match former.put_back(step).await {
            Ok(()) => error.context("the former stream was put back"),
            Err(cause) => error.context(format!(
                "the former stream was deleted and cannot be put back ({cause:#})"
            )),
        })
    }

    /// Fails if the cluster cannot place a replacement stream, because it might then refuse to take the old one back
    /// too.
    async fn check_placement(&self) -> Result<()> {
        let mut tried = Vec::new();
        for step in self.steps.iter().filter(|step| step.existing.is_some()) {
            let Some(placement) = probes::placement_of(step.config.json()) else {
                continue;
            };
            let key = (&step.account.name, placement);
            if tried.contains(&key) {
                continue;
            }
            if let Some(refusal) = probes::refusal_to_place(step.account, &key.1).await {
                bail!(
                    "{}, because stream {} cannot be placed: {refusal}",
                    self.unchanged(),
                    step.label()
                );
            }
            tried.push(key);
        }
        Ok(())
    }

    /// Warns of restored consumers whose per-key order, fairness or priorities the server ignores.
    async fn check_scheduling(&mut self, step: &Step<'_>, index: &Index) {
        let configs = (index.consumers.iter()).filter_map(|(_, raw)| consumer::config(raw).ok());
        let mut consumers = configs.map(|config| ConsumerInfo {
            config,
            ..ConsumerInfo::default()
        });
        if !consumers.any(|consumer| consumer.wants_scheduling()) {
            return;
        }
        let warnings = step.account.api.scheduling_warnings(&step.stream.name);
        let warnings = warnings.await.unwrap_or_else(|error| {
            vec![format!(
                "cannot check that its consumers keep their per-key order, fairness and priorities: {error:#}"
            )]
        });
        let labelled = |warning| format!("stream {}: {warning}", step.label());
        (self.done.warnings).extend(warnings.into_iter().map(labelled));
    }

    async fn adapted_index(&self, step: &Step<'_>, adapt: impl Fn(&mut Value)) -> Result<Index> {
        let stream = &step.stream;
        let mut index = self.repository.index(stream).await?;
        ensure!(
            index.config.json().is_object(),
            "stream {} has no configuration",
            stream.label()
        );
        index.config.edit(|config| {
            if let Some(metadata) = config.get_mut("metadata") {
                adapt(metadata);
            }
            if let Some(run_id) = &self.options.run_id {
                config["metadata"][RUN_KEY] = match self.safety_backup_of(step) {
                    Some(id) => format!("{run_id} {id}").into(),
                    None => run_id.as_str().into(),
                };
            }
            mqtt::mark(step, config);
            if let Some(replicas) = self.options.replicas {
                config["num_replicas"] = replicas.into();
            }
        });
        for (_, raw) in &mut index.consumers {
            consumer::edit_config(raw, |config| {
                if let Some(metadata) = config.get_mut("metadata") {
                    adapt(metadata);
                }
                if self.options.replicas.is_some()
                    && let Some(replicas) = config.get_mut("num_replicas")
                {
                    *replicas = 0.into();
                }
            })?;
        }
        Ok(index)
    }

    async fn restore(&self, step: &Step<'_>, index: &Index) -> Result<StreamInfo> {
        // A stream that needs a safety backup is only ever swapped.
        let waived = step.conflict.as_ref().filter(|_| !self.needs_saving(step));
        let approved = waived.map(|conflict| &*conflict.created);
        let mut attempts = 0;
        loop {
            clear(step.account, &step.stream.name, approved).await?;
            attempts += 1;
            let sent = replay(
                self.repository,
                step.account,
                &step.stream,
                index,
                step.last_seq,
                step.chunk_bytes,
            );
            // A signal cancels neither the deletion nor the completion: their outcome would be unknown.
            match self.repository.interruption.cancels(sent).await {
                Err(error)
                    if code(&error) == Some(codes::RESTORED_STREAM_EXISTS)
                        && attempts < ATTEMPTS_MAX =>
                {
                    tokio::time::sleep(RETRY_DELAY).await
                }
                sent => return sent?.finish().await,
            }
        }
    }
}

impl std::fmt::Display for Conflict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({} messages)", self.stream, self.messages)
    }
}

/// Removes [`RUN_KEY`] from a stream's metadata. Otherwise an application's request to create the stream would fail,
/// because the configurations would differ.
async fn unmark(account: &Account, name: &str) -> Result<()> {
    let mut config = account.api.stream(name).await?.config.json().clone();
    if let Some(metadata) = config["metadata"].as_object_mut() {
        metadata.remove(RUN_KEY);
    }
    account.api.update_stream(name, &config).await
}
