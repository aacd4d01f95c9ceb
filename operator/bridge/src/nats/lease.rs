//! The bridge's key in the state bucket: which instance is active, and its checkpoint.
//!
//! Every write is conditional on the previous one, so an instance that has lost the lease cannot write a checkpoint.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use async_nats::HeaderMap;
use bridge_spec::{BridgeId, STATE_BUCKET, state_stream, state_stream_config};
use client::{code, codes, unless};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::checkpoint::Checkpoint;
use super::connection::{Connection, Nats};
use crate::endpoint::nonce;
use crate::history::{self, History};
use crate::position::Positions;

const FORMAT: u32 = 1;
const RENEWAL: Duration = Duration::from_secs(3);
/// A standby takes over once it has seen no write for this long.
const EXPIRY: Duration = Duration::from_secs(15);
/// A write conflicts with an earlier one whose answer was lost, or with another instance.
const WRITE_ATTEMPTS: usize = 3;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Record {
    format: u32,
    owner: String,
    /// Names the checkpoints in other systems. Bridges of the same name in other accounts have another.
    epoch: String,
    /// The source whose start position has been applied.
    started: Option<String>,
    checkpoint: Checkpoint,
    #[serde(default)]
    progress: Progress,
    /// Release 0.1.0 ignores and drops it.
    #[serde(default)]
    history: history::Stored,
}

/// How far a stream has been delivered to a sink that stores no position.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Progress {
    /// Positions say nothing about messages that other filters select.
    filters: Vec<String>,
    positions: Positions,
}

#[derive(Debug)]
struct Lost;

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("another instance of the bridge is active")
    }
}

impl std::error::Error for Lost {}

pub struct Lease {
    nats: Arc<Nats>,
    subject: String,
    /// The bucket gets as many replicas as this stream.
    stream: String,
    instance: String,
    history: Arc<History>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    record: Record,
    /// Of this instance's last write, if that is known to have succeeded.
    revision: Option<u64>,
    /// A new instance takes the lease at once, so that a restart does not wait for [`EXPIRY`].
    has_held: bool,
    /// Another instance's last write, and when this one first saw it.
    observed: Option<(u64, Instant)>,
}

impl Lease {
    pub fn new(nats: Arc<Nats>, id: &BridgeId, stream: &str, history: Arc<History>) -> Lease {
        Lease {
            nats,
            subject: id.state_subject(),
            stream: stream.to_owned(),
            instance: nonce(),
            history,
            state: Mutex::default(),
        }
    }

    pub async fn acquire(&self) -> Result<bool> {
        let connection = self.nats.shared().await?;
        let mut state = self.state.lock().await;
        let (revision, stored) = self.read(&connection).await?;
        if let Some(record) = stored.filter(|record| record.owner != self.instance) {
            let seen = state.observed.filter(|(seen, _)| *seen == revision);
            let (_, since) = *state
                .observed
                .insert(seen.unwrap_or((revision, Instant::now())));
            if state.has_held && since.elapsed() < EXPIRY {
                return Ok(false);
            }
            self.history.restore(record.history.clone());
            state.record = record;
        }
        for log in self.history.take_forgotten() {
            state.record.checkpoint.forget(&log);
        }
        if state.record.epoch.is_empty() {
            state.record.epoch = nonce();
        }
        state.record.format = FORMAT;
        state.record.owner.clone_from(&self.instance);
        let acquired = self.write_after(&connection, &mut state, revision).await?;
        state.has_held |= acquired;
        Ok(acquired)
    }

    /// Returns when another instance has taken the lease. Other failures show at the source or sink.
    pub async fn hold(&self) {
        loop {
            sleep(RENEWAL).await;
            match self.renew().await {
                Err(error) if error.is::<Lost>() => return,
                Err(error) => tracing::debug!("cannot renew the lease: {error:#}"),
                Ok(_) => {}
            }
        }
    }

    /// Returns the epoch.
    pub async fn renew(&self) -> Result<String> {
        self.update(|record| record.epoch.clone()).await
    }

    /// Writes what was left to the next renewal.
    pub async fn flush(&self) -> Result<()> {
        if self.state.lock().await.revision.is_some() {
            self.renew().await?;
        }
        Ok(())
    }

    pub fn history(&self) -> &History {
        &self.history
    }

    pub async fn has_started(&self, source: &str) -> bool {
        self.state.lock().await.record.started.as_deref() == Some(source)
    }

