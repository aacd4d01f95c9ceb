//! Finds out what one replica of a stream holds.
//!
//! After a clean stop the index says so. Otherwise the index is the starting point, and the later records of the blocks
//! and of the Raft log are applied to it.

use std::ops::RangeInclusive;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use jetstream::StreamConfig;
use jetstream::timestamp::Timestamp;
use serde_json::{Map, Value};
use stream_snapshot::legacy::{FILE_BYTES_MAX, Index, Record};
use stream_snapshot::{Entry, SequenceSet};

use crate::error::{AtPath as _, Error};
use crate::folder::{Folder, read_file};
use crate::inventory::{StreamReplica, StreamState};
use crate::live::{Limits, Live, stored_size};
use crate::messages::Messages;
use crate::raft::{Log, Position};
use crate::sequences::Sequences;
use crate::sources::Positions;
use crate::stream_log::{Command, Decoder};

/// The most that is held in memory of the messages that only the Raft log has.
const LOGGED_BYTES_MAX: u64 = 256 << 20;
/// A configuration that was written this soon after the stream's creation is its first.
const CREATION_NS: i64 = 1_000_000_000;

/// The replica has no consumers yet.
pub(crate) fn read(folder: &Folder, log: Option<&Log>) -> Result<(StreamReplica, Messages), Error> {
    let path = folder.path.join("meta.inf");
    let mut fields: Map<String, Value> =
        serde_json::from_slice(&folder.configuration()?).at(&path)?;
    let created = fields.remove("Created");
    let mut replica = StreamReplica {
        created: created
            .and_then(|it| it.as_str().map(str::to_owned))
            .unwrap_or_default(),
        config: Value::Object(fields),
        ..StreamReplica::default()
    };
    let config: StreamConfig = serde_json::from_value(replica.config.clone())
        .map_err(|error| format!("unsupported configuration: {error}"))
        .at(&path)?;
    let stored = Stored::open(folder)?;
    let mut outline = log.map(outline).transpose()?.unwrap_or_default();
    replica.position = outline.position;
    replica.deleted = Sequences::of(std::mem::take(&mut outline.deleted));
    if stored.is_complete && !outline.has_commands && config.sources.is_empty() {
        let blocks = stored.indexed_blocks.into_iter();
        let messages = Messages::new(folder.clone(), stored.live, blocks, None, Vec::new())?;
        replica.state = StreamState::of(&messages, stored.bytes, stored.last_seq);
        replica.last_time_ns = stored.last_time_ns;
        return Ok((replica, messages));
    }
    let mut history = History::new(folder, &config, &outline)?;
    if !history.read_blocks(&stored, true)? {
        history = History::new(folder, &config, &outline)?;
        history.read_blocks(&stored, false)?;
    }
    if let Some(log) = log {
        history.read_log(log)?;
    }
    let messages = history.finish(&stored, &mut replica)?;
    Ok((replica, messages))
}

/// The blocks, and what the index knows of them.
#[derive(Default)]
struct Stored {
    blocks: Vec<u32>,
    indexed_blocks: Vec<(u32, u64)>,
    live: SequenceSet,
    bytes: u64,
    last_seq: u64,
    last_time_ns: i64,
    /// Nothing was appended since the index was written.
    is_current: bool,
    /// The index is current, and no block was deleted since it was written.
    is_complete: bool,
}

impl Stored {
    fn open(folder: &Folder) -> Result<Stored, Error> {
        let blocks = folder.block_numbers()?;
        let Some(index) = folder.index()? else {
            return Ok(Stored {
                blocks,
                ..Stored::default()
            });
        };
        let is_current = match blocks.last() {
            Some(last) => index.is_current(*last, &folder.block_content(*last)?),
            None => false,
        };
        let exists = |(number, _): (u32, u64)| blocks.binary_search(&number).is_ok();
        Ok(Stored {
            is_current,
            is_complete: is_current && index.blocks().all(exists),
            indexed_blocks: index.blocks().collect(),
            bytes: index.bytes(),
            last_seq: index.last_seq(),
            last_time_ns: index.last_time_ns(),
            live: live_sequences(index),
            blocks,
        })
    }

