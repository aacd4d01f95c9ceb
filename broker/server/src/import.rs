//! Imports the store that nats-server has left, before the server takes clients.
//!
//! Each server surveys its own files and publishes the result. From all surveys, each computes the same plan, and
//! restores the streams whose best replica it has. No server takes clients until all have finished, so an incomplete
//! import is never served, and a stream that a client deletes cannot be imported again.

mod survey;
mod upload;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use engine::peer::ImportTopic;
use engine::{Engine, ImportReadError};
use futures::{StreamExt as _, TryStreamExt as _};
use nats_store::{Fingerprints, Keys, Plan, Store, fingerprints};
use resolver::Resolver;
use serde::de::DeserializeOwned;
use settings::Options;

use crate::routes;
use crate::store_location::{Stage, StoreLocation};
use survey::Survey;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a blocked import reads the surveys again.
const REPLAN_INTERVAL: Duration = Duration::from_secs(2);
/// How often progress, or an unchanged reason to wait, is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const CONCURRENT_STREAMS: usize = 4;

pub struct Import {
    location: StoreLocation,
    stage: Stage,
    fingerprints: Fingerprints,
    /// `None` once the import is done.
    store: Option<Store>,
    skipped: Vec<String>,
    /// `None` on a standalone server.
    expected_servers: Option<usize>,
}

/// Tells health checks and the log what the import is doing or waiting for.
struct Status<'a> {
    publish: &'a (dyn Fn(&str) + Sync),
    logged: Option<(String, Instant)>,
}

impl Status<'_> {
    async fn wait(&mut self, reason: String, duration: Duration) {
        (self.publish)(&reason);
        let is_logged =
            |(logged, at): &(String, Instant)| *logged == reason && at.elapsed() < LOG_INTERVAL;
        if !self.logged.as_ref().is_some_and(is_logged) {
            match duration == REPLAN_INTERVAL {
                true => tracing::error!("import: {reason}"),
                false => tracing::info!("import: {reason}"),
            }
            self.logged = Some((reason, Instant::now()));
        }
        tokio::time::sleep(duration).await;
    }
}

impl Import {
    /// Reads and verifies nats-server's files, which blocks. `None` if this store has no import and needs none.
    pub fn prepare(options: &Options) -> anyhow::Result<Option<Import>> {
        let jetstream = &options.jetstream;
        if !jetstream.enabled {
            return Ok(None);
        }
        let location = StoreLocation::of(&jetstream.data_dir(&std::env::temp_dir()));
        let stage = location.record()?.map(|record| record.stage);
        let mut import = Import {
            stage: stage.unwrap_or(Stage::Begun),
            fingerprints: fingerprints(&location.original)?,
            store: None,
            skipped: jetstream.import_skip.clone(),
            expected_servers: options
                .cluster
                .port
                .map(|_| routes::expected_servers(options)),
            location,
        };
        if stage == Some(Stage::Done) || !jetstream.import {
            return Ok((stage == Some(Stage::Done)).then_some(import));
        }
        if stage.is_none() && import.location.has_own_streams() {
            ensure!(
                import.fingerprints.is_empty(),
                "{} has streams of both Weir and nats-server; move Weir's `identity`, `meta`, `streams` and `wal` away",
                import.location.original.display()
            );
            return Ok(None);
        }
        let store = import.survey(options)?;
        if store.inventory.is_empty() {
            tracing::warn!(
                "import: {} has no data of nats-server",
                import.location.original.display()
            );
            import.stage = Stage::Copied;
        }
        if import.expected_servers.is_none() {
            survey::check(&Plan::new(
                std::slice::from_ref(&store.inventory),
                &import.skipped,
            ))?;
        }
        import.store = Some(store);
        import.location.write(import.stage, &import.fingerprints)?;
        Ok(Some(import))
    }

