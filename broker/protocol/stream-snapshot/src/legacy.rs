//! Backups of nats-server 2.10 to 2.14: a tar archive of the stream's directory.
//!
//! The archive holds `meta.inf`, the message blocks in order, `msgs/index.db` and the consumers. Blocks still contain
//! deleted messages, and what tells of a deletion comes later: a tombstone in any later block, or the index. So
//! messages are handed out as they are read, and [`Part::Removed`] withdraws them afterwards.
//!
//! The parsers of single files are public, because a store of nats-server consists of the same files.

mod block;
mod consumer;
mod index;
mod settings;
mod tar;

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use highway::{HighwayHash, HighwayHasher, Key};
use primitives::varint;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::entry::Entry;
use crate::error::Error;
pub use block::{Block, Record, TRUNCATED};
pub use consumer::{ConsumerState, Delivery, Sequences};
pub use consumer::{config as consumer_config, state as consumer_state};
pub use index::Index;
use index::IndexReader;
use tar::{Piece, Tar};

/// Most ranges in one [`Part::Removed`].
pub const REMOVED_RANGES_MAX: usize = 1024;
/// Most bytes of a file that is held in memory: a full block followed by the largest message.
pub const FILE_BYTES_MAX: usize = 80 * 1024 * 1024;
pub const CHECKSUM_BYTES: usize = 8;

/// What a backup tells, in the order in which it must be applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    Begin,
    Message(Entry),
    /// Messages with these sequences were deleted. A range may include sequences that were never handed out.
    Removed(Vec<RangeInclusive<u64>>),
    /// The stream's last sequence. No messages follow.
    LastSeq(u64),
    Consumer {
        name: String,
        /// In the API's form.
        config: Value,
        state: ConsumerState,
    },
}

/// Whether decompressed bytes begin like such a backup; `None` if there are too few to tell.
pub(crate) fn is_legacy(bytes: &[u8]) -> Option<bool> {
    let starts: [&[u8]; 2] = [b"PaxHeaders.", b"meta.inf\0"];
    let agrees = |start: &&[u8]| bytes.iter().zip(*start).all(|(a, b)| a == b);
    match starts.into_iter().find(agrees) {
        Some(start) => (bytes.len() >= start.len()).then_some(true),
        None => Some(false),
    }
}

/// The checksum of one file, whose key is derived from a name.
#[derive(Clone)]
pub struct Checksum(HighwayHasher);

impl Checksum {
    pub fn new(name: &str) -> Checksum {
        let digest = Sha256::digest(name);
        let (words, _) = digest.as_chunks::<8>();
        let key = std::array::from_fn(|index| u64::from_le_bytes(words[index]));
        Checksum(HighwayHasher::new(Key(key)))
    }

    fn add(&mut self, bytes: &[u8]) {
        self.0.append(bytes);
    }

    fn matches(self, stored: &[u8]) -> bool {
        self.0.finalize64().to_le_bytes() == stored
    }

    pub fn of(mut self, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
        self.add(bytes);
        self.0.finalize64().to_le_bytes()
    }
}

struct Stream {
    name: String,
    /// Whether a new message can remove an older one of its subject.
    replaces_messages: bool,
}

#[derive(Default)]
pub(crate) struct LegacyReader {
    tar: Tar,
    /// The file that is being read, and its content so far.
    path: String,
    content: BytesMut,
    stream: Option<Stream>,
    block: Option<Block>,
    block_numbers: BTreeSet<u32>,
    tombstones: Vec<u64>,
    index_reader: Option<IndexReader>,
    index: Option<Index>,
    /// What the index removes, once all blocks are read.
    removals: Option<index::Removals>,
    /// Highest sequence of a record that is no tombstone.
    stored_seq: u64,
    /// Highest sequence of any record.
    known_seq: u64,
    has_all_messages: bool,
    /// The consumer whose state comes next.
    consumer: Option<(String, Value)>,
    ready: VecDeque<Part>,
    has_ended: bool,
}