    /// The first indexed block that is missing although it held several live messages. Removing those would have
    /// appended a record, unless they expired.
    fn lost_block(&self) -> Option<u32> {
        let mut after_seq = 0;
        self.indexed_blocks.iter().find_map(|(number, last_seq)| {
            let first_seq = std::mem::replace(&mut after_seq, *last_seq) + 1;
            let runs = self.live.runs();
            let runs = runs.flat_map(|run| first_seq.max(*run.start())..=*last_seq.min(run.end()));
            let is_absent = self.is_current && self.blocks.binary_search(number).is_err();
            (is_absent && runs.take(2).count() == 2).then_some(*number)
        })
    }
}

fn live_sequences(index: Index) -> SequenceSet {
    let (mut live, mut next_seq, last_seq) = (SequenceSet::default(), 1, index.last_seq());
    for removed in index.removals() {
        live.push(next_seq..=removed.start() - 1);
        next_seq = removed.end() + 1;
    }
    live.push(next_seq..=last_seq);
    live
}

/// What must be known of the Raft log before the blocks are read.
#[derive(Default)]
struct Outline {
    position: Position,
    deleted: Vec<RangeInclusive<u64>>,
    has_commands: bool,
    purges_subjects: bool,
}

fn commands(
    log: &Log,
    mut visit: impl FnMut(Command) -> Result<(), String>,
) -> Result<Position, Error> {
    let mut decoder = Decoder::default();
    log.replay(|item| decoder.decode(item)?.into_iter().try_for_each(&mut visit))
}

fn outline(log: &Log) -> Result<Outline, Error> {
    let mut outline = Outline::default();
    outline.position = commands(log, |command| {
        outline.has_commands |= !matches!(command, Command::Snapshot { .. });
        match command {
            Command::Delete(seq) => outline.deleted.push(seq..=seq),
            Command::Purge {
                filter,
                through_seq,
            } if filter.is_empty() => outline.deleted.push(1..=through_seq),
            Command::Purge { .. } => outline.purges_subjects = true,
            _ => {}
        }
        Ok(())
    })?;
    Ok(outline)
}

/// A stream while its history is repeated.
struct History<'a> {
    folder: &'a Folder,
    config: &'a StreamConfig,
    /// The time at which the configuration was written. Earlier messages may have been subject to other limits.
    configured_ns: i64,
    /// Whether a message after that time was appended.
    has_limits: bool,
    live: Live,
    positions: Positions,
    last_seq: u64,
    /// The newest message, even if it was removed.
    newest: Entry,
    blocks: Vec<(u32, u64)>,
    /// The latest time in a tombstone, which is that of its message.
    deleted_time_ns: i64,
    torn_bytes: usize,
    logged: Vec<Entry>,
}

impl<'a> History<'a> {
    fn new(folder: &'a Folder, config: &'a StreamConfig, outline: &Outline) -> Result<Self, Error> {
        let path = folder.path.join("meta.inf");
        let modified = path.metadata().and_then(|it| it.modified()).at(&path)?;
        let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        let path = folder.path.join("sources.db");
        let positions = read_file(&path, FILE_BYTES_MAX)?.map(|it| Positions::parse(&it));
        let positions = positions.transpose();
        Ok(History {
            folder,
            config,
            configured_ns: i64::try_from(modified.as_nanos()).unwrap_or(i64::MAX),
            has_limits: false,
            live: Live::new(Limits::of(config), outline.purges_subjects),
            positions: positions
                .map_err(|it| Error::needs_recovery(&path, it))?
                .unwrap_or_default(),
            last_seq: config.first_seq.saturating_sub(1),
            newest: Entry::default(),
            blocks: Vec::new(),
            deleted_time_ns: 0,
            torn_bytes: 0,
            logged: Vec::new(),
        })
    }

