//! The write-ahead log: one per server, shared by numbered groups, each an indexed log of entries
//! plus a few small values.
//!
//! Appending puts entries into memory and a queue. A commit ([`Wal::run_writer`] in production,
//! [`Wal::commit_pending`] called by a simulation) writes the queue with one write, syncs once and
//! only then reports its entries as durable. The next batches are written during that sync.
//!
//! Start with [`Wal::open`], [`Wal::log`] and [`Log::append`].

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::fs::FileSystem;
use queue::NewEntry;
use shared::Shared;
use view::SharedView;
use writer::Core;

mod buffer;
mod cache;
mod callbacks;
mod claims;
mod driver;
mod erasure;
mod error;
mod evacuation;
mod extent;
mod group;
mod lending;
mod moving;
mod open;
mod options;
mod peek;
mod provisional;
mod queue;
mod read;
mod record;
mod recovery;
mod scan;
mod segment;
mod shared;
mod stats;
mod sync;
mod sync_mark;
mod upkeep;
mod view;
mod window;
mod writer;
mod zeroing;

pub use claims::{Claim, LoadRanges};
pub use erasure::Erasure;
pub use error::Error;
pub use extent::Extent;
pub use lending::Loan;
pub use open::LOCK_NAME;
pub use options::{OnFatal, Options, SyncPolicy, monotonic_clock};
pub use peek::Peek;
pub use stats::{BUCKETS, Histogram, Stats};

/// The most bytes that the log's owner and encryption add to an entry.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// Names one log among those that share the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A range of a segment that was durable and is no longer readable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Number of the segment file.
    pub segment: u64,
    /// Where in the file, in bytes.
    pub offset: u64,
    pub len: u64,
    /// The groups whose records were lost. `None` if they are unknown, so that any group may be affected.
    pub groups: Option<Vec<GroupId>>,
    /// The groups that are no longer affected, because their log has been removed, or the corrupt entry purged.
    pub repaired: BTreeSet<GroupId>,
}

/// Whether a group lost data to corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Nothing,
    /// Records of unknown groups were lost. This group has no known gap, but its latest entries or values may be
    /// missing.
    Possible,
    /// Entries or values of this group were lost.
    Certain,
}

impl Damage {
    /// Whether records of this group may have been lost.
    pub fn affects(&self, group: GroupId) -> bool {
        let is_meant = |groups: &Vec<GroupId>| groups.contains(&group);
        !self.repaired.contains(&group) && self.groups.as_ref().is_none_or(is_meant)
    }

    /// Whether any group may still be missing data. The set of groups is not known here, so corruption of unknown
    /// groups counts until [`Wal::damage_handled`].
    fn is_open(&self) -> bool {
        let is_missed = |group: &GroupId| !self.repaired.contains(group);
        self.groups
            .as_ref()
            .is_none_or(|groups| groups.iter().any(is_missed))
    }
}

/// The shared log. A handle: clones are cheap and mean the same log.
#[derive(Clone)]
pub struct Wal {
    core: Arc<Core>,
}

/// The log of one group. Clones are cheap handles to the same log.
///
/// `done` callbacks run on a writer thread, inside [`Log::write`], or, if no sync is awaited, inside any call that
/// changes a log. They run in call order, exactly once for each call that returned `Ok`. They must be quick, take no
/// lock that is held during such calls, and call neither [`Wal::commit_pending`] nor [`Wal::close`]. A call that
/// returns an error has changed nothing and drops `done`.
#[derive(Clone)]
pub struct Log {
    core: Arc<Core>,
    group: GroupId,
    /// The group's view, once it has been looked up.
    view: Arc<Mutex<Option<SharedView>>>,
}

impl Wal {
    /// Opens the log in `dir` (created if absent) and reads all of it. Takes the lock file of the
    /// directory until the last handle is gone.
    pub fn open(fs: Arc<dyn FileSystem>, dir: &Path, options: Options) -> Result<Wal, Error> {
        Ok(Wal {
            core: Arc::new(open::open(fs, dir, options)?),
        })
    }

    /// The log of one group; a new and empty one if nothing was stored under this number.
    pub fn log(&self, group: GroupId) -> Log {
        Log {
            core: self.core.clone(),
            group,
            view: Arc::default(),
        }
    }

    /// Every group that holds entries or values, in order.
    pub fn groups(&self) -> Vec<GroupId> {
        let shared = self.core.shared.lock();
        let kept = shared.groups.iter().filter(|(_, group)| !group.is_vacant());
        kept.map(|(id, _)| *id).collect()
    }

