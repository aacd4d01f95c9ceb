//! The one writer: takes a batch, writes it, syncs, answers.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::buffer::Buffer;
use super::queue::{Batch, Pending, Taken};
use super::record::{self, Ending, HEADER_LEN, Header};
use super::segment::Store;
use super::shared::Shared;
use super::sync_mark::{Note, SyncMark};
use super::{Error, Options, SyncPolicy};
use crate::fs::{File, LockGuard};

/// How long the writer waits before it asks a full disk for room again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// While syncs take longer, only the writer does them: whoever appends has other work, too.
const QUICK_SYNC: Duration = Duration::from_micros(500);
/// As long as it is not known how long syncs take, the disk is taken for a slow one.
pub(super) const UNKNOWN_SYNC: Duration = Duration::from_millis(1);
/// How many syncs make up the usual time of one. After one that took very long the writer does as many more.
const SYNCS_REMEMBERED: u32 = 8;

/// The log behind all its handles.
pub(super) struct Core {
    pub shared: Mutex<Shared>,
    pub writer: Mutex<Writer>,
    /// Signals [`Core::run_writer`].
    pub wake: Condvar,
    pub options: Arc<Options>,
    pub store: Store,
    /// Until the log is closed.
    pub lock: Mutex<Option<LockGuard>>,
}

pub(super) struct Writer {
    pub file: Arc<dyn File>,
    pub number: u32,
    /// Length of the file.
    pub size: u32,
    /// Where the next record goes.
    pub head: u32,
    /// Everything before this offset is durable.
    pub synced_to: u32,
    pub last_sync: Duration,
    /// How long a sync has taken lately.
    pub usual_sync: Duration,
    /// Whether the last batch had several records: then more are on their way, and the next sync can be for all.
    pub is_crowded: bool,
    pub spare: Option<Arc<dyn File>>,
    pub next_try: Duration,
    pub buffer: Buffer,
    pub sync_mark: SyncMark,
}

impl Core {
    /// One group commit, then upkeep; `true` if it got anything done.
    pub(super) fn commit(&self, writer: &mut Writer) -> bool {
        if self.shared.lock().failed.is_some() {
            // Files that are given up now could leave a gap that a restart takes for damage.
            return false;
        }
        let committed = match self.take_batch(writer) {
            Ok(Some(batch)) => self.write_batch(writer, batch),
            Ok(None) => Ok(false),
            Err(error) => Err(error),
        };
        let result = committed.and_then(|committed| {
            self.mark_end(writer)?;
            Ok(self.look_after_files(writer)? || committed)
        });
        result.unwrap_or_else(|error| {
            self.fail(error, Vec::new());
            false
        })
    }

    /// The next batch, after making a new segment if the present one has no room for it.
    fn take_batch(&self, writer: &mut Writer) -> Result<Option<Batch>, Error> {
        loop {
            {
                let mut shared = self.shared.lock();
                if shared.failed.is_some() {
                    return Ok(None);
                }
                let room = writer.room();
                let now = (self.options.now)();
                match shared.queue.take(self.options.batch_limit_bytes, room, now) {
                    Taken::Batch(batch) => return Ok(Some(batch)),
                    Taken::Nothing => return Ok(None),
                    Taken::NoRoom => {}
                }
            }
            if !self.next_segment(writer)? {
                return Ok(None);
            }
        }
    }

    /// Writes and syncs a batch and answers everybody in it.
    pub(super) fn write_batch(&self, writer: &mut Writer, batch: Batch) -> Result<bool, Error> {
        #[cfg(test)]
        let batch = self.acknowledge_if_broken(batch);
        writer.is_crowded = batch.records.len() > 1;
        let offsets = self.encode(writer, &batch.records);
        let is_forced = batch.records.iter().any(Pending::forces_sync);
        if let Err(error) = self.write_and_sync(writer, is_forced) {
            self.fail(error, batch.records);
            return Ok(false);
        }
        let durable = writer.synced_to == writer.head;
        let Batch {
            mut records,
            bytes,
            since,
        } = batch;
        {
            let shared = &mut *self.shared.lock();
            shared.queue.written(bytes);
            shared.room = writer.room();
            for (record, offset) in records.iter_mut().zip(&offsets) {
                shared.record_written(record, writer.number, *offset);
                shared.releases_at_sync.append(&mut record.releases.0);
            }
            self.note_synced(shared, durable);
            shared.unmarked = durable;
            // What was only in memory until now may leave it.
            shared
                .cache
                .shrink_to(self.options.cache_limit_bytes, &mut shared.groups);
            self.count_batch(shared, records.len(), bytes, since);
        }
        answer(records, &Ok(()));
        Ok(true)
    }

    #[cfg(test)]
    fn acknowledge_if_broken(&self, mut batch: Batch) -> Batch {
        if self.options.acknowledge_before_sync {
            let done = batch
                .records
                .iter_mut()
                .filter_map(|record| record.done.take());
            done.for_each(|done| done(Ok(())));
        }
        batch
    }