    fn survey(&self, options: &Options) -> anyhow::Result<Store> {
        let (dir, jetstream) = (&self.location.original, &options.jetstream);
        let keys = [
            &jetstream.encryption_key,
            &jetstream.previous_encryption_key,
        ];
        let keys = Keys(keys.into_iter().flatten().cloned().collect());
        tracing::info!(
            "import: verifying {} streams in {}",
            self.fingerprints.len(),
            dir.display()
        );
        let mut logged = Instant::now();
        let mut progress = |stream: &str| {
            if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!("import: verifying {stream}");
            }
        };
        let mut store = Store::open(dir, &keys, self.expected_servers.is_some(), &mut progress)?;
        store.verify(progress);
        self.ensure_unchanged()?;
        store.inventory.name = options.server_name.clone().unwrap_or_default();
        Ok(store)
    }

    fn ensure_unchanged(&self) -> anyhow::Result<()> {
        let dir = &self.location.original;
        ensure!(
            fingerprints(dir)? == self.fingerprints,
            "{} is changing; stop nats-server first",
            dir.display()
        );
        Ok(())
    }

    pub fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    /// Lets the other servers read this one's state. Call it before routes are opened.
    pub fn publish(&self, engine: &Engine) -> anyhow::Result<()> {
        if !self.is_done() {
            engine.env().opened_ns.store(i64::MAX, Ordering::Relaxed);
        }
        engine.publish_import(
            ImportTopic::Stage,
            Some(serde_json::to_string(&self.stage)?),
        );
        let survey = self.own_survey(engine).map(|it| serde_json::to_string(&it));
        engine.publish_import(ImportTopic::Survey, survey.transpose()?);
        Ok(())
    }

    fn own_survey(&self, engine: &Engine) -> Option<Survey> {
        Some(Survey::new(
            &self.store.as_ref()?.inventory,
            &self.skipped,
            engine.env(),
        ))
    }

    /// Returns once the server may take clients. `on_status` gets a description of each step.
    pub async fn run(
        mut self,
        engine: &Engine,
        resolver: &Arc<Resolver>,
        on_status: &(dyn Fn(&str) + Sync),
    ) -> anyhow::Result<()> {
        let mut status = Status {
            publish: on_status,
            logged: None,
        };
        on_status("waiting for the JetStream cluster to form");
        engine.ready().await;
        let mut plan = None;
        loop {
            let stages = read_all::<Stage>(engine, ImportTopic::Stage).await;
            if stages
                .documents
                .iter()
                .any(|(_, stage)| *stage == Stage::Done)
            {
                break;
            }
            let is_empty = self
                .store
                .as_ref()
                .is_some_and(|it| it.inventory.is_empty());
            if is_empty && !stages.not_importing.is_empty() {
                // This is a new, empty server that joins a cluster which is not importing. If that cluster was meant to
                // import, its other servers keep waiting.
                return Ok(());
            }
            if let Some(reason) = stages.reason_to_wait() {
                status.wait(reason, POLL_INTERVAL).await;
            } else if plan.is_none() {
                match self.plan(engine, resolver).await {
                    Ok(found) => plan = Some(found),
                    Err(error) if self.expected_servers.is_none() => return Err(error),
                    // The other servers still need this one's survey.
                    Err(error) => status.wait(format!("{error:#}"), REPLAN_INTERVAL).await,
                }
            } else if let (Stage::Begun, Some((plan, own))) = (self.stage, &plan) {
                on_status("copying streams");
                self.copy(engine, plan, *own).await?;
                self.advance(Stage::Copied, engine)?;
            } else if let Some((name, _)) = stages
                .documents
                .iter()
                .find(|(_, stage)| *stage == Stage::Begun)
            {
                status
                    .wait(
                        format!("waiting for {name} to copy its streams"),
                        POLL_INTERVAL,
                    )
                    .await;
            } else {
                break;
            }
        }
        self.advance(Stage::Done, engine)?;
        tracing::info!(
            "import: done. Weir's store is in {}; nats-server's files in {} are unchanged and no longer used",
            self.location.imported.display(),
            self.location.original.display()
        );
        Ok(())
    }

    fn advance(&mut self, stage: Stage, engine: &Engine) -> anyhow::Result<()> {
        self.location.write(stage, &self.fingerprints)?;
        self.stage = stage;
        engine.publish_import(ImportTopic::Stage, Some(serde_json::to_string(&stage)?));
        if stage == Stage::Done {
            engine.publish_import(ImportTopic::Survey, None);
        }
        Ok(())
    }

    /// The plan, and this server's index in it.
    async fn plan(
        &self,
        engine: &Engine,
        resolver: &Arc<Resolver>,
    ) -> anyhow::Result<(Plan, usize)> {
        let others = read_all::<Survey>(engine, ImportTopic::Survey).await;
        if let Some(reason) = others.reason_to_wait() {
            bail!(reason);
        }
        let own = self
            .own_survey(engine)
            .context("the store was not surveyed")?;
        let name = own.inventory.name.clone();
        let mut surveys = Vec::from_iter(
            others
                .documents
                .into_iter()
                .map(|(_, survey)| survey)
                .chain([own]),
        );
        surveys.sort_by(|a, b| a.inventory.name.cmp(&b.inventory.name));
        let index = surveys.partition_point(|it| it.inventory.name < name);
        let expected = engine
            .env()
            .peers
            .expected_servers()
            .or(self.expected_servers);
        ensure!(
            surveys.iter().any(|it| !it.inventory.is_empty()) || Some(surveys.len()) >= expected,
            "no server has data of nats-server so far; waiting for the other servers of the cluster"
        );
        let mut plan = survey::plan(surveys, engine)?;
        for account in BTreeSet::from_iter(plan.streams.iter().map(|it| &it.account)) {
            let has_jetstream = || engine.accounts().account_limits(account).is_some();
            ensure!(
                has_jetstream() || resolver.fetch(account).await && has_jetstream(),
                "account {account} has streams, but does not exist or has no JetStream; enable it, or add it to import_skip"
            );
        }
        survey::check_limits(&mut plan, engine)?;
        plan.left_out
            .iter()
            .for_each(|note| tracing::warn!("import: left out: {note}"));
        plan.warnings
            .iter()
            .for_each(|note| tracing::warn!("import: {note}"));
        let messages: u64 = plan.streams.iter().map(|it| it.state.messages).sum();
        tracing::info!(
            "import: {} streams with {messages} messages",
            plan.streams.len()
        );
        Ok((plan, index))
    }

    async fn copy(&self, engine: &Engine, plan: &Plan, own: usize) -> anyhow::Result<()> {
        let store = self.store.as_ref().context("the store was not surveyed")?;
        for phase in plan.streams.chunk_by(|a, b| a.phase() == b.phase()) {
            let streams = phase.iter().filter(|stream| stream.store == own);
            let uploads = streams.map(|stream| {
                let messages = store.messages(&stream.account, &stream.name);
                upload::upload(
                    engine,
                    stream,
                    messages.filter(|_| stream.state.messages > 0),
                )
            });
            let uploads = futures::stream::iter(uploads).buffer_unordered(CONCURRENT_STREAMS);
            uploads.try_collect::<()>().await?;
        }
        self.ensure_unchanged()
    }
}

