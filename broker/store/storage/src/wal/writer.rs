//! The first stage of a commit: moves queued records into the active segment, without waiting for the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::buffer::Buffer;
use super::callbacks::Callbacks;
use super::claims::Claims;
use super::erasure::Erasures;
use super::group::MAX_SEGMENT;
use super::queue::{Batch, Done, KEEP_RECORDS, Pending};
use super::record::{self, Ending, HEADER_LEN, Kind, Seed};
use super::segment::{FIRST_RECORD, Segment, Store};
use super::shared::Shared;
use super::sync_mark::{Note, SyncMark};
use super::upkeep::Upkeep;
use super::zeroing::Zeroing;
use super::{Error, Options, SyncPolicy};
use crate::fs::{File, LockGuard};

/// The log behind all its handles. Locks are taken in the order of the fields.
pub(super) struct Core {
    /// Held while segment files are allocated or deleted.
    pub upkeep: Mutex<Upkeep>,
    /// Held during an fsync. Of two at once on one file, only one would see an error.
    pub sync_turn: Mutex<()>,
    /// Never held during an fsync.
    pub writer: Mutex<Writer>,
    /// Never held during any I/O.
    pub shared: Mutex<Shared>,
    pub callbacks: Callbacks,
    pub wake_commit: Condvar,
    pub wake_write_ahead: Condvar,
    pub wake_upkeep: Condvar,
    /// Lock-free copies of the flags in `shared` that every proposal checks.
    pub is_full: AtomicBool,
    pub is_ahead_of_checkpoints: AtomicBool,
    /// See [`Wal::waits_for_slow_disk`](super::Wal::waits_for_slow_disk).
    pub has_slow_syncs: AtomicBool,
    pub claims: Claims,
    pub erasures: Erasures,
    pub options: Arc<Options>,
    pub store: Store,
    /// The directory lock, which is held until the log is closed.
    pub lock: Mutex<Option<LockGuard>>,
}

pub(super) struct Writer {
    pub active: Active,
    /// The predecessor of each provisional segment, oldest first.
    pub previous: Vec<Active>,
    /// Batches whose callbacks have not fired, oldest first.
    pub unanswered: VecDeque<Written>,
    /// The callbacks of those batches.
    pub callbacks: VecDeque<Done>,
    /// The records of the batch that is being written.
    pub records: Vec<Pending>,
    /// Whether [`Shared::failed`] is set.
    pub has_failed: bool,
    /// When the last sync began.
    pub last_sync: Duration,
    /// How long a sync has taken lately.
    pub usual_sync: Duration,
    /// Whether the last batch had several records other than values. If so, more are likely to follow and can share
    /// the next sync.
    pub is_crowded: bool,
    /// False in a simulation, which must stay deterministic.
    pub may_spawn: bool,
    pub buffer: Buffer,
    pub zeroing: Zeroing,
    pub sync_mark: SyncMark,
}

/// A segment that is being written.
#[derive(Clone)]
pub(super) struct Active {
    pub file: Arc<dyn File>,
    pub number: u32,
    pub seed: Seed,
    /// Length of the file.
    pub size: u32,
    /// Where the next record goes.
    pub head: u32,
    /// Everything before this offset is durable.
    pub synced_to: u32,
    /// It takes no more records, even if they would fit.
    pub is_ended: bool,
}

/// A batch that is in a segment file.
pub(super) struct Written {
    /// If false, the batch only waits for the batches before it.
    pub needs_sync: bool,
    callback_count: usize,
    queued_at: Duration,
}

impl Core {
    /// Writes one batch if the next record fits the active segment.
    pub(super) fn write_to_active(&self, writer: &mut Writer) -> Result<bool, Error> {
        let (limit, room) = (self.options.batch_limit_bytes, writer.active.room());
        let (records, now) = (&mut writer.records, &*self.options.now);
        let Some(batch) = self.shared.lock().queue.take(limit, room, records, now) else {
            return Ok(false);
        };
        let bytes = batch.bytes as u32;
        let written = self.write_batch(writer, batch);
        writer.records.clear();
        writer.records.shrink_to(KEEP_RECORDS);
        written?;
        // Where allocating reserves nothing, as on btrfs, zeros could take the last free space.
        if self.options.sync == SyncPolicy::Always && !self.shared.lock().is_tight() {
            let zeroed = writer.zeroing.after_batch(&writer.active, bytes);
            zeroed.map_err(self.store.io("write", writer.active.number))?;
        }
        Ok(true)
    }

    /// Writes one batch to the spare if the next record needs that. It is provisional until the next sync.
    pub(super) fn write_to_next(&self, writer: &mut Writer) -> Result<bool, Error> {
        let number = writer.active.number + 1;
        let next = {
            let mut shared = self.shared.lock();
            let Some((file, size)) = shared.take_spare() else {
                return Ok(false);
            };
            let segment = Segment::new(file.clone(), size.into());
            shared.segments.0.insert(number, segment);
            let next = Active::new(file, number, self.store.seed(number), size);
            shared.room = next.room();
            self.publish_limits(&shared);
            next
        };
        if number > MAX_SEGMENT {
            return Err(Error::Unusable {
                path: self.store.path(writer.active.number),
                reason: "segment numbers are exhausted".into(),
            });
        }
        self.store
            .write_header(&*next.file, number, next.size, writer.active.head)?;
        self.store.begin(number)?;
        let previous = std::mem::replace(&mut writer.active, next);
        writer.previous.push(previous);
        let free_bytes = self.store.free_bytes();
        {
            let mut shared = self.shared.lock();
            (shared.free_bytes, shared.needs_sync) = (free_bytes, true);
            shared.request_next_spare();
            self.wake_helpers(&shared);
        }
        self.write_to_active(writer)
    }

