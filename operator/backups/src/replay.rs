//! Assembles one stream's snapshot from its segments and sends it to the restore API.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::progress::Progress;
use client::snapshot::Upload;
use client::{code, codes};
use futures::TryStreamExt as _;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stream_snapshot::{BackupWriter, Entry, PADDING, SequenceSet};

use crate::format::{CONSUMER_ENTRIES, Index, LINEAGE_FIELD, POSITIONS_FIELD, STATE_ENTRY, Stream};
use crate::segment::Messages;
use crate::{Account, Repository};

const CHUNK_BYTES: usize = 512 * 1024;
pub(crate) const CHUNK_BYTES_MAX: usize = 2 * CHUNK_BYTES;
/// Servers give a restore up after about 4 s of silence, so an empty S2 padding chunk bridges slow downloads and
/// segments whose messages were deleted.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(1);

pub(crate) fn count_through(set: &SequenceSet, last_seq: u64) -> u64 {
    let runs = set.runs().take_while(|run| *run.start() <= last_seq);
    runs.map(|run| last_seq.min(*run.end()) - run.start() + 1)
        .sum()
}

/// The estimated size of this many of the stream's messages.
pub(crate) fn bytes_of(stream: &Stream, messages: u64) -> u64 {
    (u128::from(stream.bytes) * u128::from(messages) / u128::from(stream.messages.max(1))) as u64
}

/// The positions of the stream's sources. They are valid only if the stream is restored to its end.
pub(crate) fn positions<'a>(stream: &Stream, index: &'a Index, last_seq: u64) -> Option<&'a Value> {
    Some(&index.positions).filter(|it| !it.is_null() && last_seq == stream.last_seq)
}

/// Sends the stream up to `last_seq`. A restore that fails, or that the caller does not finish, leaves no stream.
pub(crate) async fn replay(
    repository: &Repository,
    account: &Account,
    stream: &Stream,
    index: &Index,
    last_seq: u64,
    chunk_bytes: usize,
) -> Result<Upload> {
    let size = size_of(stream, index, last_seq);
    let mut state = size.clone();
    if index.is_imported && last_seq == stream.last_seq {
        state["weir_created"] = stream.created.as_str().into();
    }
    let begin = |state| Upload::begin(&account.api, &stream.name, index.config.json(), state);
    let upload = match begin(&state).await {
        // nats-server refuses fields that it does not know.
        Err(error) if state != size && code(&error) == Some(codes::INVALID_JSON) => {
            begin(&size).await?
        }
        begun => begun?,
    };
    send(repository, upload, stream, index, last_seq, chunk_bytes).await
}

/// The stream size that a restore request announces.
pub(crate) fn size_of(stream: &Stream, index: &Index, last_seq: u64) -> Value {
    let messages = count_through(&index.live, last_seq);
    json!({"messages": messages, "bytes": bytes_of(stream, messages)})
}

/// Like [`replay`], into a restore that has begun.
pub(crate) async fn send(
    repository: &Repository,
    upload: Upload,
    stream: &Stream,
    index: &Index,
    last_seq: u64,
    chunk_bytes: usize,
) -> Result<Upload> {
    let messages = count_through(&index.live, last_seq);
    let mut state = size_of(stream, index, last_seq);
    let mut sender = Sender {
        upload,
        time_ns: index.taken_ns,
        writer: BackupWriter::default(),
        chunk_bytes,
    };
    state["first_seq"] = stream.first_seq.min(last_seq.saturating_add(1)).into();
    state["last_seq"] = last_seq.into();
    state["consumer_count"] = index.consumers.len().into();
    if let Some(positions) = positions(stream, index, last_seq) {
        state[POSITIONS_FIELD] = positions.clone();
    }
    if !index.lineage.is_null() {
        state[LINEAGE_FIELD] = index.lineage.clone();
    }
    sender
        .file(STATE_ENTRY.to_owned(), state.to_string())
        .await?;
    for (name, consumer) in &index.consumers {
        sender
            .file(
                format!("{CONSUMER_ENTRIES}{name}"),
                rewound(consumer, last_seq)?,
            )
            .await?;
    }

    let segments = stream
        .segments
        .iter()
        .filter(|segment| segment.first_seq <= last_seq);
    let mut segments =
        repository.read_all(segments.map(|segment| segment.object.clone()).collect());
    let mut progress = Progress::new(&stream.name, "restoring", messages, "messages");
    let mut is_live = index.live.cursor();
    let mut sent = 0;
    loop {
        // Only whole S2 chunks are sent after this, so padding may follow.
        sender.send_while(1).await?;
        sender.upload.send(Bytes::from_static(PADDING)).await?;
        let mut segment = match tokio::time::timeout(KEEPALIVE_EVERY, segments.try_next()).await {
            Ok(next) => match next? {
                Some(bytes) => Messages::of(&bytes),
                None => break,
            },
            Err(_) => continue,
        };
        while let Some(message) = segment.read()? {
            if message.seq <= last_seq && is_live(message.seq..=message.seq) {
                sender.writer.add(&message);
                sent += 1;
                if sender.writer.ready_bytes() >= CHUNK_BYTES {
                    sender.send_while(1).await?;
                    progress.set(sent);
                }
            }
        }
    }
    ensure!(
        sent == messages,
        "the backup holds {sent} of its {messages} messages"
    );
    sender.writer.finish();
    sender.send_while(1).await?;
    Ok(sender.upload)
}

/// Rewinds a consumer so that it has seen nothing after `last_seq`.
fn rewound(consumer: &RawValue, last_seq: u64) -> Result<String> {
    let mut consumer: Value = serde_json::from_str(consumer.get())?;
    // A consumer with per-key order, fairness or priorities has its exact state beside the standard one.
    for pointer in ["/state", "/state/weir_scheduled", "/state/weir_backlogged"] {
        if let Some(state) = consumer.pointer_mut(pointer) {
            rewind(state, last_seq);
        }
    }
    Ok(consumer.to_string())
}

/// The broker drops the lanes and holds above `delivered`.
fn rewind(state: &mut Value, last_seq: u64) {
    for pointer in [
        "/delivered/stream_seq",
        "/ack_floor/stream_seq",
        "/last_per_subject_until",
    ] {
        if let Some(seq) = state
            .pointer_mut(pointer)
            .filter(|seq| seq.as_u64() > Some(last_seq))
        {
            *seq = last_seq.into();
        }
    }
    for field in ["pending", "redelivered"] {
        if let Some(Value::Object(by_seq)) = state.get_mut(field) {
            by_seq.retain(|seq, _| seq.parse().is_ok_and(|seq: u64| seq <= last_seq));
        }
    }
}

struct Sender {
    upload: Upload,
    /// The timestamp of the snapshot's files.
    time_ns: i64,
    writer: BackupWriter,
    chunk_bytes: usize,
}

impl Sender {
    async fn file(&mut self, name: String, content: String) -> Result<()> {
        self.writer.add(&Entry {
            name: name.into(),
            time_ns: self.time_ns,
            payload: content.into(),
            ..Entry::default()
        });
        self.send_while(CHUNK_BYTES).await
    }

    /// Sends chunks while at least this many bytes are ready.
    async fn send_while(&mut self, ready_bytes: usize) -> Result<()> {
        while self.writer.ready_bytes() >= ready_bytes {
            let chunk = self.writer.take(self.chunk_bytes);
            self.upload.send(chunk).await?;
        }
        Ok(())
    }
}
