//! Maintains the segment files beside the commits: reclaims the oldest, and keeps a spare ready.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;

use super::segment::OVERHEAD_BYTES;
use super::shared::{RESERVE_BYTES, Shared};
use super::writer::Core;
use super::{Damage, Error};
use crate::fs::File;

/// Time between two attempts to allocate a spare on a full disk.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long the log waits before it reallocates a spare that it gave up for other writers.
const SPARE_GIVEN_UP: Duration = Duration::from_secs(2);
/// By how many segments the writes may be ahead of the syncs.
const PROVISIONAL_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Upkeep {
    /// No spare is allocated before this time.
    next_try: Duration,
}

/// The file that becomes the next segment. Upkeep provides it, and a write takes it.
pub(super) enum Spare {
    Missing,
    /// An allocated file, with its length.
    Ready(Arc<dyn File>, u32),
    /// The spare has become the active segment, and a new one may not be allocated yet.
    Taken,
}

impl Spare {
    /// Bytes of records that it can take.
    pub(super) fn room(&self) -> u64 {
        match self {
            Spare::Ready(_, size) => u64::from(size - OVERHEAD_BYTES),
            Spare::Missing | Spare::Taken => 0,
        }
    }
}

impl Shared {
    /// Takes the spare if the next record fits only there.
    pub(super) fn take_spare(&mut self) -> Option<(Arc<dyn File>, u32)> {
        let bytes = self.queue.front_bytes();
        let Spare::Ready(file, size) = &self.spare else {
            return None;
        };
        if bytes <= self.room || bytes > self.spare.room() {
            return None;
        }
        let spare = (file.clone(), *size);
        self.spare = Spare::Taken;
        self.provisional += 1;
        Some(spare)
    }

    /// Requests a new spare after the last one was taken and renamed, unless the syncs must catch up first.
    pub(super) fn request_next_spare(&mut self) {
        let limit = match self.is_tight() {
            true => 1,
            false => PROVISIONAL_MAX,
        };
        if matches!(self.spare, Spare::Taken) && self.provisional < limit {
            self.spare = Spare::Missing;
        }
    }

    pub(super) fn wants_upkeep(&self) -> bool {
        self.needs_spare() && !self.full
            || self.reclaimable().is_some()
            || !self.unsynced_endings.is_empty()
            || self.unsynced_notes.is_some()
    }

    fn is_spare_too_small(&self) -> bool {
        self.queue.front_bytes() > self.room.max(self.spare.room())
    }

    fn has_small_spare(&self) -> bool {
        self.full && matches!(self.spare, Spare::Ready(..))
    }

    fn needs_spare(&self) -> bool {
        match self.spare {
            Spare::Missing => true,
            // A small spare is enlarged when there is space.
            Spare::Ready(..) => self.full || self.is_spare_too_small(),
            Spare::Taken => false,
        }
    }

    /// The oldest segment, if it can go or its values can be moved.
    fn reclaimable(&self) -> Option<u32> {
        let (&number, segment) = self.segments.0.first_key_value()?;
        // The last confirmed segment always stays.
        let kept = 1 + self.provisional;
        // Keep the segment before a missing one, because it is needed to detect the gap.
        let is_evidence = |damage: &Damage| {
            let here = damage.segment == u64::from(number);
            let behind = damage.segment == u64::from(number) + 1 && damage.len == 0;
            (here || behind) && damage.groups != Some(Vec::new())
        };
        let is_needed = self.segments.0.len() <= kept
            || segment.entries > 0
            || segment.values > 0 && segment.moving
            || self.damage.iter().any(is_evidence);
        (!is_needed).then_some(number)
    }
}

impl Core {
    /// One round of upkeep; `true` if anything changed. It reclaims one segment at most, so that the next spare does
    /// not wait for a long series of deletions.
    pub(super) fn maintain(&self, upkeep: &mut Upkeep) -> Result<bool, Error> {
        let has_changed = self.reclaim_oldest(upkeep)? | self.provide_spare(upkeep)?;
        self.sync_marks(upkeep)?;
        Ok(has_changed)
    }

    fn reclaim_oldest(&self, upkeep: &mut Upkeep) -> Result<bool, Error> {
        let mut shared = self.shared.lock();
        let (Some(number), Some(mut oldest)) =
            (shared.reclaimable(), shared.segments.0.first_entry())
        else {
            return Ok(false);
        };
        if oldest.get().values > 0 {
            oldest.get_mut().moving = true;
            shared.move_values(number);
            self.wake_writer(shared);
            return Ok(true);
        }
        let segment = oldest.remove();
        let is_reused = number > shared.retire_to.max(shared.evacuate_to)
            && (matches!(shared.spare, Spare::Missing) || shared.has_small_spare())
            && segment.size == u64::from(self.store.segment_size);
        if is_reused {
            shared.spare = Spare::Missing;
        }
        let is_tight = shared.is_tight();
        let is_needed_by_next = shared.unsynced_endings.contains(&number);
        self.publish_limits(&shared);
        drop(shared);
        if is_needed_by_next {
            // Recovery adopts a provisional segment only if its predecessor exists.
            self.store.sync_dir()?;
        }
        if is_reused && !segment.is_lent() {
            self.store.recycle(number)?;
            self.set_spare(Spare::Ready(segment.file, self.store.segment_size));
        } else {
            if !is_tight {
                // Provide the spare first, because appends may be waiting for it and a deletion takes a sync.
                self.provide_spare(upkeep)?;
            }
            self.store.remove(number)?;
        }
        // There may be space for a spare now.
        upkeep.next_try = Duration::ZERO;
        Ok(true)
    }