    fn write_batch(&self, writer: &mut Writer, batch: Batch) -> Result<(), Error> {
        let (Batch { bytes, since }, records) = (batch, &mut writer.records);
        let needs_sync =
            self.options.sync == SyncPolicy::Always || records.iter().any(|it| it.is_synced);
        let callbacks = records.iter_mut().filter_map(|record| record.done.take());
        let earlier = writer.callbacks.len();
        writer.callbacks.extend(callbacks);
        #[cfg(test)]
        if self.options.acknowledge_before_sync {
            writer.callbacks.drain(..).for_each(|done| done(Ok(())));
        }
        let callback_count = writer.callbacks.len() - earlier;
        writer.is_crowded = records.iter().filter(|it| it.kind != Kind::Value).count() > 1;
        writer.unanswered.push_back(Written {
            needs_sync,
            callback_count,
            queued_at: since,
        });
        let (active, buffer) = (&mut writer.active, &mut writer.buffer);
        let (seed, keys) = (active.seed, self.store.fs.keys());
        for record in records.iter() {
            buffer.push(seed, keys, &record.header(active.synced_to), &record.body);
        }
        let written = buffer.write_to(&*active.file, active.head.into());
        written.map_err(self.store.io("write", active.number))?;
        let shared = &mut *self.shared.lock();
        for record in records.iter_mut() {
            shared.record_written(record, active.number, active.head);
            shared.releases_at_sync.append(&mut record.releases.0);
            active.head += record.encoded_len() as u32;
        }
        shared.queue.written(bytes);
        shared.room = active.room();
        (shared.unsynced, shared.unmarked) = (true, false);
        shared.needs_sync |= needs_sync;
        // The entries are in a file now, so the cache may evict them.
        shared
            .cache
            .shrink_to(self.options.cache_limit_bytes, &mut shared.groups);
        shared.stats.count_batch(records.len() as u64, bytes);
        self.finish_batches(writer, shared, &*self.options.now);
        Ok(())
    }

    /// Makes the callbacks ready to run, up to the first batch that still needs a sync.
    pub(super) fn finish_batches(
        &self,
        writer: &mut Writer,
        shared: &mut Shared,
        now: impl Fn() -> Duration,
    ) {
        while let Some(batch) = writer.unanswered.pop_front_if(|batch| !batch.needs_sync) {
            let took = now().saturating_sub(batch.queued_at);
            shared.stats.commit_latency_us.record_us(took);
            let callbacks = writer.callbacks.drain(..batch.callback_count);
            self.callbacks.push(callbacks, &Ok(()));
        }
        if writer.callbacks.is_empty() {
            writer.callbacks.shrink_to(KEEP_RECORDS);
        }
    }

    /// Runs the callbacks that are ready, and fails the log if one panics. The caller must not hold the writer's lock.
    pub(super) fn run_callbacks(&self) {
        if let Err(panic) = self.callbacks.run() {
            let error = Error::io("write", &self.store.dir, panic);
            self.fail(self.writer.lock(), error);
        }
    }

    /// When nothing follows at once, records that all before the end is durable, so that later corruption of the last
    /// batch is not taken for a torn write. The mark itself is not synced.
    pub(super) fn mark_end(&self, writer: &mut Writer) -> Result<(), Error> {
        {
            let mut shared = self.shared.lock();
            if !shared.wants_mark() {
                return Ok(());
            }
            shared.unmarked = false;
        }
        let Active { number, head, .. } = writer.active;
        let note = Note {
            segment: number,
            offset: head,
        };
        let now = (self.options.now)();
        if let Some(file) = writer.sync_mark.write(&self.store, note, now) {
            self.shared.lock().unsynced_notes = Some(file);
        }
        self.write_ending(&writer.active, Ending::Open)
    }

    pub(super) fn write_ending(&self, segment: &Active, ending: Ending) -> Result<(), Error> {
        let mark = record::mark(segment.seed, segment.head, ending);
        let written = segment.file.write_all_at(&mark, segment.head.into());
        written.map_err(self.store.io("write", segment.number))
    }

    /// Fails the log. No later write is reported as durable.
    #[cold]
    pub(super) fn fail(&self, mut writer: MutexGuard<'_, Writer>, error: Error) {
        let queued = {
            let mut shared = self.shared.lock();
            shared.failed.get_or_insert_with(|| error.clone());
            shared.queue.abandon()
        };
        if !std::mem::replace(&mut writer.has_failed, true) {
            (self.options.on_fatal)(&error);
        }
        writer.unanswered.clear();
        let queued = queued.into_iter().filter_map(|record| record.done);
        let callbacks = writer.callbacks.drain(..).chain(queued);
        self.callbacks.push(callbacks, &Err(error));
        drop(writer);
        self.run_callbacks();
        self.wake_all();
    }
}

impl Active {
    pub(super) fn new(file: Arc<dyn File>, number: u32, seed: Seed, size: u32) -> Active {
        Active {
            file,
            number,
            seed,
            size,
            head: FIRST_RECORD,
            synced_to: FIRST_RECORD,
            is_ended: false,
        }
    }

    /// Bytes left for records; there is always room for a mark behind them.
    pub(super) fn room(&self) -> u64 {
        if self.is_ended {
            return 0;
        }
        let used = u64::from(self.head) + HEADER_LEN as u64;
        u64::from(self.size).saturating_sub(used)
    }

    pub(super) fn is_synced(&self) -> bool {
        self.synced_to == self.head
    }
}
