//! A restore: [`Restore::prepare`] verifies the backup and makes a [`Plan`], and only [`Restore::run`] changes streams.

mod capacity;
mod eviction;
mod joint;
mod live;
mod losses;
mod moment;
mod mqtt;
mod obstacles;
mod overrides;
mod plan;
mod probes;
mod salvage;
mod single;
mod uploads;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use client::progress::say;
use jetstream_api::policy::Policy;
use serde_json::Value;

use crate::account::StreamInfo;
use crate::format::Index;
use crate::safety::Safety;
use crate::{Account, Repository, Wanted, consumer, listed, policies};
use plan::Step;

pub use overrides::Overrides;
pub use plan::{Plan, Planned};

/// Stream metadata with [`RestoreOptions::run_id`] and, after a space, the safety backup of the stream that it replaced.
const RUN_KEY: &str = "weir.dev/restore";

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
    pub overrides: Overrides,
    /// Marks the restored streams, until all are done, so that another attempt with the same ID continues after them.
    pub run_id: Option<String>,
    /// `NAMESPACE/UID` of the target's Cluster resource, if there is one.
    pub cluster_resource: Option<String>,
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
    /// The labels of the streams that this attempt has restored.
    finished: BTreeSet<String>,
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
    /// consumer.
    pub async fn run(&mut self, adapt: impl Fn(&mut Value)) -> Result<Restored> {
        self.check()?;
        if let (Existing::Refuse, Some(conflict)) =
            (self.options.existing, self.plan.conflicts().next())
        {
            bail!("stream {} already exists", conflict.stream);
        }
        let steps = std::mem::take(&mut self.steps);
        let unsaved = steps.iter().filter(|step| {
            self.needs_saving(step)
                && self
                    .safety
                    .stream(step.account, &step.stream.name)
                    .is_none()
        });
        let unsaved: Vec<_> = unsaved.map(Step::as_live).collect();
        let saved = self.safety.save(self.repository, &unsaved).await;
        saved.with_context(|| self.unchanged())?;
        for (account, saved) in &mut self.policies {
            policies::adapt_owners(saved, &adapt);
            account.api.prepare_policies(saved).await;
        }
        let repository = self.repository;
        let _deferral = repository.interruption.defer().await;
        if let Err(error) = self.run_steps(&steps, &adapt).await {
            return Err(error.context(self.progress(&steps)));
        }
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
        Ok(self.done.clone())
    }

    /// The streams that a server restores singly come last, so that they find no stream that is yet to be replaced.
    async fn run_steps(&mut self, steps: &[Step<'a>], adapt: &impl Fn(&mut Value)) -> Result<()> {
        let (joint, single): (Vec<_>, Vec<_>) = steps.iter().partition(|it| it.is_joint());
        self.restore_jointly(&joint, adapt).await?;
        for step in single {
            let restored = self.restore_singly(step, adapt).await;
            let info = restored.with_context(|| step.context())?;
            self.finish(step, &info).await;
        }
        Ok(())
    }

    /// How far a failed attempt has come.
    fn progress(&self, steps: &[Step<'_>]) -> String {
        if self.finished.is_empty() {
            return self.unchanged();
        }
        let labels = steps.iter().map(Step::label);
        let left_out = listed(labels.filter(|it| !self.finished.contains(it)));
        let undo = self.done.safety_backup_ids.first();
        let undo = undo.map(|id| format!("; backup {id} has the former streams"));
        format!(
            "{} streams were restored, but not {left_out}{}",
            self.done.streams,
            undo.unwrap_or_default()
        )
    }

    /// Records that a stream is in service.
    async fn finish(&mut self, step: &Step<'a>, info: &StreamInfo) {
        let label = step.label();
        let count = info.state.messages;
        say(&label, format_args!("{count} messages restored"));
        self.add_done(step.account, info);
        let safety_backup_id = self.safety_backup_of(step).map(str::to_owned);
        self.done.safety_backup_ids.extend(safety_backup_id);
        let removed = (step.messages - step.expired).saturating_sub(count);
        if removed > 0 {
            self.done.warnings.push(format!(
                "stream {label}: its limits, retention policy or message TTLs have removed {removed} of the restored messages"
            ));
        }
        self.check_scheduling(step).await;
        self.finished.insert(label);
    }

    fn add_done(&mut self, account: &'a Account, info: &StreamInfo) {
        self.done.streams += 1;
        self.done.messages += info.state.messages;
        if info.config.metadata.contains_key(RUN_KEY) && !info.config.sealed {
            self.marked.push((account, info.name().to_owned()));
        }
    }

    fn safety_backup_of(&self, step: &Step<'_>) -> Option<&str> {
        self.safety.stream(step.account, &step.stream.name)?;
        self.safety.id()
    }

    fn needs_saving(&self, step: &Step<'_>) -> bool {
        step.conflict.is_some() && !self.options.skips_safety_backup
    }

    /// Warns of restored consumers whose per-key order, fairness or priorities the server ignores.
    async fn check_scheduling(&mut self, step: &Step<'_>) {
        if !step.has_scheduling {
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

    /// What a step restores, apart from the messages. Both the plan and the restore take it from here.
    async fn index_of(&self, step: &Step<'_>) -> Result<Index> {
        let mut index = self.repository.index(&step.stream).await?;
        if let Some(intact) = &step.intact {
            index.live = intact.clone();
        }
        if let Some(earlier) = &step.earlier {
            moment::take_settings(&mut index, self.repository.index(earlier).await?);
        }
        ensure!(
            index.config.json().is_object(),
            "stream {} has no configuration",
            step.stream.label()
        );
        self.options.overrides.apply(&mut index)?;
        if step.leaves_cluster {
            index.config.edit(overrides::forget_cluster);
        }
        Ok(index)
    }

    /// Like [`Restore::index_of`], with the metadata of this run.
    async fn adapted_index(&self, step: &Step<'_>, adapt: impl Fn(&mut Value)) -> Result<Index> {
        let mut index = self.index_of(step).await?;
        let adapt_metadata = |config: &mut Value| {
            if let Some(metadata) = config.get_mut("metadata") {
                adapt(metadata);
            }
        };
        index.config.edit(|config| {
            adapt_metadata(config);
            if let Some(run_id) = &self.options.run_id {
                config["metadata"][RUN_KEY] = match self.safety_backup_of(step) {
                    Some(id) => format!("{run_id} {id}").into(),
                    None => run_id.as_str().into(),
                };
            }
            mqtt::mark(step, config);
        });
        for (_, raw) in &mut index.consumers {
            consumer::edit_config(raw, adapt_metadata)?;
        }
        Ok(index)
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
