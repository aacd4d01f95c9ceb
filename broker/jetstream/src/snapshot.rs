//! Backups of streams: what is in them, and in which order.
//!
//! First comes what the stream holds, as a file, then each consumer with what it has delivered, then the
//! messages. The configuration of the stream is not in it: who makes a backup gets it beside, and names it
//! when restoring. This is the form of nats-server 2.15, so that backups of either server restore into both.
//! Backups of nats-server 2.10 to 2.14 are only read; see [`stream_snapshot::legacy`].
//!
//! [`Contents`] tells what to write; [`Restoring`] judges what is read and turns it into commands.

mod consumer;
mod restoring;

use std::collections::VecDeque;

use bytes::Bytes;
use messages::{ReadLimits, StoredMessage};
use serde::{Deserialize, Serialize};
use stream_snapshot::{Entry, RETAINED_ENTRY, SequenceSet};

use crate::api::stream::{InfoRequest, StreamState};
use crate::config::StreamConfig;
use crate::stream::lineages::{history_keys, origin_key};
use crate::stream::{Position, StreamMachine};

pub use restoring::{RestoreError, Restoring};

use consumer::ConsumerFile;

const STATE_FILE: &str = "state.json";
const CONSUMERS: &str = "consumers/";
/// Runs of sequences that are listed while the stream is locked. Messages after them are sent.
const RETAINED_RUNS_MAX: usize = 1 << 20;
/// Messages of an incremental backup that are read together with the state. A small one is thus consistent however
/// fast the stream changes.
const FIRST_BATCH: ReadLimits = ReadLimits {
    messages_max: 4096,
    bytes_max: 1024 * 1024,
};

#[derive(Serialize)]
struct StateFile<'a> {
    #[serde(flatten)]
    state: &'a StreamState,
    /// An extension, which nats-server ignores.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    weir_positions: Vec<SourcePosition>,
    /// Another one. Unlike the positions, it holds for a backup that is restored only in part.
    weir_lineage: Vec<SourcePosition>,
}

/// An entry among a stream's positions. A source's last message has its position too, but the stream may have removed that.
#[derive(Debug, Serialize, Deserialize)]
struct SourcePosition {
    source: String,
    seq: u64,
    identity: String,
}

impl SourcePosition {
    fn all(stream: &StreamMachine, keys: Vec<String>) -> Vec<SourcePosition> {
        let positions = keys.into_iter().filter_map(|source| {
            let Position { seq, identity } = stream.position_entry(&source)?;
            Some(SourcePosition {
                source,
                seq,
                identity,
            })
        });
        positions.collect()
    }
}

/// The entries that say how far the sources were copied.
fn position_keys(config: &StreamConfig) -> Vec<String> {
    let sources = config.sources.iter().map(|source| source.key());
    sources.flat_map(|key| [origin_key(&key), key]).collect()
}

/// What a backup begins with, as it was at one moment, and which messages follow.
pub struct Contents {
    /// What the stream held then.
    pub state: StreamState,
    /// The sequence from which messages follow the entries.
    pub next_seq: u64,
    /// Entries that are not written yet.
    files: VecDeque<Entry>,
}

impl Contents {
    /// Of the stream as it is now, with or without its consumers.
    pub fn of(stream: &StreamMachine, with_consumers: bool, now_ns: i64) -> Contents {
        let (_, mut state) = stream.info_state(&InfoRequest::default());
        let last_seq = state.last_seq;
        let consumers = stream.public_consumers().filter(|_| with_consumers);
        let consumers = consumers.map(|(name, consumer)| {
            let state = consumer.state.shifted(stream.timeline().offset_ns());
            let config = consumer.config.clone().with_replicas_of(stream.config());
            let file = ConsumerFile::of(&config, &state, last_seq);
            text_entry(format!("{CONSUMERS}{name}"), now_ns, &file)
        });
        let mut files: VecDeque<Entry> = consumers.collect();
        state.consumer_count = files.len();
        let file = StateFile {
            state: &state,
            weir_positions: SourcePosition::all(stream, position_keys(stream.config())),
            weir_lineage: SourcePosition::all(stream, history_keys(stream.config())),
        };
        files.push_front(text_entry(STATE_FILE.to_owned(), now_ns, &file));
        state.consumer_count = stream.consumers().public_len();
        Contents {
            next_seq: state.first_seq,
            state,
            files,
        }
    }

    /// Lists the messages up to `after_seq` instead of sending them. The last of them is still sent: its time shows
    /// the client whether this is the history that it has.
    pub fn skip_through(&mut self, stream: &StreamMachine, after_seq: u64) {
        let store = stream.store();
        let end = after_seq.min(self.state.last_seq);
        let mut start = self.state.first_seq.max(1);
        let mut retained = SequenceSet::default();
        let mut last_run = None;
        let gaps = store.deleted().take_while(|gap| *gap.start() <= end);
        for gap in gaps
            .chain(std::iter::once(end + 1..=end + 1))
            .take(RETAINED_RUNS_MAX)
        {
            if start < *gap.start()
                && let Some((first, last)) = last_run.replace((start, gap.start() - 1))
            {
                retained.push(first..=last);
            }
            start = start.max(gap.end() + 1);
        }
        if let Some((first, last)) = last_run {
            retained.push(first..=last - 1);
            self.next_seq = last;
        }
        self.files.push_back(Entry {
            name: Bytes::from_static(RETAINED_ENTRY.as_bytes()),
            payload: retained.to_bytes().into(),
            ..Entry::default()
        });
        // What cannot be read now is fetched from the archive, or reported, when its turn comes.
        for message in store
            .read_batch(self.next_seq, FIRST_BATCH)
            .unwrap_or_default()
        {
            self.next_seq = message.seq + 1;
            self.files.push_back(message_entry(message));
        }
    }

    /// The next entry that was read together with the state.
    pub fn next_file(&mut self) -> Option<Entry> {
        self.files.pop_front()
    }
}

/// A message as a backup holds it.
pub fn message_entry(message: StoredMessage) -> Entry {
    Entry {
        name: message.subject,
        time_ns: message.time_ns,
        seq: message.seq,
        headers: message.headers,
        payload: message.payload,
    }
}

fn text_entry(name: String, now_ns: i64, content: &impl Serialize) -> Entry {
    Entry {
        name: name.into(),
        time_ns: now_ns,
        payload: Bytes::from(crate::json::to_vec(content)),
        ..Entry::default()
    }
}

#[cfg(test)]
mod tests;
