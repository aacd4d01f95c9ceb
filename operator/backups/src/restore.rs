//! A restore: [`Restore::prepare`] verifies the backup and finds conflicts, and only [`Restore::run`] changes anything.

use anyhow::{Context as _, Result, bail, ensure};
use migrate::endpoint::code;
use migrate::progress::say;
use serde_json::{Value, json};

use crate::account::StreamInfo;
use crate::format::{Index, Manifest, Stream};
use crate::lock::Lock;
use crate::replay::{Messages, replay};
use crate::{Account, Repository};

/// Stream metadata with [`RestoreOptions::run_id`].
const RUN_KEY: &str = "weir.dev/restore";
/// An operator may create the stream again between its deletion and the restore.
const ATTEMPTS_MAX: u32 = 5;
const NAME_EXISTS: u64 = 10130;

/// The last message to restore.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    TimeNs(i64),
    Sequence(u64),
}

#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// Only this account of the backup.
    pub account: Option<String>,
    /// Whether a single account may be restored into a single target of another name.
    pub may_rename: bool,
    /// All if empty.
    pub streams: Vec<String>,
    pub until: Option<Until>,
    pub replicas: Option<u32>,
    /// Marks the restored streams, so that another attempt with the same ID continues after them.
    pub run_id: Option<String>,
}

/// What to do about [`Conflict`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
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

#[derive(Clone, Copy, Debug, Default)]
pub struct Restored {
    pub streams: u64,
    /// After the streams' limits were applied.
    pub messages: u64,
}

pub struct Restore<'a> {
    repository: &'a Repository,
    options: &'a RestoreOptions,
    steps: Vec<Step<'a>>,
    done: Restored,
}

struct Step<'a> {
    account: &'a Account,
    stream: &'a Stream,
    last_seq: u64,
    copies_others: bool,
    conflict: Option<Conflict>,
}

impl<'a> Restore<'a> {
    pub async fn prepare(
        repository: &'a Repository,
        manifest: &'a Manifest,
        accounts: &'a [Account],
        options: &'a RestoreOptions,
    ) -> Result<Restore<'a>> {
        let streams = selected(manifest, options)?;
        let targets = streams
            .iter()
            .map(|stream| target(stream, &streams, accounts, options));
        let targets = targets.collect::<Result<Vec<_>>>()?;
        repository.verify_streams(&manifest.id, &streams).await?;
        let mut steps = Vec::new();
        let mut done = Restored::default();
        for (stream, account) in streams.into_iter().zip(targets) {
            let last_seq = last_seq(repository, stream, options.until).await?;
            let existing = account.stream(&stream.name).await?;
            if let (Some(found), Some(run_id)) = (&existing, &options.run_id)
                && found.config["metadata"][RUN_KEY] == **run_id
                && found.state.last_seq >= last_seq
            {
                done.add(found);
                continue;
            }
            let config = repository.index(stream).await?.config;
            steps.push(Step {
                account,
                stream,
                last_seq,
                copies_others: config["mirror"].is_object() || config["sources"].is_array(),
                conflict: existing.filter(is_used).map(|found| Conflict {
                    stream: format!("{}/{}", account.name, stream.name),
                    created: found.created,
                    messages: found.state.messages,
                }),
            });
        }
        // Their origins come first, so that they continue where they were.
        steps.sort_by_key(|step| step.copies_others);
        Ok(Restore {
            repository,
            options,
            steps,
            done,
        })
    }

    pub fn conflicts(&self) -> Vec<Conflict> {
        self.steps
            .iter()
            .filter_map(|step| step.conflict.clone())
            .collect()
    }

    /// `adapt` may change each stream's and each consumer's metadata.
    pub async fn run(self, existing: Existing, adapt: impl Fn(&mut Value)) -> Result<Restored> {
        if let (Existing::Refuse, Some(conflict)) = (existing, self.conflicts().first()) {
            bail!("stream {} already exists", conflict.stream);
        }
        // Credentials that can only read are enough for a restore.
        let lock = Lock::take(&self.repository.store).await.ok();
        let restored = self.run_steps(existing, adapt).await;
        if let Some(lock) = lock {
            lock.release().await;
        }
        restored
    }

    async fn run_steps(&self, existing: Existing, adapt: impl Fn(&mut Value)) -> Result<Restored> {
        let mut done = self.done;
        for step in &self.steps {
            let label = step.stream.label();
            if step.conflict.is_some() && existing == Existing::Skip {
                say(&label, "exists, skipped");
                continue;
            }
            let index = self.adapted_index(step.stream, &adapt).await?;
            let info = self.restore(step, &index).await;
            let info = info.with_context(|| format!("stream {label}"))?;
            say(
                &label,
                format_args!("{} messages restored", info.state.messages),
            );
            done.add(&info);
        }
        Ok(done)
    }

    async fn adapted_index(&self, stream: &Stream, adapt: impl Fn(&mut Value)) -> Result<Index> {
        let mut index = self.repository.index(stream).await?;
        ensure!(
            index.config.is_object(),
            "stream {} has no configuration",
            stream.label()
        );
        if let Some(metadata) = index.config.get_mut("metadata") {
            adapt(metadata);
        }
        if let Some(run_id) = &self.options.run_id {
            index.config["metadata"][RUN_KEY] = run_id.as_str().into();
        }
        if let Some(replicas) = self.options.replicas {
            index.config["num_replicas"] = replicas.into();
        }
        for (_, raw) in &mut index.consumers {
            let mut consumer: Value = serde_json::from_str(raw.get())?;
            if let Some(metadata) = consumer.pointer_mut("/config/metadata") {
                adapt(metadata);
            }
            if let (Some(_), Some(replicas)) = (
                self.options.replicas,
                consumer.pointer_mut("/config/num_replicas"),
            ) {
                *replicas = 0.into();
            }
            *raw = serde_json::value::to_raw_value(&consumer)?;
        }
        Ok(index)
    }

    async fn restore(&self, step: &Step<'_>, index: &Index) -> Result<StreamInfo> {
        let mut attempts = 0;
        loop {
            clear(step).await?;
            attempts += 1;
            match replay(
                self.repository,
                step.account,
                step.stream,
                index,
                step.last_seq,
            )
            .await
            {
                Err(error) if code(&error) == Some(NAME_EXISTS) && attempts < ATTEMPTS_MAX => {}
                outcome => return outcome,
            }
        }
    }
}

