//! Builds a round's commit, and keeps recent messages in memory so that most deliveries read nothing.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::log::{Change, Commit, Log, MESSAGES, Record, prefixed};
use super::record::{FORMAT, Key, Position, RUN_BYTES, Stored, seq_of, start_of};
use crate::binary::Binary;

/// About what the stream adds to each record.
const RECORD_OVERHEAD_BYTES: usize = 48;
/// Applied runs stay in memory until the next tick, or until there are so many bytes of them.
const RECENT_BYTES: usize = 4 << 20;
/// The most that is allocated ahead for runs.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Writer {
    /// The last sequence that the log is known to have.
    pub applied_seq: u64,
    /// The sequence of the last put, or of the open run.
    last_seq: u64,
    commit: Commit,
    /// The size of the commit.
    pub bytes: usize,
    last_commit_bytes: usize,
    /// The subject of the run in `buffer`.
    open: Option<Bytes>,
    buffer: BytesMut,
    scratch: Vec<u8>,
    /// The newest runs, among them all that the log may lack.
    recent: VecDeque<Record>,
    recent_bytes: usize,
    /// What this round has read from the log.
    read: BTreeMap<u64, Bytes>,
    pub read_bytes: usize,
    /// The record of the last message that was fetched.
    current: Option<Record>,
    /// That message. A delivery fetches it twice in a row.
    decoded: Option<Decoded>,
}

/// A [`Stored`] that does not borrow its record.
struct Decoded {
    position: Position,
    publisher: Key,
    expires_ms: Option<u64>,
    /// The place of the packed message in the record.
    packed: Range<usize>,
}

/// The TTL of a retained message that expires. It ends later than the message, whatever the rounding.
pub(super) fn ttl_seconds(expires_ms: Option<u64>, now_ms: u64) -> Option<u32> {
    let seconds = expires_ms?.saturating_sub(now_ms).div_ceil(1000) + 1;
    Some(seconds.try_into().unwrap_or(u32::MAX))
}

impl Writer {
    pub fn new(last_seq: u64) -> Writer {
        Writer {
            applied_seq: last_seq,
            last_seq,
            commit: Commit {
                after_seq: last_seq,
                changes: Vec::new(),
            },
            ..Writer::default()
        }
    }

    pub fn next_seq(&self) -> u64 {
        self.last_seq + 1
    }