    pub async fn mark_started(&self, source: String) -> Result<()> {
        self.update(|record| record.started = Some(source)).await
    }

    pub async fn positions(&self) -> Positions {
        self.checkpoint().await.positions
    }

    pub async fn save_positions(&self, positions: Positions) -> Result<()> {
        self.save(Checkpoint {
            positions,
            ..Checkpoint::default()
        })
        .await
    }

    pub async fn progress(&self, filters: &[String]) -> Positions {
        let progress = &mut self.state.lock().await.record.progress;
        if progress.filters != filters {
            *progress = Progress {
                filters: filters.to_vec(),
                positions: Positions::default(),
            };
        }
        progress.positions.clone()
    }

    /// Leaves the write to the next renewal.
    pub async fn record_progress(&self, positions: Positions) {
        self.state.lock().await.record.progress.positions = positions;
    }

    pub(super) async fn checkpoint(&self) -> Checkpoint {
        self.state.lock().await.record.checkpoint.clone()
    }

    pub(super) async fn save(&self, checkpoint: Checkpoint) -> Result<()> {
        self.update(|record| record.checkpoint = checkpoint).await
    }

    /// Leaves the write to the next renewal.
    pub(super) async fn remember(&self, checkpoint: Checkpoint) {
        self.state.lock().await.record.checkpoint = checkpoint;
    }

    async fn update<T>(&self, change: impl FnOnce(&mut Record) -> T) -> Result<T> {
        let connection = self.nats.shared().await?;
        let mut state = self.state.lock().await;
        let result = change(&mut state.record);
        for _ in 0..WRITE_ATTEMPTS {
            let revision = match state.revision {
                Some(revision) => revision,
                None => match self.read(&connection).await? {
                    (_, Some(record)) if record.owner != self.instance => bail!(Lost),
                    (revision, _) => revision,
                },
            };
            if self.write_after(&connection, &mut state, revision).await? {
                return Ok(result);
            }
        }
        bail!("writes to bucket {STATE_BUCKET} keep conflicting")
    }

    /// False if the key has changed since `revision`.
    async fn write_after(
        &self,
        connection: &Connection,
        state: &mut State,
        revision: u64,
    ) -> Result<bool> {
        state.revision = None;
        state.record.history = self.history.snapshot();
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Expected-Last-Subject-Sequence", revision.to_string());
        let record = serde_json::to_vec(&state.record)?;
        match connection
            .store(
                &connection.key_subject(&self.subject),
                headers,
                record.into(),
            )
            .await
        {
            Ok(revision) => state.revision = Some(revision),
            Err(error)
                if matches!(
                    code(&error),
                    Some(codes::WRONG_LAST_SEQUENCE | codes::WRONG_LAST_SEQUENCE_IN_FLIGHT)
                ) => {}
            Err(error) => {
                return Err(error.context(format!("cannot write to bucket {STATE_BUCKET}")));
            }
        }
        Ok(state.revision.is_some())
    }

    async fn read(&self, connection: &Connection) -> Result<(u64, Option<Record>)> {
        let stored = connection
            .get_message(&state_stream(), json!({"last_by_subj": self.subject}))
            .await;
        let stored = unless(codes::STREAM_NOT_FOUND, stored)
            .with_context(|| format!("cannot read bucket {STATE_BUCKET}"))?;
        match stored {
            None => {
                self.create_bucket(connection).await?;
                Ok((0, None))
            }
            Some(None) => Ok((0, None)),
            // A KV client's delete marker.
            Some(Some(stored)) if stored.data.is_empty() => Ok((stored.seq, None)),
            Some(Some(stored)) => {
                let record = serde_json::from_slice::<Record>(&stored.payload()?)
                    .ok()
                    .filter(|record| record.format == FORMAT);
                ensure!(
                    record.is_some(),
                    "{} is corrupt, or was written by a newer weir-bridge",
                    self.subject
                );
                Ok((stored.seq, record))
            }
        }
    }

    async fn create_bucket(&self, connection: &Connection) -> Result<()> {
        let info = connection
            .stream_info(&self.stream)
            .await
            .with_context(|| format!("stream {}", self.stream))?;
        let config = state_stream_config(client::limit(info.config.num_replicas).unwrap_or(1));
        let created = connection
            .call::<IgnoredAny>(format!("STREAM.CREATE.{}", state_stream()), config)
            .await;
        created
            .map(drop)
            .with_context(|| format!("cannot create bucket {STATE_BUCKET}"))
    }
}
