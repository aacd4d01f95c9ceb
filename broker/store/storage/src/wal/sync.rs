//! The second stage of a commit: makes what is written durable, while the next batches are written.

use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::MutexGuard;

use super::record::Ending;
use super::writer::{Active, Core, Writer};
use super::{Error, SyncPolicy};

/// The number of syncs over which their duration is averaged.
const SYNCS_REMEMBERED: u32 = 8;
/// A local SSD syncs faster than this, and a network volume usually does not.
const SLOW_SYNC: Duration = Duration::from_millis(1);

/// The guard of [`Core::sync_turn`].
pub(super) type SyncTurn<'a> = MutexGuard<'a, ()>;

/// What a roll has to sync.
enum Target<'a> {
    Segment(&'a Active),
    Directory,
}

impl Core {
    /// Whether a callback or a provisional segment waits for a sync, or the interval is over.
    pub(super) fn is_sync_due(&self, writer: &Writer) -> bool {
        !writer.unanswered.is_empty()
            || !writer.previous.is_empty()
            || !writer.active.is_synced() && self.is_interval_over(writer)
    }

    pub(super) fn is_interval_over(&self, writer: &Writer) -> bool {
        match self.options.sync {
            SyncPolicy::Always => false,
            SyncPolicy::Interval(interval) => (self.options.now)() >= writer.last_sync + interval,
        }
    }

    /// Makes everything written so far durable, and its callbacks ready. Unlocks the writer meanwhile.
    pub(super) fn sync(
        &self,
        _turn: &SyncTurn<'_>,
        writer: &mut MutexGuard<'_, Writer>,
    ) -> Result<(), Error> {
        let (active, previous) = (writer.active.clone(), writer.previous.clone());
        // None of these batches is acknowledged during the sync, because the first one waits for it.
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
            // Batches that need no sync must not wait for this one.
            self.run_callbacks();
            let synced = match previous.is_empty() {
                true => self.sync_segment(&active),
                false => self.finish_rolls(&previous, &active, may_spawn),
            };
            let took = (self.options.now)().saturating_sub(start);
            self.shared.lock().is_syncing = false;
            synced.map(|()| took)
        })?;
        let mut shared = self.shared.lock();
        shared.check_intact()?;
        writer.note_synced(&active, took);
        let is_slow = writer.usual_sync > SLOW_SYNC;
        self.has_slow_syncs.store(is_slow, Ordering::Relaxed);
        let ended = writer.previous.drain(..previous.len());
        shared.unsynced_endings.extend(ended.map(|it| it.number));
        shared.provisional -= previous.len();
        shared.request_next_spare();
        shared.segments.release(releases);
        shared.unsynced = !writer.active.is_synced();
        shared.unmarked = !shared.unsynced;
        shared.stats.syncs += 1;
        shared.stats.sync_duration_us.record_us(took);
        for batch in writer.unanswered.range_mut(..covered) {
            batch.needs_sync = false;
        }
        self.finish_batches(writer, &mut shared, || start + took);
        Ok(())
    }

    fn sync_segment(&self, segment: &Active) -> Result<(), Error> {
        let synced = segment.file.sync_data();
        synced.map_err(self.store.io("sync", segment.number))
    }

    /// Syncs and confirms the provisional segments. This takes the time of one fsync, because their provisional names
    /// suffice. The previous segment is marked as continued only once the new name is durable.
    fn finish_rolls(
        &self,
        previous: &[Active],
        active: &Active,
        may_spawn: bool,
    ) -> Result<(), Error> {
        let unsynced = previous.iter().filter(|segment| !segment.is_synced());
        let mut targets: Vec<_> = unsynced.map(Target::Segment).collect();
        targets.push(Target::Directory);
        targets.push(Target::Segment(active));
        self.sync_together(&targets, may_spawn)?;
        for segment in previous {
            self.store.confirm(segment.number + 1)?;
            self.write_ending(segment, Ending::Continued)?;
        }
        Ok(())
    }

    /// Syncs the last target on this thread, and each other target on its own thread if one can be started.
    fn sync_together(&self, targets: &[Target<'_>], may_spawn: bool) -> Result<(), Error> {
        let Some((first, rest)) = targets.split_first() else {
            return Ok(());
        };
        let sync_first = || match first {
            Target::Segment(segment) => self.sync_segment(segment),
            Target::Directory => self.store.sync_dir(),
        };
        std::thread::scope(|scope| {
            let parallel = (may_spawn && !rest.is_empty())
                .then(|| std::thread::Builder::new().spawn_scoped(scope, sync_first));
            self.sync_together(rest, may_spawn)?;
            match parallel {
                Some(Ok(thread)) => thread.join().expect("an fsync does not panic"),
                _ => sync_first(),
            }
        })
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