    /// With `counts_erased`, an erased message counts towards the limits until its tombstone, so what it displaced stays
    /// removed. Returns false if one has no tombstone: it has then displaced too much.
    fn read_blocks(&mut self, stored: &Stored, counts_erased: bool) -> Result<bool, Error> {
        let (folder, config) = (self.folder, self.config);
        let expires = config.max_age_ns > 0 || config.allow_msg_ttl;
        if let Some(number) = stored.lost_block().filter(|_| !expires) {
            return Err(Error::new(&folder.block_path(number), "file is missing"));
        }
        let (mut is_indexed, mut stored_seq) = (stored.live.cursor(), 0);
        let mut erased = Vec::new();
        for number in &stored.blocks {
            let may_be_torn = !stored.is_current && Some(number) == stored.blocks.last();
            self.torn_bytes = folder.read_block(*number, may_be_torn, |record| {
                match record {
                    Record::Tombstone { seq, time_ns } => {
                        self.deleted_time_ns = self.deleted_time_ns.max(time_ns);
                        self.live.remove(seq);
                        self.last_seq = self.last_seq.max(seq);
                    }
                    Record::Erased { seq, bytes } => {
                        let is_replayed = seq > stored_seq.max(stored.last_seq) && self.has_limits;
                        if counts_erased
                            && is_replayed
                            && bytes > 0
                            && self.live.add_erased(seq, bytes)
                        {
                            erased.push(seq);
                        }
                        stored_seq = stored_seq.max(seq);
                    }
                    // nats-server also passes over a sequence that it has stored twice.
                    Record::Message(message) if message.seq <= stored_seq => {}
                    Record::Message(message) => {
                        stored_seq = message.seq;
                        if message.seq > stored.last_seq {
                            self.append(&message);
                        } else if is_indexed(message.seq..=message.seq) {
                            self.live.add(&message);
                        }
                        self.observe(message);
                    }
                }
                Ok(())
            })?;
            self.blocks.push((*number, stored_seq));
        }
        self.last_seq = self.last_seq.max(stored_seq);
        if stored.is_current {
            self.last_seq = self.last_seq.max(stored.last_seq);
        }
        Ok(erased
            .into_iter()
            .all(|seq| self.live.run_of(seq).is_none()))
    }

    fn append(&mut self, message: &Entry) {
        if !self.has_limits && message.time_ns > self.configured_ns {
            self.has_limits = true;
            self.live.trim();
        }
        self.live.add(message);
        if self.has_limits {
            self.live.apply_limits(message);
        }
    }

    fn observe(&mut self, message: Entry) {
        if !self.config.sources.is_empty() {
            self.positions.observe(&message);
        }
        self.newest = message;
    }