    /// Removes all entries and values of a group at once, and clears its corruption. This is durable with the next
    /// commit.
    pub fn remove(&self, group: GroupId) -> Result<(), Error> {
        let mut shared = self.core.shared.lock();
        shared.remove(group)?;
        self.core.wake_writer(shared);
        Ok(())
    }

    /// Corruption found by [`Wal::open`] or by a read. The segments concerned are kept, so that a
    /// restart finds it again, until all groups concerned were removed or [`Wal::damage_handled`].
    pub fn damaged(&self) -> Vec<Damage> {
        self.core.shared.lock().damage.clone()
    }

    /// Whether a group lost data to corruption.
    pub fn loss(&self, group: GroupId) -> Loss {
        self.core.shared.lock().loss(group)
    }

    /// Declares that every affected group was repaired or given up, so that corrupt segments may be deleted. A restart
    /// finds the corruption again until their entries are purged; see [`Wal::groups_to_checkpoint`].
    pub fn damage_handled(&self) {
        let mut shared = self.core.shared.lock();
        shared.retire_damage();
        self.core.wake_helpers(&shared);
    }

    /// Persists a group's loss, if any, so that it is still known once the corrupt segments are deleted. Call it before
    /// [`Wal::damage_handled`] for groups that cannot be repaired now. Returns true once the record is written.
    pub fn remember_loss(&self, group: GroupId) -> Result<bool, Error> {
        let mut shared = self.core.shared.lock();
        let is_written = shared.remember_loss(group)?;
        self.core.wake_writer(shared);
        Ok(is_written)
    }

    /// Withdraws what [`Wal::remember_loss`] recorded. It is durable before any later entry.
    pub fn forget_loss(&self, group: GroupId) -> Result<(), Error> {
        self.core.shared.lock().forget_loss(group)
    }

    /// Copies some of a group's entries from the oldest segment to the end of the log, so that the segment can be
    /// reused although the group cannot checkpoint. Call it repeatedly while the group still holds that segment.
    pub fn move_entries(&self, group: GroupId) -> Result<(), Error> {
        self.core.move_entries(group)
    }

    /// Runs one group commit: writes the queue (up to `batch_limit_bytes`), syncs once, fires the callbacks, and
    /// maintains the files. Call it until it returns `false`, which means that there is nothing to do, or that the disk
    /// is full and the caller should retry later.
    pub fn commit_pending(&self) -> bool {
        self.core.commit_pending()
    }

    /// Commits until [`Wal::close`]. It blocks the calling thread, which must be a dedicated one, and starts two more
    /// threads.
    pub fn run_writer(&self) {
        self.core.run_writer()
    }

    /// Sets what is called when the queue goes from empty to non-empty, possibly from within
    /// [`Wal::commit_pending`]: it should only arrange for a later call of that.
    pub fn set_wakeup(&self, wakeup: Arc<dyn Fn() + Send + Sync>) {
        self.core.shared.lock().wakeup = Some(wakeup);
    }

    /// Under [`SyncPolicy::Interval`]: syncs when the interval has passed. `true` when it did.
    pub fn flush_interval_due(&self) -> bool {
        let core = &self.core;
        core.turn()
            .is_some_and(|turn| core.flush(&turn, |writer| core.is_sync_due(writer)))
    }

    /// When the log is larger than `size_limit_bytes`, or corrupt segments are to go: the groups
    /// whose entries keep the oldest segment from being reused. They should checkpoint and [`Log::purge_to`].
    pub fn groups_to_checkpoint(&self) -> Vec<GroupId> {
        self.core.shared.lock().groups_to_checkpoint()
    }

    /// The groups whose entries keep the oldest segment from being reused, if the log is larger than `size_bytes`. A
    /// restart reads all segments, including their obsolete records.
    pub fn groups_in_oldest_segment(&self, size_bytes: u64) -> Vec<GroupId> {
        let shared = self.core.shared.lock();
        match shared.segments.size() > size_bytes {
            true => shared.groups_in_oldest_segment(),
            false => Vec::new(),
        }
    }

    /// The groups with entries in any segment but the one being written.
    pub fn groups_in_sealed_segments(&self) -> Vec<GroupId> {
        self.core.shared.lock().groups_in_sealed_segments()
    }

    /// Records that the checkpoints that were due have been written or attempted. See [`Wal::is_ahead_of_checkpoints`].
    pub fn reviewed(&self) {
        let free_bytes = self.core.store.free_bytes();
        let mut shared = self.core.shared.lock();
        (shared.free_bytes, shared.reviewed_bytes) = (free_bytes, shared.segments.size());
        self.core.publish_limits(&shared);
    }

