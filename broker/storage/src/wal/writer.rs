//! The first stage of a commit: moves queued records into the active segment, without waiting for the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::buffer::Buffer;
use super::claims::Claims;
use super::group::MAX_SEGMENT;
use super::queue::{Batch, Done, Pending};
use super::record::{self, Ending, HEADER_LEN};
use super::segment::{FIRST_RECORD, Segment, Store};
use super::shared::Shared;
use super::sync_mark::{Note, SyncMark};
use super::upkeep::Upkeep;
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
    pub wake_commit: Condvar,
    pub wake_write_ahead: Condvar,
    pub wake_upkeep: Condvar,
    /// Lock-free copies of the flags in `shared` that every proposal checks.
    pub is_full: AtomicBool,
    pub is_ahead_of_checkpoints: AtomicBool,
    pub claims: Claims,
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
    /// When the last sync began.
    pub last_sync: Duration,
    /// How long a sync has taken lately.
    pub usual_sync: Duration,
    /// Whether the last batch had several records. If so, more are likely to follow and can share the next sync.
    pub is_crowded: bool,
    /// False in a simulation, which must stay deterministic.
    pub may_spawn: bool,
    pub buffer: Buffer,
    pub sync_mark: SyncMark,
}

/// A segment that is being written.
#[derive(Clone)]
pub(super) struct Active {
    pub file: Arc<dyn File>,
    pub number: u32,
    /// Length of the file.
    pub size: u32,
    /// Where the next record goes.
    pub head: u32,
    /// Everything before this offset is durable.
    pub synced_to: u32,
}

/// A batch that is in a segment file.
pub(super) struct Written {
    /// If false, the batch only waits for the batches before it.
    pub needs_sync: bool,
    callbacks: Vec<Done>,
    queued_at: Duration,
}

impl Core {
    /// Writes one batch if the next record fits the active segment.
    pub(super) fn write_to_active(&self, writer: &mut Writer) -> Result<bool, Error> {
        let (limit, room) = (self.options.batch_limit_bytes, writer.active.room());
        let now = (self.options.now)();
        let Some(batch) = self.shared.lock().queue.take(limit, room, now) else {
            return Ok(false);
        };
        self.write_batch(writer, batch).map(|()| true)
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
            let next = Active::new(file, number, size);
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
        let Batch {
            mut records,
            bytes,
            since,
        } = batch;
        writer.is_crowded = records.len() > 1;
        let is_roll = writer.active.head == FIRST_RECORD && !writer.previous.is_empty();
        let needs_sync = self.options.sync == SyncPolicy::Always
            || is_roll && !self.shared.lock().allows_provisional
            || records.iter().any(Pending::forces_sync);
        let callbacks = records.iter_mut().filter_map(|record| record.done.take());
        writer.unanswered.push_back(Written {
            needs_sync,
            callbacks: callbacks.collect(),
            queued_at: since,
        });
        #[cfg(test)]
        if self.options.acknowledge_before_sync {
            let batches = writer.unanswered.iter_mut();
            answer(batches.flat_map(|it| it.callbacks.drain(..)), &Ok(()));
        }
        let Writer { active, buffer, .. } = writer;
        let (seed, keys) = (self.store.seed(active.number), self.store.fs.keys());
        for record in &records {
            buffer.push(seed, keys, &record.header(active.synced_to), &record.body);
        }
        let written = buffer.write_to(&*active.file, active.head.into());
        written.map_err(self.store.io("write", active.number))?;
        {
            let shared = &mut *self.shared.lock();
            for record in &mut records {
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
        }
        self.answer_finished(writer);
        Ok(())
    }

    /// Fires the callbacks up to the first batch that still needs a sync.
    pub(super) fn answer_finished(&self, writer: &mut Writer) {
        while let Some(batch) = writer.unanswered.pop_front_if(|batch| !batch.needs_sync) {
            let took = (self.options.now)().saturating_sub(batch.queued_at);
            self.shared.lock().stats.commit_latency_us.record_us(took);
            answer(batch.callbacks, &Ok(()));
        }
    }

    /// When nothing follows at once, records that all before the end is durable, so that later corruption of the last
    /// batch is not taken for a torn write. The mark itself is not synced.
    pub(super) fn mark_end(&self, writer: &mut Writer) -> Result<(), Error> {
        {
            let mut shared = self.shared.lock();
            if !shared.unmarked || !shared.queue.is_empty() {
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
        let mark = record::mark(self.store.seed(segment.number), segment.head, ending);
        let written = segment.file.write_all_at(&mark, segment.head.into());
        written.map_err(self.store.io("write", segment.number))
    }

    /// Fails the log. No later write is reported as durable.
    pub(super) fn fail(&self, writer: &mut Writer, error: Error) {
        let (is_first, queued) = {
            let mut shared = self.shared.lock();
            let is_first = shared.failed.is_none();
            shared.failed.get_or_insert_with(|| error.clone());
            (is_first, shared.queue.abandon())
        };
        if is_first {
            (self.options.on_fatal)(&error);
        }
        let written = writer.unanswered.drain(..).flat_map(|it| it.callbacks);
        let queued = queued.into_iter().filter_map(|record| record.done);
        answer(written.chain(queued), &Err(error));
        self.wake_all();
    }
}

impl Active {
    pub(super) fn new(file: Arc<dyn File>, number: u32, size: u32) -> Active {
        Active {
            file,
            number,
            size,
            head: FIRST_RECORD,
            synced_to: FIRST_RECORD,
        }
    }

    /// Bytes left for records; there is always room for a mark behind them.
    pub(super) fn room(&self) -> u64 {
        let used = u64::from(self.head) + HEADER_LEN as u64;
        u64::from(self.size).saturating_sub(used)
    }

    pub(super) fn is_synced(&self) -> bool {
        self.synced_to == self.head
    }
}

pub(super) fn answer(callbacks: impl IntoIterator<Item = Done>, result: &Result<(), Error>) {
    for done in callbacks {
        done(result.clone());
    }
}