/// What the other servers have published on one topic.
struct Documents<T> {
    /// With the servers' names.
    documents: Vec<(String, T)>,
    unreachable: Vec<String>,
    not_importing: Vec<String>,
}

impl<T> Documents<T> {
    fn reason_to_wait(&self) -> Option<String> {
        match (self.not_importing.first(), self.unreachable.first()) {
            (Some(name), _) => Some(format!(
                "waiting for {name}, which was started without the option `import`"
            )),
            (None, Some(name)) => Some(format!("waiting for {name}")),
            (None, None) => None,
        }
    }
}

async fn read_all<T: DeserializeOwned>(engine: &Engine, topic: ImportTopic) -> Documents<T> {
    let mut all = Documents {
        documents: Vec::new(),
        unreachable: Vec::new(),
        not_importing: Vec::new(),
    };
    for node in engine
        .other_servers()
        .into_iter()
        .filter(|_| engine.env().is_clustered())
    {
        let name = engine.server_name(node);
        // A server that restarts between two pages gives a text that does not parse.
        match engine
            .read_import(node, topic)
            .await
            .map(|text| serde_json::from_str(&text))
        {
            Ok(Ok(document)) => all.documents.push((name, document)),
            Err(ImportReadError::NotPublished) => all.not_importing.push(name),
            Ok(Err(_)) | Err(ImportReadError::Unreachable) => all.unreachable.push(name),
        }
    }
    all
}