    /// A position behind every message so far, and not behind any later one.
    pub fn end(&mut self) -> Position {
        self.close_run();
        start_of(self.next_seq())
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub fn memory_bytes(&self) -> usize {
        self.recent_bytes + self.buffer.capacity()
    }

    /// Appends a message, to the open run if it `may_join` one and fits.
    #[inline]
    pub fn append(&mut self, subject: &[u8], stored: &Stored<'_>, may_join: bool) -> Position {
        let may_join = may_join && stored.expires_ms.is_none();
        let continues = |open: &Bytes| open[MESSAGES.len()..] == *subject;
        if !(may_join && self.buffer.len() < RUN_BYTES && self.open.as_ref().is_some_and(continues))
        {
            self.close_run();
            self.open = Some(prefixed(MESSAGES, subject).into());
            self.last_seq += 1;
            self.bytes += RECORD_OVERHEAD_BYTES + subject.len();
        }
        let offset = self.buffer.len().max(1);
        self.scratch.clear();
        self.scratch
            .extend(self.buffer.is_empty().then_some(FORMAT));
        stored.publisher.put(&mut self.scratch);
        stored.expires_ms.put(&mut self.scratch);
        stored.packed.len().put(&mut self.scratch);
        let size = self.scratch.len() + stored.packed.len();
        if self.buffer.capacity() - self.buffer.len() < size {
            let expected = self.last_commit_bytes.max(self.bytes).min(BUFFER_BYTES);
            let mut buffer = BytesMut::with_capacity(self.buffer.len() + size.max(expected));
            buffer.extend_from_slice(&self.buffer);
            self.buffer = buffer;
        }
        self.buffer.extend_from_slice(&self.scratch);
        self.buffer.extend_from_slice(stored.packed);
        self.bytes += size;
        if !may_join {
            self.close_run();
        }
        start_of(self.last_seq) + offset as u64
    }

    fn close_run(&mut self) {
        let Some(subject) = self.open.take() else {
            return;
        };
        let payload = self.buffer.split().freeze();
        self.recent_bytes += RECORD_OVERHEAD_BYTES + payload.len();
        self.recent.push_back(Record {
            seq: self.last_seq,
            payload: payload.clone(),
        });
        self.commit.changes.push(Change::Put {
            subject,
            payload,
            replaces: false,
            ttl_seconds: None,
        });
    }

    /// Stores a record of any other kind, and returns its sequence.
    pub fn put(
        &mut self,
        subject: impl Into<Bytes>,
        payload: impl Into<Bytes>,
        replaces: bool,
        ttl_seconds: Option<u32>,
    ) -> u64 {
        self.close_run();
        let subject = subject.into();
        let payload = payload.into();
        self.bytes += RECORD_OVERHEAD_BYTES + subject.len() + payload.len();
        self.commit.changes.push(Change::Put {
            subject,
            payload,
            replaces,
            ttl_seconds,
        });
        self.last_seq += 1;
        self.last_seq
    }

    pub fn clear(&mut self, subject: impl Into<Bytes>, before_seq: u64) {
        self.close_run();
        let subject = subject.into();
        self.bytes += RECORD_OVERHEAD_BYTES + subject.len();
        self.commit.changes.push(Change::Clear {
            subject,
            before_seq,
        });
    }

    pub fn remove(&mut self, seq: u64) {
        self.close_run();
        match self.commit.changes.last_mut() {
            Some(Change::Remove(seqs)) if seqs.end == seq => seqs.end += 1,
            _ => {
                self.bytes += size_of::<Range<u64>>();
                self.commit.changes.push(Change::Remove(seq..seq + 1));
            }
        }
    }

    /// Ends the commit.
    pub fn take(&mut self) -> Commit {
        self.close_run();
        self.last_commit_bytes = std::mem::take(&mut self.bytes);
        self.read.clear();
        self.read_bytes = 0;
        self.current = None;
        self.trim(RECENT_BYTES);
        let next = Commit {
            after_seq: self.last_seq,
            changes: Vec::new(),
        };
        std::mem::replace(&mut self.commit, next)
    }

    /// Frees the memory of the messages that the log has.
    pub fn relax(&mut self) {
        self.close_run();
        self.trim(0);
        self.recent.shrink_to_fit();
        self.buffer = BytesMut::new();
    }

    fn trim(&mut self, max_bytes: usize) {
        while self.recent_bytes > max_bytes
            && let Some(record) = self.recent.pop_front_if(|it| it.seq <= self.applied_seq)
        {
            self.recent_bytes -= RECORD_OVERHEAD_BYTES + record.payload.len();
        }
    }

    /// The runs that the log may lack.
    pub fn unapplied(&mut self) -> impl Iterator<Item = &Record> {
        self.close_run();
        let first = self.recent.partition_point(|it| it.seq <= self.applied_seq);
        self.recent.range(first..)
    }

    /// Keeps records that were read until the round ends.
    pub fn remember(&mut self, records: Vec<Record>) {
        for record in records {
            self.read_bytes += RECORD_OVERHEAD_BYTES + record.payload.len();
            self.read.insert(record.seq, record.payload);
        }
    }

    /// `None` if the message has been removed.
    #[inline]
    pub fn fetch(&mut self, log: &dyn Log, position: Position) -> Option<Stored<'_>> {
        let seq = seq_of(position);
        if self.current.as_ref().is_none_or(|it| it.seq != seq) {
            self.current = self.find(log, seq);
            self.decoded = None;
        }
        let payload = &self.current.as_ref()?.payload[..];
        if let Some(decoded) = self.decoded.as_ref().filter(|it| it.position == position) {
            return Some(Stored {
                publisher: decoded.publisher,
                expires_ms: decoded.expires_ms,
                packed: &payload[decoded.packed.clone()],
            });
        }
        let stored = Stored::at(position, payload)?;
        let start = stored.packed.as_ptr().addr() - payload.as_ptr().addr();
        self.decoded = Some(Decoded {
            position,
            publisher: stored.publisher,
            expires_ms: stored.expires_ms,
            packed: start..start + stored.packed.len(),
        });
        Some(stored)
    }

    fn find(&mut self, log: &dyn Log, seq: u64) -> Option<Record> {
        self.close_run();
        if let Ok(index) = self.recent.binary_search_by_key(&seq, |it| it.seq) {
            return self.recent.get(index).cloned();
        }
        if !self.read.contains_key(&seq) {
            self.remember(vec![log.get(seq)?]);
        }
        let payload = self.read.get(&seq)?.clone();
        Some(Record { seq, payload })
    }
}