impl LegacyReader {
    /// The next part, taking from `input` what that needs.
    pub(crate) fn next_part(&mut self, input: &mut BytesMut) -> Result<Option<Part>, Error> {
        loop {
            if let Some(part) = self.next_of_block()? {
                return Ok(Some(part));
            }
            let removals = self.removals.iter_mut().flatten();
            let ranges: Vec<_> = removals.take(REMOVED_RANGES_MAX).collect();
            if !ranges.is_empty() {
                return Ok(Some(Part::Removed(ranges)));
            }
            self.removals = None;
            if let Some(part) = self.ready.pop_front() {
                return Ok(Some(part));
            }
            match self.tar.next_piece(input)? {
                None => return Ok(None),
                Some(Piece::Begin(path)) => self.begin_file(path)?,
                Some(Piece::Content(bytes)) => self.add_content(&bytes)?,
                Some(Piece::End) => self.end_file()?,
                Some(Piece::EndOfArchive) => {
                    self.expect_no_consumer()?;
                    self.end_messages()?;
                    self.has_ended = true;
                }
            }
        }
    }

    pub(crate) fn buffered_bytes(&self) -> u64 {
        self.content.len() as u64
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    fn next_of_block(&mut self) -> Result<Option<Part>, Error> {
        while let Some(block) = &mut self.block {
            match block.next_record() {
                Err(reason) => return Err(self.corrupt(reason)),
                Ok(None) => {
                    self.block = None;
                    self.tombstones.sort_unstable();
                    let runs = self.tombstones.chunk_by(|a, b| b - a <= 1);
                    let ranges: Vec<_> = runs.map(|run| run[0]..=run[run.len() - 1]).collect();
                    let parts = ranges.chunks(REMOVED_RANGES_MAX);
                    self.ready
                        .extend(parts.map(|ranges| Part::Removed(ranges.to_vec())));
                    self.tombstones.clear();
                }
                Ok(Some(Record::Tombstone { seq, .. })) => {
                    self.known_seq = self.known_seq.max(seq);
                    if seq <= self.stored_seq {
                        self.tombstones.push(seq);
                    }
                }
                Ok(Some(Record::Erased { seq, .. })) => self.stored(seq),
                // nats-server also passes over a sequence that it has stored twice.
                Ok(Some(Record::Message(entry))) if entry.seq <= self.stored_seq => {}
                Ok(Some(Record::Message(entry))) => {
                    self.stored(entry.seq);
                    return Ok(Some(Part::Message(entry)));
                }
            }
        }
        Ok(None)
    }

    fn stored(&mut self, seq: u64) {
        self.stored_seq = self.stored_seq.max(seq);
        self.known_seq = self.known_seq.max(seq);
    }

    fn begin_file(&mut self, path: String) -> Result<(), Error> {
        self.path = path;
        if self.path == "msgs/index.db" {
            self.index_reader = Some(IndexReader::new(Checksum::new(&self.stream()?.name)));
        } else if self.path.starts_with("obs/") {
            self.end_messages()?;
        }
        Ok(())
    }

    fn add_content(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let added = match &mut self.index_reader {
            Some(reader) => reader.push(bytes),
            None if self.content.len() + bytes.len() > FILE_BYTES_MAX => Err("file is too large"),
            None => {
                self.content.extend_from_slice(bytes);
                Ok(())
            }
        };
        added.map_err(|reason| self.corrupt(reason))
    }

    fn end_file(&mut self) -> Result<(), Error> {
        let content = std::mem::take(&mut self.content).freeze();
        if let Some(reader) = self.index_reader.take() {
            self.index = Some(reader.finish().map_err(|reason| self.corrupt(reason))?);
            return Ok(());
        }
        let path = self.path.clone();
        match path.split('/').collect::<Vec<_>>()[..] {
            ["errors.txt"] => {
                let text = String::from_utf8_lossy(&content[..content.len().min(200)]);
                Err(Error::Unfinished(text.into_owned()))
            }
            ["meta.inf"] => self.read_stream(&content),
            ["msgs", file] => match file.strip_suffix(".blk") {
                Some(number) => self.read_block(number, content),
                None if file.ends_with(".idx") => Err(Error::TooOld),
                None => Ok(()),
            },
            ["obs", name, "meta.inf"] => {
                self.expect_no_consumer()?;
                let config = consumer::config(&content).map_err(|reason| self.corrupt(reason))?;
                self.consumer = Some((name.to_owned(), config));
                Ok(())
            }
            ["obs", name, "o.dat"] => {
                let consumer = self.consumer.take().filter(|(known, _)| known == name);
                let (name, config) =
                    consumer.ok_or_else(|| self.corrupt("the consumer has no meta.inf"))?;
                let state = consumer::state(&content).map_err(|reason| self.corrupt(reason))?;
                self.ready.push_back(Part::Consumer {
                    name,
                    config,
                    state,
                });
                Ok(())
            }
            // `meta.sum` is computed for the backup, so it adds nothing to the checksums of the compression.
            _ => Ok(()),
        }
    }

    fn read_stream(&mut self, content: &[u8]) -> Result<(), Error> {
        let config = Value::Object(settings::read(content).unwrap_or_default());
        let name = config["name"].as_str().filter(|_| self.stream.is_none());
        let name = name.ok_or_else(|| self.corrupt("invalid stream configuration"))?;
        self.stream = Some(Stream {
            name: name.to_owned(),
            replaces_messages: config["max_msgs_per_subject"].as_i64() > Some(0)
                || config["allow_rollup_hdrs"] == true,
        });
        self.ready.push_back(Part::Begin);
        Ok(())
    }

    fn read_block(&mut self, number: &str, content: Bytes) -> Result<(), Error> {
        let is_next =
            |number: &u32| !self.has_all_messages && self.block_numbers.last() < Some(number);
        let number = number.parse().ok().filter(is_next);
        let number = number.ok_or_else(|| self.corrupt("block is out of order"))?;
        let checksum = Checksum::new(&format!("{}-{number}", self.stream()?.name));
        self.block_numbers.insert(number);
        self.block = Some(Block::new(content, checksum));
        Ok(())
    }

    /// The index is written after the blocks were read, while the stream takes publishes, so it can be ahead of them.
    fn end_messages(&mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.has_all_messages, true) {
            return Ok(());
        }
        let replaces_messages = self.stream()?.replaces_messages;
        let mut last_seq = self.known_seq;
        if let Some(index) = self.index.take() {
            if let Some(number) = index.missing_block(&self.block_numbers, self.stored_seq) {
                return Err(Error::File {
                    path: format!("msgs/{number}.blk"),
                    reason: "file is missing",
                });
            }
            let is_ahead = index.last_live_seq() > self.stored_seq;
            if !is_ahead {
                last_seq = index.last_seq().max(self.stored_seq);
            }
            // A value that was replaced by a message which the backup lacks must stay, or its key would be lost.
            if !(is_ahead && replaces_messages) {
                self.removals = Some(index.removals());
            }
        }
        self.ready.push_back(Part::LastSeq(last_seq));
        Ok(())
    }