    /// Allocates a spare that takes the next record, if there is none and it is time to try.
    fn provide_spare(&self, upkeep: &mut Upkeep) -> Result<bool, Error> {
        let now = (self.options.now)();
        let needed = {
            let mut shared = self.shared.lock();
            if !shared.needs_spare() || now < upkeep.next_try {
                return Ok(false);
            }
            if shared.has_small_spare() {
                // The current spare stays usable while the lock is released.
                let free_bytes = MutexGuard::unlocked(&mut shared, || self.store.free_bytes());
                if free_bytes + shared.spare.room() + u64::from(OVERHEAD_BYTES)
                    < self.store.segment_size.into()
                    || !shared.needs_spare()
                {
                    return Ok(false);
                }
            }
            shared.spare = Spare::Missing;
            Some(shared.queue.front_bytes()).filter(|bytes| *bytes > shared.room)
        };
        let needed = needed.unwrap_or(0) as u32 + OVERHEAD_BYTES;
        let size = self.store.segment_size.max(needed.next_multiple_of(4096));
        let Some(file) = self.store.make_spare(size)? else {
            upkeep.next_try = now + RETRY_INTERVAL;
            self.set_spare(self.make_small_spare()?);
            return Ok(false);
        };
        self.set_spare(Spare::Ready(file, size));
        Ok(true)
    }

    /// A spare for the entries that free space.
    fn make_small_spare(&self) -> Result<Spare, Error> {
        let size = (self.store.segment_size / 8)
            .clamp(OVERHEAD_BYTES + 1, RESERVE_BYTES as u32)
            .next_multiple_of(4096);
        let file = self.store.make_spare(size)?;
        Ok(file.map_or(Spare::Missing, |file| Spare::Ready(file, size)))
    }

    /// Syncs the marks that only help to distinguish corruption from a torn write. No commit waits for them.
    fn sync_marks(&self, upkeep: &mut Upkeep) -> Result<(), Error> {
        let endings = {
            let mut shared = self.shared.lock();
            // The next round has more urgent work.
            if shared.needs_spare() && !shared.full || shared.reclaimable().is_some() {
                return Ok(());
            }
            std::mem::take(&mut shared.unsynced_endings)
        };
        // The loss of any segment but the last shows as a gap.
        if let Some(&number) = endings.last() {
            self.store.sync_dir()?;
            self.provide_spare(upkeep)?;
            let file = self.shared.lock().segments.file(number);
            let synced = file.map_or(Ok(()), |file| file.sync_data());
            synced.map_err(self.store.io("sync", number))?;
        }
        let notes = self.shared.lock().unsynced_notes.take();
        if let Some(file) = notes {
            // The note before stays valid.
            file.sync_data().ok();
        }
        Ok(())
    }

    /// Shrinks the spare, because others have no space; `false` if there is none of the usual size, or queued records need it.
    pub(super) fn give_up_spare(&self) -> Result<bool, Error> {
        let mut upkeep = self.upkeep.lock();
        {
            let mut shared = self.shared.lock();
            let is_needed = shared.queue.bytes() > shared.room;
            if shared.closed
                || is_needed
                || shared.full
                || !matches!(shared.spare, Spare::Ready(..))
            {
                return Ok(false);
            }
            (shared.spare, shared.full) = (Spare::Missing, true);
            self.publish_limits(&shared);
        }
        tracing::warn!("WAL released its spare segment to free disk space");
        upkeep.next_try = (self.options.now)() + SPARE_GIVEN_UP;
        // The thread has to set its timer.
        self.wake_upkeep.notify_one();
        self.set_spare(self.make_small_spare()?);
        Ok(true)
    }

    /// Records the outcome of an attempt to provide a spare.
    fn set_spare(&self, spare: Spare) {
        let full = !matches!(spare, Spare::Ready(_, size) if size >= self.store.segment_size);
        let mut shared = self.shared.lock();
        if shared.full != full {
            tracing::warn!(has_spare = !full, "WAL spare segment state changed");
            self.wake_upkeep.notify_one();
        }
        (shared.spare, shared.full) = (spare, full);
        self.publish_limits(&shared);
        let is_awaited = shared.spare.room() > 0 && shared.queue.is_urgent();
        self.signal(shared, is_awaited);
    }
}
