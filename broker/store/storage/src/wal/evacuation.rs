//! Replaces all files of the log, so that purged entries leave the disk.
//!
//! The log rolls past the active segment and past the spare, since both may be reused files with old records in them.
//! Entries that are still needed are [moved](super::moving). Upkeep then deletes the segments instead of reusing them.
//!
//! The caller repeats [`Wal::roll_for_evacuation`] and then [`Wal::move_for_evacuation`] until each returns 0, with a
//! [`Wal::sync_queued`] before every call.

use super::queue::{Done, Pending};
use super::record::Kind;
use super::shared::Shared;
use super::{Error, GroupId, Wal};

impl Shared {
    /// Queues a record that changes nothing and is always synced: the removal of a group that does not exist.
    fn queue_barrier(&mut self, done: Option<Done>) {
        let mut unused = GroupId(u64::MAX);
        while self.groups.contains_key(&unused) {
            unused.0 -= 1;
        }
        self.push(Pending {
            done,
            is_synced: true,
            ..Pending::new(Kind::Remove, unused, 0)
        });
    }

    /// Whether the next segment is ready, and the spare after it would not make the volume count as full.
    fn can_roll_early(&self) -> bool {
        let needed_bytes = self.options.free_bytes_min + self.options.segment_size_bytes;
        !self.full && self.spare.room() > 0 && self.free_bytes >= needed_bytes
    }
}

impl Wal {
    /// Calls `done` once everything that is queued now has been written and synced, under every sync policy.
    pub fn sync_queued(
        &self,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let mut shared = self.core.shared.lock();
        shared.check_open()?;
        shared.queue_barrier(Some(Box::new(done)));
        self.core.wake_writer(shared);
        Ok(())
    }

    /// Selects all files that exist now for deletion. Records that are still queued may be written to later ones.
    pub fn begin_evacuation(&self) {
        let mut shared = self.core.shared.lock();
        let active = shared.segments.0.keys().next_back().copied();
        // The spare becomes the next segment.
        shared.evacuate_to = active.map_or(0, |number| number + 1);
    }

    /// Ends the active segment if it is selected, unless the volume lacks the space. Returns the number of rolls that
    /// were still needed before this call. Blocks meanwhile.
    pub fn roll_for_evacuation(&self) -> Result<usize, Error> {
        let free_bytes = self.core.store.free_bytes();
        let mut writer = self.core.writer.lock();
        let mut shared = self.core.shared.lock();
        shared.check_open()?;
        shared.free_bytes = free_bytes;
        let rolls = (shared.evacuate_to + 1).saturating_sub(writer.active.number);
        if rolls > 0 && shared.can_roll_early() {
            writer.active.is_ended = true;
            shared.room = 0;
            // This record takes the spare, and keeps it from being given up until then.
            shared.queue_barrier(None);
            drop(writer);
            self.core.wake_writer(shared);
        }
        Ok(rolls as usize)
    }

    /// Moves some entries of every group out of the oldest segment, if that is selected. Returns the number of selected
    /// segments that are not deleted yet. Blocks meanwhile.
    pub fn move_for_evacuation(&self) -> Result<usize, Error> {
        let (segments, groups) = {
            // Under this lock, a segment that the log does not list is deleted durably.
            let _upkeep = self.core.upkeep.lock();
            let shared = self.core.shared.lock();
            shared.check_open()?;
            let segments = shared.segments.0.range(..=shared.evacuate_to).count();
            if segments == 0 {
                return Ok(0);
            }
            (segments, shared.groups_in_oldest_segment())
        };
        for group in groups {
            match self.core.move_entries(group) {
                // The next call continues, after the queue has been written.
                Err(Error::Busy { .. } | Error::Full) => break,
                moved => moved?,
            }
        }
        Ok(segments)
    }
}