impl std::fmt::Display for Conflict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({} messages)", self.stream, self.messages)
    }
}

impl Restored {
    fn add(&mut self, info: &StreamInfo) {
        self.streams += 1;
        self.messages += info.state.messages;
    }
}

fn selected<'a>(manifest: &'a Manifest, options: &RestoreOptions) -> Result<Vec<&'a Stream>> {
    let id = &manifest.id;
    let mut streams: Vec<&Stream> = manifest.streams.iter().collect();
    if let Some(account) = &options.account {
        streams.retain(|stream| stream.account == *account);
        ensure!(
            !streams.is_empty(),
            "backup {id} has no stream of account {account}"
        );
    }
    for name in &options.streams {
        ensure!(
            streams.iter().any(|stream| stream.name == *name),
            "backup {id} has no stream {name}"
        );
    }
    streams.retain(|stream| options.streams.is_empty() || options.streams.contains(&stream.name));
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

async fn last_seq(repository: &Repository, stream: &Stream, until: Option<Until>) -> Result<u64> {
    match until {
        None => {}
        Some(Until::Sequence(seq)) => {
            ensure!(
                seq <= stream.last_seq,
                "stream {} ends at sequence {} in this backup",
                stream.label(),
                stream.last_seq
            );
            return Ok(seq);
        }
        Some(Until::TimeNs(time_ns)) => {
            if let Some(segment) = stream
                .segments
                .iter()
                .find(|segment| segment.newest_ns > time_ns)
            {
                let mut messages = Messages::of(&repository.read(&segment.object).await?);
                while let Some(message) = messages.read()? {
                    if message.time_ns > time_ns {
                        return Ok(message.seq.saturating_sub(1));
                    }
                }
            }
        }
    }
    Ok(stream.last_seq)
}

fn is_used(stream: &StreamInfo) -> bool {
    stream.state.last_seq > 0
}

/// Deletes the stream that is in the way, if it is the approved one or has never held a message.
async fn clear(step: &Step<'_>) -> Result<()> {
    const GOT_MESSAGES: &str =
        "it has received messages since the restore began, and is left as it is";
    let (account, name) = (step.account, &step.stream.name);
    let Some(found) = account.stream(name).await? else {
        return Ok(());
    };
    if step
        .conflict
        .as_ref()
        .is_none_or(|approved| approved.created != found.created)
    {
        ensure!(!is_used(&found), GOT_MESSAGES);
        // Without its subjects, it cannot acknowledge a message between the check and the deletion.
        if found.config["subjects"].is_array() && found.config["sealed"] != true {
            let mut fenced = found.config.clone();
            fenced["subjects"] = json!([account.api.client.new_inbox()]);
            fenced["subject_transform"] = Value::Null;
            fenced["republish"] = Value::Null;
            account.api.update_stream(name, &fenced).await?;
            if account.stream(name).await?.as_ref().is_some_and(is_used) {
                account.api.update_stream(name, &found.config).await?;
                bail!(GOT_MESSAGES);
            }
        }
    }
    account.api.delete_stream(name).await
}