    /// Whether the log has grown by its size limit since it was last [reviewed](Wal::reviewed). Callers that can delay
    /// their appends should then do so.
    pub fn is_ahead_of_checkpoints(&self) -> bool {
        self.core.is_ahead_of_checkpoints.load(Ordering::Relaxed)
    }

    /// Under [`SyncPolicy::Interval`]: syncs early if that allows segments to be reclaimed. Blocks meanwhile.
    pub fn sync_purges(&self) {
        let shared = self.core.shared.lock();
        let is_worth_it = shared.unsynced
            && self.core.options.sync != SyncPolicy::Always
            && shared.segments.0.len() > 1
            && shared.groups_in_oldest_segment().is_empty();
        drop(shared);
        let flush = |turn| self.core.flush(&turn, |_| true);
        if is_worth_it && self.core.turn().is_some_and(flush) {
            self.core.commit_pending();
            self.core.hand_back();
        }
    }

    /// The groups whose entries take more than this many bytes. A restart has to read all of them.
    pub fn groups_above(&self, bytes: u64) -> Vec<GroupId> {
        self.core.shared.lock().groups_above(bytes)
    }

    /// Whether only the reserve of the volume is left. It is for votes, deletions and checkpoints, so the log's owner
    /// should append nothing that stores more. Appends fail only when they have no [space](Wal::has_space).
    pub fn is_full(&self) -> bool {
        self.core.is_full.load(Ordering::Relaxed)
    }

    /// Whether entries of this size would not be refused with [`Error::Full`] at present.
    pub fn has_space(&self, entries: usize, bytes: usize) -> bool {
        let need = || (bytes + entries * record::record_len(ENTRY_OVERHEAD_BYTES)) as u64;
        !self.is_full() || self.core.shared.lock().has_space(need())
    }

    /// Frees most of the preallocated spare segment, for other writers that lack space. Returns `false` if there is
    /// nothing to free. The log is then full until it allocates a new spare, which it tries a little later.
    pub fn give_up_spare(&self) -> Result<bool, Error> {
        self.core.give_up_spare()
    }

    /// The number of appends to any group since the log was opened.
    pub fn appends(&self) -> u64 {
        self.core.shared.lock().appends
    }

    /// Whether a power failure can lose entries that were reported as durable.
    pub fn has_sync_interval(&self) -> bool {
        self.core.options.sync != SyncPolicy::Always
    }

    /// Whether appends wait for fsyncs, and these have been slow lately.
    pub fn waits_for_slow_disk(&self) -> bool {
        !self.has_sync_interval() && self.core.has_slow_syncs.load(Ordering::Relaxed)
    }

    /// Starts a commit if any record waits for one.
    pub fn commit_soon(&self) {
        let shared = self.core.shared.lock();
        if !shared.queue.is_empty() {
            self.core.wake_writer(shared);
        }
    }

    /// The log's statistics.
    pub fn stats(&self) -> Stats {
        self.core.shared.lock().stats()
    }

    /// Writes and syncs what is queued, then refuses everything with [`Error::Closed`]. The directory may be opened
    /// anew from then on.
    pub fn close(&self) -> Result<(), Error> {
        self.core.close()
    }
}

impl Log {
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The index of the first entry, or of the next one to append when there is none.
    /// 0 for a log that never held anything.
    pub fn first_index(&self) -> u64 {
        self.view(|view| view.first)
    }

    /// One past the index of the last entry. 0 for a log that never held anything.
    pub fn next_index(&self) -> u64 {
        self.view(|view| view.next)
    }

    /// Bytes of the entries it holds.
    pub fn size_bytes(&self) -> u64 {
        self.view(|view| view.entry_bytes)
    }

    /// Appends entries. Readable on return, durable when `done` fires. `first_index` must be
    /// [`Log::next_index`]; a log that never held anything starts wherever the first append says.
    pub fn append(
        &self,
        first_index: u64,
        entries: Vec<Bytes>,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let entries = self.prepare(first_index, entries);
        self.change(|shared| shared.append(self.group, first_index, entries, Box::new(done)))
    }

    /// Like [`Log::append`], but starts no write. The caller must follow it with [`Log::write`]. With
    /// `is_synced`, the entries are fsynced under every [`SyncPolicy`].
    pub fn append_lazy(
        &self,
        first_index: u64,
        entries: Vec<Bytes>,
        is_synced: bool,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let entries = self.prepare(first_index, entries);
        let mut shared =
            self.queue(|shared| shared.append(self.group, first_index, entries, Box::new(done)))?;
        if is_synced && let Some(last) = shared.queue.last_mut() {
            last.is_synced = true;
        }
        Ok(())
    }