    fn expect_no_consumer(&self) -> Result<(), Error> {
        match &self.consumer {
            None => Ok(()),
            Some((name, _)) => Err(Error::File {
                path: format!("obs/{name}/o.dat"),
                reason: "file is missing",
            }),
        }
    }

    fn stream(&self) -> Result<&Stream, Error> {
        self.stream
            .as_ref()
            .ok_or_else(|| self.corrupt("expected meta.inf first"))
    }

    fn corrupt(&self, reason: &'static str) -> Error {
        Error::File {
            path: self.path.clone(),
            reason,
        }
    }
}

/// A variable-length number of a file that is all here.
pub fn number(input: &mut &[u8]) -> Result<u64, &'static str> {
    let (number, length) = varint::read_wrapping(input).map_err(|error| match error {
        varint::Error::Truncated => "file is truncated",
        varint::Error::Overflow => "invalid number",
    })?;
    *input = &input[length..];
    Ok(number)
}

/// The next `length` bytes of a file that is all here.
pub fn take<'a>(input: &mut &'a [u8], length: u64) -> Result<&'a [u8], &'static str> {
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    input.split_off(..length).ok_or("file is truncated")
}

/// A signed variable-length number.
pub fn signed_number(input: &mut &[u8]) -> Result<i64, &'static str> {
    number(input).map(crate::zigzag::unzigzag)
}

#[cfg(test)]
mod tests;