    /// Encodes records into the buffer; the offsets they will have in the segment.
    fn encode(&self, writer: &mut Writer, records: &[Pending]) -> Vec<u32> {
        let seed = self.store.seed(writer.number);
        let mut offsets = Vec::with_capacity(records.len());
        for record in records {
            offsets.push(writer.head + writer.buffer.len() as u32);
            let header = Header {
                kind: record.kind,
                key: record.key,
                is_encrypted: false,
                group: record.group,
                index: record.index,
                body_len: 0,
                body_crc: 0,
                synced_to: writer.synced_to,
            };
            let keys = self.store.fs.keys();
            writer.buffer.push(seed, keys, &header, &record.body);
        }
        offsets
    }

    fn write_and_sync(&self, writer: &mut Writer, is_forced: bool) -> Result<(), Error> {
        let bytes = writer.buffer.len() as u32;
        let written = writer.buffer.write_to(&*writer.file, writer.head.into());
        written.map_err(self.store.io("write", writer.number))?;
        writer.head += bytes;
        match is_forced || self.is_sync_due(writer, (self.options.now)()) {
            true => self.sync(writer),
            false => Ok(()),
        }
    }

    /// Whether what is written now has to be synced with it.
    pub(super) fn is_sync_due(&self, writer: &Writer, now: Duration) -> bool {
        match self.options.sync {
            SyncPolicy::Always => true,
            SyncPolicy::Interval(interval) => now >= writer.last_sync + interval,
        }
    }

    /// Makes everything written durable.
    pub(super) fn sync(&self, writer: &mut Writer) -> Result<(), Error> {
        let start = (self.options.now)();
        writer
            .file
            .sync_data()
            .map_err(self.store.io("sync", writer.number))?;
        writer.synced_to = writer.head;
        writer.last_sync = (self.options.now)();
        let took = writer.last_sync.saturating_sub(start);
        writer.usual_sync = (writer.usual_sync * (SYNCS_REMEMBERED - 1) + took) / SYNCS_REMEMBERED;
        let mut shared = self.shared.lock();
        shared.stats.syncs += 1;
        shared.stats.sync_duration_us.record_us(took);
        Ok(())
    }

    /// After a write: what it made superfluous is so only when the write is durable.
    pub(super) fn note_synced(&self, shared: &mut Shared, durable: bool) {
        shared.unsynced = !durable;
        if durable {
            let releases = std::mem::take(&mut shared.releases_at_sync);
            shared.segments.release(releases);
        }
    }

    fn count_batch(&self, shared: &mut Shared, records: usize, bytes: u64, since: Duration) {
        let stats = &mut shared.stats;
        stats.commits += 1;
        stats.records += records as u64;
        stats.bytes_written += bytes;
        stats
            .commit_latency_us
            .record_us((self.options.now)().saturating_sub(since));
        stats.batch_bytes.record(bytes);
        stats.batch_records.record(records as u64);
    }

    /// When nothing follows at once: leaves word that all before the end was durable, so that
    /// later damage to the last batch is not taken for a torn write. Not synced; it reaches the
    /// disk in its own time.
    pub(super) fn mark_end(&self, writer: &mut Writer) -> Result<(), Error> {
        {
            let mut shared = self.shared.lock();
            if !shared.unmarked || !shared.queue.is_empty() || shared.failed.is_some() {
                return Ok(());
            }
            shared.unmarked = false;
        }
        let note = Note {
            segment: writer.number,
            offset: writer.head,
        };
        let now = (self.options.now)();
        writer.sync_mark.write(&self.store, note, now);
        let seed = self.store.seed(writer.number);
        let bytes = record::mark(seed, writer.head, Ending::Open);
        let written = writer.file.write_all_at(&bytes, u64::from(writer.head));
        written.map_err(self.store.io("write", writer.number))
    }

    /// Ends the log: nobody is told that anything is durable any more.
    pub(super) fn fail(&self, error: Error, records: Vec<Pending>) {
        let (first, waiting) = {
            let mut shared = self.shared.lock();
            let first = shared.failed.is_none();
            shared.failed.get_or_insert_with(|| error.clone());
            (first, shared.queue.abandon())
        };
        if first {
            (self.options.on_fatal)(&error);
        }
        answer(records, &Err(error.clone()));
        answer(waiting, &Err(error));
        self.wake.notify_all();
    }
}

impl Writer {
    /// Bytes left in the segment for records; there is always room for a mark behind them.
    pub(super) fn room(&self) -> u64 {
        let used = u64::from(self.head) + HEADER_LEN as u64;
        u64::from(self.size).saturating_sub(used)
    }

    /// Whether somebody else than the writer may sync: it will not take long, and is for him alone.
    pub(super) fn syncs_quickly(&self) -> bool {
        self.usual_sync <= QUICK_SYNC && !self.is_crowded
    }
}

pub(super) fn answer(records: Vec<Pending>, result: &Result<(), Error>) {
    for record in records {
        if let Some(done) = record.done {
            done(result.clone());
        }
    }
}