    /// Starts writing the appended entries. If the caller is idle until they are durable (`rests`), its thread may do
    /// the write and the sync. That happens only if syncs are fast and no other appender seems likely to share this
    /// one.
    pub fn write(&self, rests: bool) {
        let shared = self.core.shared.lock();
        if !shared.queue.is_empty() {
            self.core.write_soon(shared, rests);
        }
    }

    /// Reads the entries of `range` in order, stopping before `max_bytes` are passed but never
    /// before the first entry. Every index of the range must be in the log.
    pub fn read(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<Bytes>, Error> {
        match self.view(|view| view.read(&range, max_bytes)) {
            Some(entries) => Ok(entries),
            None => read::read(&self.core, self.group, range, max_bytes),
        }
    }

    /// Drops the entries from `index` on. Takes effect at once, durable when `done` fires.
    pub fn truncate_from(
        &self,
        index: u64,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        self.change(|shared| shared.truncate_from(self.group, index, Box::new(done)))
    }

    /// Drops the entries up to and including `index`, which may be past the end: the log then goes
    /// on at `index + 1`. Takes effect at once, durable with the next commit.
    pub fn purge_to(&self, index: u64) -> Result<(), Error> {
        self.change(|shared| shared.purge_below(self.group, index.saturating_add(1)))
    }

    /// Stores a small value under a key; the latest wins. Visible at once, durable when `done`
    /// fires, in order with the entries of the group. It is fsynced under every [`SyncPolicy`]: Raft
    /// votes are stored this way.
    pub fn set_state(
        &self,
        key: u8,
        value: Bytes,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let shared =
            self.queue(|shared| shared.set_value(self.group, key, value, Some(Box::new(done))))?;
        self.core.wake_writer(shared);
        Ok(())
    }

    /// As [`Wal::remove`] followed by [`Log::set_state`] for each value, but a crash keeps all of that or none.
    pub fn replace_with_state(
        &self,
        values: [(u8, Bytes); 2],
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let shared = self.queue(|shared| shared.replace(self.group, values, Box::new(done)))?;
        self.core.wake_writer(shared);
        Ok(())
    }

    /// As [`Log::set_state`], but starts no commit of its own: the value goes along with the next.
    pub fn set_state_lazy(&self, key: u8, value: Bytes) -> Result<(), Error> {
        let mut shared = self.core.shared.lock();
        shared.set_value(self.group, key, value, None)?;
        let asked = shared.queue.hurry_if_long();
        self.core.signal(shared, asked);
        Ok(())
    }

    /// As [`Log::set_state_lazy`], and `done` fires when the value is as durable as the [`SyncPolicy`] makes entries.
    pub fn set_state_with_next(
        &self,
        key: u8,
        value: Bytes,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let mut shared = self.core.shared.lock();
        shared.set_value(self.group, key, value, Some(Box::new(done)))?;
        if let Some(last) = shared.queue.last_mut() {
            last.is_synced = false;
        }
        Ok(())
    }

    /// The latest value of a key.
    pub fn state(&self, key: u8) -> Option<Bytes> {
        self.core.shared.lock().value(self.group, key)
    }

    /// Encrypts and checksums entries on the appender's thread, outside the lock.
    fn prepare(&self, first_index: u64, entries: Vec<Bytes>) -> Vec<NewEntry> {
        let keys = self.core.store.fs.keys();
        let prepare = |(index, bytes)| NewEntry::new(keys, self.group, index, bytes);
        (first_index..).zip(entries).map(prepare).collect()
    }

    /// Queues a change and starts writing it.
    fn change(&self, act: impl FnOnce(&mut Shared) -> Result<(), Error>) -> Result<(), Error> {
        let shared = self.queue(act)?;
        self.core.write_soon(shared, false);
        Ok(())
    }

    /// Queues a change. If there is no space for it, wakes the writer to make some.
    fn queue(
        &self,
        act: impl FnOnce(&mut Shared) -> Result<(), Error>,
    ) -> Result<MutexGuard<'_, Shared>, Error> {
        let mut shared = self.core.shared.lock();
        if let Err(error) = act(&mut shared) {
            self.core.signal(shared, matches!(error, Error::Full));
            return Err(error);
        }
        Ok(shared)
    }
}

#[cfg(test)]
mod tests;