    fn read_log(&mut self, log: &Log) -> Result<(), Error> {
        let (mut rejected, mut logged_bytes) = (0, 0);
        let needs_recovery = |problem| Error::needs_recovery(&log.folder.path, problem).reason;
        commands(log, |command| {
            match command {
                Command::Snapshot { rejected: count } => rejected = count,
                Command::Delete(seq) => self.live.remove(seq),
                Command::Skip(seq) => self.last_seq = self.last_seq.max(seq),
                Command::Purge {
                    filter,
                    through_seq,
                } => self.live.purge(&filter, through_seq),
                Command::Message(mut message) => {
                    if message.time_ns == self.newest.time_ns && self.logged.is_empty() {
                        rejected = message.seq.saturating_sub(self.newest.seq);
                    }
                    message.seq = message.seq.saturating_sub(rejected);
                    let is_older = message.time_ns <= self.newest.time_ns && self.logged.is_empty();
                    if message.seq <= self.last_seq || is_older && !message.name.is_empty() {
                        return Ok(());
                    }
                    logged_bytes += stored_size(&message);
                    if message.seq - 1 > self.last_seq || logged_bytes > LOGGED_BYTES_MAX {
                        return Err(needs_recovery("the stream is far behind its Raft log"));
                    }
                    rejected += u64::from(!self.append_logged(message)?);
                }
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Returns false for a publish that nats-server 2.11 logs first and rejects later.
    fn append_logged(&mut self, mut message: Entry) -> Result<bool, String> {
        if message.name.is_empty() {
            self.last_seq = message.seq;
            return Ok(true);
        }
        if let Some(transform) = &self.config.subject_transform {
            let source = Some(&*transform.src).filter(|it| !it.is_empty());
            let transform = subject::Transform::stored(source.unwrap_or(">"), &transform.dest);
            let subject = transform
                .map_err(|error| error.to_string())?
                .apply(&message.name, message.seq);
            message.name = subject.map_or(message.name, Bytes::from);
        }
        let header = |name| wire::headers::get(&message.headers, name);
        let last_id = wire::headers::get(&self.newest.headers, "Nats-Msg-Id");
        let is_copy = self.config.mirror.is_some() || header("Nats-Stream-Source").is_some();
        let is_expected = header("Nats-Expected-Last-Sequence")
            .is_none_or(|seq| seq == self.last_seq.to_string().as_bytes())
            && header("Nats-Expected-Last-Msg-Id").is_none_or(|id| Some(id) == last_id)
            && (header("Nats-Rollup").is_none() || self.config.allow_rollup_hdrs);
        if !((is_copy || is_expected) && self.live.admits(&message)) {
            return Ok(false);
        }
        self.last_seq = message.seq;
        self.append(&message);
        self.logged.push(message.clone());
        self.observe(message);
        Ok(true)
    }

    fn finish(mut self, stored: &Stored, replica: &mut StreamReplica) -> Result<Messages, Error> {
        let path = &self.folder.path;
        if self.last_seq < stored.live.last() {
            let problem = format!(
                "the blocks end at sequence {}, but the index has messages up to {}",
                self.last_seq,
                stored.live.last()
            );
            return Err(Error::new(path, problem));
        }
        let header = |name| wire::headers::get(&self.newest.headers, name);
        let is_in_batch =
            header("Nats-Batch-Id").is_some() && header("Nats-Batch-Commit").is_none();
        let is_own = self.config.allow_atomic && header("Nats-Stream-Source").is_none();
        if is_own && is_in_batch && !stored.is_current && self.newest.seq == self.last_seq {
            return Err(Error::needs_recovery(
                path,
                "an atomic batch is stored in part",
            ));
        }
        self.live.trim();
        let mut live = SequenceSet::default();
        self.live.runs().for_each(|run| _ = live.push(run));
        replica.logged_messages = self.logged.len() as u64;
        replica.torn_bytes = self.torn_bytes as u64;
        let torn_block = stored
            .blocks
            .last()
            .copied()
            .filter(|_| self.torn_bytes > 0);
        let blocks = self.blocks.into_iter();
        let messages = Messages::new(self.folder.clone(), live, blocks, torn_block, self.logged)?;
        let last_seq = self.last_seq.max(stored.last_seq);
        replica.state = StreamState::of(&messages, messages.verify()?, last_seq);
        replica.last_time_ns = stored
            .last_time_ns
            .max(self.deleted_time_ns)
            .max(self.newest.time_ns);
        let created_ns = Timestamp::parse(&replica.created).map_or(0, |it| it.0);
        let is_first = self.configured_ns
            < created_ns
                .saturating_add(CREATION_NS)
                .min(replica.last_time_ns);
        let is_unchanged = is_first || self.configured_ns < self.newest.time_ns;
        replica.sources = self.positions.finish(self.config, replica, is_unchanged);
        Ok(messages)
    }
}

#[cfg(test)]
mod tests;
