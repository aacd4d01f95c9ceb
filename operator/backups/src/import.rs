//! Writes a backup from the files of a stopped nats-server.

use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::progress::Progress;
use futures::StreamExt as _;
use nats_store::{Messages, PlannedStream};
use serde_json::Value;
use serde_json::value::RawValue;
use stream_snapshot::BackupWriter;

use crate::Repository;
use crate::format::{Index, Manifest, Segment, Selection, Stream, new_id, now_ns};
use crate::repository::Uploads;
use crate::safety::protected_series;

/// Batches that are read at once, each by a thread. With their size, this bounds memory.
const READERS_MAX: usize = 4;

/// A backup in progress. It does not exist before [`Import::commit`]. Run it within a [`Repository::session`].
pub struct Import {
    repository: Repository,
    manifest: Manifest,
    uploads: Uploads,
}

/// The messages of one batch, as a segment.
#[derive(Default)]
struct Encoded {
    content: Bytes,
    messages: u64,
    first_seq: u64,
    last_seq: u64,
    newest_ns: i64,
}

/// Compression would be most of the work, so a stream stays as compressed as it was.
fn encode(
    messages: &Messages,
    batch: usize,
    is_compressed: bool,
) -> Result<Encoded, nats_store::Error> {
    let mut writer = match is_compressed {
        true => BackupWriter::default(),
        false => BackupWriter::uncompressed(messages.file_bytes(batch) as usize + 4096),
    };
    let mut encoded = Encoded::default();
    messages.read(batch, |message| {
        writer.add(message);
        if encoded.messages == 0 {
            (encoded.first_seq, encoded.newest_ns) = (message.seq, message.time_ns);
        }
        encoded.messages += 1;
        encoded.last_seq = message.seq;
        encoded.newest_ns = encoded.newest_ns.max(message.time_ns);
    })?;
    writer.finish();
    encoded.content = writer.take(usize::MAX);
    Ok(encoded)
}

impl Import {
    pub async fn begin(repository: &Repository, series: &str) -> Result<Import> {
        ensure!(
            protected_series(series).is_none(),
            "the name of series {series} is reserved for the backups that restores take"
        );
        crate::ownership::ensure_unowned(repository, series).await?;
        repository.lock().await?;
        let id = new_id();
        Ok(Import {
            repository: repository.clone(),
            uploads: Uploads::begin(repository, &id, series, "").await?,
            manifest: Manifest {
                id,
                series: series.to_owned(),
                source: String::new(),
                history: None,
                owner: None,
                scrub: None,
                selection: Some(Selection {
                    tenants: true,
                    ..Selection::default()
                }),
                missing: Vec::new(),
                started_ns: now_ns(),
                finished_ns: 0,
                written_bytes: 0,
                keys: None,
                streams: Vec::new(),
                policies: Default::default(),
                is_encrypted: false,
            },
        })
    }

    /// Adds a stream to this account of the backup. One without messages needs no files.
    pub async fn add(
        &mut self,
        account: &str,
        stream: &PlannedStream,
        messages: Option<Arc<Messages>>,
    ) -> Result<()> {
        let (state, is_compressed) = (stream.state, stream.config["compression"] == "s2");
        let batches = messages
            .iter()
            .flat_map(|it| (0..it.batch_count()).map(|batch| (it.clone(), batch)));
        let reads = futures::stream::iter(Vec::from_iter(batches)).map(|(messages, batch)| {
            tokio::task::spawn_blocking(move || encode(&messages, batch, is_compressed))
        });
        let mut reads = reads.buffered(READERS_MAX);
        let mut progress = Progress::new(&stream.label(), "importing", state.messages, "messages");
        let (mut segments, mut done) = (Vec::new(), 0);
        while let Some(read) = reads.next().await {
            let encoded = read??;
            // A conversion can leave out a whole batch.
            if encoded.messages == 0 {
                continue;
            }
            segments.push(Segment {
                object: self.uploads.add(encoded.content).await?,
                messages: encoded.messages,
                first_seq: encoded.first_seq,
                last_seq: encoded.last_seq,
                newest_ns: encoded.newest_ns,
            });
            done += encoded.messages;
            progress.set(done);
        }
        let index = index_of(stream, messages.as_deref())?;
        self.manifest.streams.push(Stream {
            account: account.to_owned(),
            name: stream.name.clone(),
            created: stream.created.clone(),
            incarnation: None,
            forked_from: None,
            messages: state.messages,
            bytes: state.bytes,
            first_seq: state.first_seq,
            last_seq: state.last_seq,
            origin_seq: None,
            index: self.uploads.add(index.into()).await?,
            segments,
        });
        Ok(())
    }

    pub async fn commit(mut self) -> Result<Manifest> {
        self.manifest.written_bytes = self.uploads.flush().await?;
        self.manifest.streams.sort_by_cached_key(Stream::label);
        self.manifest.finished_ns = now_ns();
        crate::create::commit(&self.repository, self.manifest).await
    }
}

fn index_of(stream: &PlannedStream, messages: Option<&Messages>) -> serde_json::Result<Vec<u8>> {
    let consumers = stream.consumers.iter();
    let consumers = consumers.map(|it| Ok((it.name.clone(), RawValue::from_string(it.file())?)));
    serde_json::to_vec(&Index {
        config: stream.config.clone().into(),
        consumers: consumers.collect::<serde_json::Result<_>>()?,
        live: messages.map(|it| it.live().clone()).unwrap_or_default(),
        positions: stream.positions(),
        lineage: Value::Null,
        taken_ns: 0,
        is_imported: stream.keeps_sequences(),
    })
}
