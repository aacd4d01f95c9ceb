//! openraft's log, on the server's shared write-ahead log.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, Stream};
use openraft::entry::RaftEntry as _;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use storage::wal::{self, Log};
use task_cpu::chain;
use tokio::sync::oneshot;

use super::invariants::{Invariants, Step};
use super::record::{
    decode_entry, decode_log_id, decode_log_id_option, decode_vote, encode_entry,
    encode_log_id_option, encode_vote, into_record,
};
use super::types::{Command, Entry, LogId, Membership, Types, Vote};
use crate::NodeId;
use crate::codec::Malformed;

/// Keys of the small values that are kept beside the entries of a group.
pub(super) mod key {
    pub(in crate::raft) const VOTE: u8 = 1;
    pub(in crate::raft) const COMMITTED: u8 = 2;
    pub(in crate::raft) const PURGED: u8 = 3;
    /// The index after the machine's last applied one, at the time when this replica rejoined.
    pub(in crate::raft) const JOINED: u8 = 4;
    /// Where the log ended when this server last left the group.
    pub(in crate::raft) const FORMER_END: u8 = 5;
}

/// The pieces of a backlog that are read before other tasks get the thread.
const PIECES_PER_YIELD: usize = 16;

/// The retry delay while the disk is full. The replica makes no progress meanwhile: others take over, and it resumes by
/// itself.
const ROOM_RETRY: Duration = Duration::from_millis(50);

/// The retry delay while the WAL writer is behind.
const BUSY_RETRY: Duration = Duration::from_millis(2);

/// The log of one group.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: Log,
    invariants: Invariants,
    append_bytes_max: u64,
    /// See [`crate::Machine::is_always_synced`].
    pub(super) is_always_synced: bool,
}

impl LogStore {
    /// Opens the stored log. A purge that was interrupted by a crash is finished.
    pub(crate) fn open(
        log: Log,
        invariants: Invariants,
        append_bytes_max: u64,
    ) -> io::Result<Self> {
        let store = Self {
            log,
            invariants,
            append_bytes_max,
            is_always_synced: false,
        };
        if let Some(purged) = store.purged()?
            && store.log.first_index() <= purged.index
        {
            store.log.purge_to(purged.index).map_err(to_io)?;
        }
        let committed = store.committed()?;
        store.invariants.check(Step::Commit(committed))?;
        Ok(store)
    }

    /// Writes the group's first entry, which is the same on every founder, unless the log has begun. Returns whether
    /// it did. Raft must not be running.
    ///
    /// openraft's `initialize` is refused once a replica has voted. Founders that voted for one that then died would
    /// know no members, and never elect another.
    pub(super) async fn bootstrap(&self, founders: &BTreeSet<NodeId>) -> io::Result<bool> {
        if self.log.next_index() > 0 || self.purged()?.is_some() {
            return Ok(false);
        }
        let membership = Membership::new_with_defaults(vec![founders.clone()], []);
        let entry = Entry::new(
            LogId::new_term_index(0, 0),
            EntryPayload::Membership(membership),
        );
        // It is durable before any vote or entry that follows it in the WAL. A full disk fails the opening.
        loop {
            match self.log.append(0, vec![encode_entry(&entry)], |_| {}) {
                Err(wal::Error::Busy { .. }) => tokio::time::sleep(BUSY_RETRY).await,
                appended => return appended.map(|()| true).map_err(to_io),
            }
        }
    }

    /// The last position that was purged.
    pub(super) fn purged(&self) -> io::Result<Option<LogId>> {
        self.position(key::PURGED)
    }

    /// The last position that this replica knew to be committed.
    pub(super) fn committed(&self) -> io::Result<Option<LogId>> {
        self.position(key::COMMITTED)
    }

    fn position(&self, key: u8) -> io::Result<Option<LogId>> {
        match self.log.state(key) {
            Some(bytes) => decode_log_id_option(bytes).map_err(malformed),
            None => Ok(None),
        }
    }

    fn vote(&self) -> io::Result<Option<Vote>> {
        self.log
            .state(key::VOTE)
            .map(|bytes| decode_vote(bytes).map_err(malformed))
            .transpose()
    }

    /// The part of a range that the log holds.
    fn clamp(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        start.max(self.log.first_index())..end.min(self.log.next_index())
    }

    /// Entries of a range, at least one if the log holds any of it, and not many more than
    /// `bytes_max`.
    fn read(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<Entry>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let first = range.start;
        let records = self.log.read(range, bytes_max).map_err(to_io)?;
        let indexed = records.into_iter().zip(first..);
        indexed.map(|(it, index)| decode_at(it, index)).collect()
    }

    /// The log, for a change that this thread may write at once. That blocks if the disk hangs.
    fn log_for_write(&self) -> &Log {
        chain::release();
        &self.log
    }

    /// Tries again while there is no room, until the group stops.
    async fn with_room(
        &self,
        mut attempt: impl FnMut() -> Result<(), wal::Error> + Send,
    ) -> io::Result<()> {
        let mut said = false;
        loop {
            let error = match attempt() {
                Ok(()) => return Ok(()),
                Err(error @ (wal::Error::Full | wal::Error::Busy { .. })) => error,
                Err(error) => return Err(to_io(error)),
            };
            let is_full = matches!(error, wal::Error::Full);
            if is_full && !said {
                tracing::warn!(group = %self.log.group(), %error, "Raft group is blocked until the WAL has free disk space");
                said = true;
            }
            tokio::select! {
                biased;
                () = self.invariants.stop().stopped() => return Err(to_io(error)),
                () = tokio::time::sleep(if is_full { ROOM_RETRY } else { BUSY_RETRY }) => {}
            }
        }
    }
}

