//! The second stage of a commit: makes what is written durable, while the next batches are written.

use std::time::Duration;

use parking_lot::MutexGuard;

use super::record::Ending;
use super::upkeep::Spare;
use super::writer::{Active, Core, Writer};
use super::{Error, SyncPolicy};

/// How many syncs make up the usual time of one.
const SYNCS_REMEMBERED: u32 = 8;

/// The guard of [`Core::sync_turn`].
pub(super) type SyncTurn<'a> = MutexGuard<'a, ()>;

impl Core {
    /// Whether a callback waits for a sync, or the interval is over.
    pub(super) fn is_sync_due(&self, writer: &Writer) -> bool {
        !writer.unanswered.is_empty() || !writer.active.is_synced() && self.is_interval_over(writer)
    }

    pub(super) fn is_interval_over(&self, writer: &Writer) -> bool {
        match self.options.sync {
            SyncPolicy::Always => false,
            SyncPolicy::Interval(interval) => (self.options.now)() >= writer.last_sync + interval,
        }
    }

    /// Makes everything written so far durable and fires its callbacks. Unlocks the writer meanwhile.
    pub(super) fn sync(
        &self,
        _turn: &SyncTurn<'_>,
        writer: &mut MutexGuard<'_, Writer>,
    ) -> Result<(), Error> {
        let (active, previous) = (writer.active.clone(), writer.previous.clone());
        // None of these is answered meanwhile, since the first one needs this sync.
        let covered = writer.unanswered.len();
        let releases = {
            let mut shared = self.shared.lock();
            (shared.is_syncing, shared.needs_sync) = (true, false);
            self.wake_helpers(&shared);
            std::mem::take(&mut shared.releases_at_sync)
        };
        let (start, may_spawn) = ((self.options.now)(), writer.may_spawn);
        writer.last_sync = start;
        let took = MutexGuard::unlocked(writer, || {
            let synced = match &previous {
                None => self.sync_segment(&active),
                Some(previous) => self.finish_roll(previous, &active, may_spawn),
            };
            let took = (self.options.now)().saturating_sub(start);
            self.shared.lock().is_syncing = false;
            synced.map(|()| took)
        })?;
        {
            let mut shared = self.shared.lock();
            shared.check_intact()?;
            writer.note_synced(&active, took);
            if let Some(previous) = previous {
                writer.previous = None;
                shared.spare = Spare::Missing;
                shared.unsynced_endings.push(previous.number);
            }
            shared.segments.release(releases);
            shared.unsynced = !writer.active.is_synced();
            shared.unmarked = !shared.unsynced;
            shared.stats.syncs += 1;
            shared.stats.sync_duration_us.record_us(took);
        }
        for batch in writer.unanswered.range_mut(..covered) {
            batch.needs_sync = false;
        }
        self.answer_finished(writer);
        Ok(())
    }

    fn sync_segment(&self, segment: &Active) -> Result<(), Error> {
        let synced = segment.file.sync_data();
        synced.map_err(self.store.io("sync", segment.number))
    }

    /// Makes a new segment part of the log, in the time of two fsyncs. Its header says where the previous one ends, so
    /// both are durable before it gets its name. Only then may the previous one say that the log continues.
    fn finish_roll(&self, previous: &Active, next: &Active, may_spawn: bool) -> Result<(), Error> {
        std::thread::scope(|scope| {
            let sync_previous = || match previous.is_synced() {
                true => Ok(()),
                false => self.sync_segment(previous),
            };
            let parallel = (may_spawn && !previous.is_synced())
                .then(|| std::thread::Builder::new().spawn_scoped(scope, sync_previous));
            self.sync_segment(next)?;
            match parallel {
                Some(Ok(thread)) => thread.join().expect("an fsync does not panic"),
                _ => sync_previous(),
            }
        })?;
        self.store.name_spare(next.number)?;
        self.write_ending(previous, Ending::Continued)
    }
}

impl Writer {
    /// The writer may have gone on to the next segment since `synced` was copied.
    fn note_synced(&mut self, synced: &Active, took: Duration) {
        let segments = self.previous.iter_mut().chain([&mut self.active]);
        for segment in segments.filter(|segment| segment.number == synced.number) {
            segment.synced_to = synced.head;
        }
        self.usual_sync = (self.usual_sync * (SYNCS_REMEMBERED - 1) + took) / SYNCS_REMEMBERED;
    }
}