impl RaftLogReader<Types> for LogStore {
    /// openraft needs only positions and memberships from this, so commands are [stubs](Entry::stub).
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = self.clamp(&range);
        let mut entries = Vec::new();
        let mut next = range.start;
        let mut pieces = 0_usize;
        while next < range.end {
            pieces += 1;
            if pieces.is_multiple_of(PIECES_PER_YIELD) {
                task_cpu::yield_now().await;
            }
            let part = self.read(next..range.end, self.append_bytes_max)?;
            next += part.len() as u64;
            entries.extend(part.into_iter().map(|entry| match entry.payload {
                EntryPayload::Normal(_) => Entry::stub(entry.log_id),
                payload => Entry::new(entry.log_id, payload),
            }));
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(self.clamp(&(start..end)), self.append_bytes_max)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let held = self.clamp(&range);
        // openraft's shutdown does not wait for the task that applies, so a deleted group may have lost its log.
        let is_cut_short = held.is_empty() || range.contains(&held.end);
        let read = match is_cut_short && self.invariants.stop().is_raised() {
            true => Err(io::Error::other("the Raft group was removed")),
            false => self.try_get_log_entries(held).await,
        };
        let (entries, error) = match read {
            Ok(entries) => (entries, None),
            Err(error) => (Vec::new(), Some(Err(error))),
        };
        stream::iter(entries.into_iter().map(Ok).chain(error))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.vote()
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let purged = self.purged()?;
        let next = self.log.next_index();
        let last = if self.log.first_index() < next {
            let records = self.log.read(next - 1..next, u64::MAX).map_err(to_io)?;
            let record = records.first().ok_or_else(|| malformed(Malformed("log")))?;
            Some(decode_log_id(record).map_err(malformed)?)
        } else {
            purged
        };
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (stored, new) = (self.vote()?, *vote);
        self.invariants.check(Step::Vote { stored, new })?;
        let vote = encode_vote(vote);
        let mut durable = None;
        self.with_room(|| {
            let (done, wait) = oneshot::channel();
            self.log_for_write()
                .set_state(key::VOTE, vote.clone(), move |result| {
                    let _ = done.send(result);
                })?;
            durable = Some(wait);
            Ok(())
        })
        .await?;
        let Some(wait) = durable else { return Ok(()) };
        tokio::select! {
            biased;
            result = wait => result.map_err(|_| to_io(wal::Error::Closed))?.map_err(to_io),
            () = self.invariants.stop().stopped() => Err(to_io(wal::Error::Closed)),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.invariants.check(Step::Commit(committed))?;
        let committed = encode_log_id_option(committed.as_ref());
        self.with_room(|| self.log.set_state_lazy(key::COMMITTED, committed.clone()))
            .await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.committed()
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (mut first, mut previous) = (None, None);
        let mut is_synced = self.is_always_synced;
        let entries = entries.into_iter();
        let mut records: Vec<Bytes> = Vec::with_capacity(entries.size_hint().0);
        for mut entry in entries {
            self.invariants.check(Step::Append {
                previous: previous.replace(entry.log_id),
                entry: entry.log_id,
            })?;
            first.get_or_insert(entry.log_id.index);
            // A replica that forgot a membership could form a majority of an earlier one.
            is_synced |= matches!(entry.payload, EntryPayload::Membership(_));
            leave_out_void(&mut entry);
            records.push(into_record(entry));
        }
        let Some(first) = first else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        // The WAL drops the callback of a rejected append, so keep it here until an append succeeds.
        let callback = Arc::new(Mutex::new(Some(callback)));
        let bytes = records.iter().map(Bytes::len).sum();
        chain::before_work(bytes);
        self.with_room(|| {
            let callback = callback.clone();
            self.log
                .append_lazy(first, records.clone(), is_synced, move |result| {
                    if let Some(callback) = callback.lock().take() {
                        callback.io_completed(result.map_err(to_io));
                    }
                })
        })
        .await?;
        // A leader sends the entries first, so that its followers write them at the same time.
        let log = self.log.clone();
        chain::defer(move || log.write(false));
        chain::before_work(bytes);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last
            .map_or(0, |last| last.index + 1)
            .max(self.log.first_index());
        if from >= self.log.next_index() {
            return Ok(());
        }
        self.invariants.check(Step::Truncate { from })?;
        self.with_room(|| self.log_for_write().truncate_from(from, |_| {}))
            .await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.invariants.check(Step::Purge { upto: upto.index })?;
        let purged = encode_log_id_option(Some(&upto));
        self.with_room(|| self.log.set_state_lazy(key::PURGED, purged.clone()))
            .await?;
        self.with_room(|| self.log_for_write().purge_to(upto.index))
            .await
    }
}

/// Decodes the record that the log holds at this index.
pub(super) fn decode_at(record: Bytes, index: u64) -> io::Result<Entry> {
    match decode_entry(record).map_err(malformed)? {
        entry if entry.log_id.index == index => Ok(entry),
        _ => Err(malformed(Malformed("entry index"))),
    }
}

/// Turns the entry into a no-op if an earlier command of its stretch was refused.
fn leave_out_void(entry: &mut Entry) {
    let EntryPayload::Normal(Command { proposal, .. }) = &entry.payload else {
        return;
    };
    if proposal.as_ref().is_some_and(|it| !it.enters_log()) {
        entry.payload = EntryPayload::Blank;
    }
}

fn to_io(error: wal::Error) -> io::Error {
    io::Error::other(error)
}

fn malformed(error: Malformed) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
