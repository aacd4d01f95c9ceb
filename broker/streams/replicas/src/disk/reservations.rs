//! The disk space that incoming snapshots have reserved, so that they neither fill the volume nor count on the same bytes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use storage::fs::Space;
use tokio::time::Instant;

/// A new replica leaves the volume's size divided by this free, up to the maximum. That is at least one segment of the
/// WAL, without which the disk counts as full.
const VOLUME_PER_MARGIN: u64 = 32;
const MARGIN_BYTES_MAX: u64 = 64 << 20;
/// A pause ends early once the free space has grown by its size divided by this.
const FREE_PER_GROWTH: u64 = 8;

/// The free space that new replicas may take.
pub fn usable_bytes(space: Space) -> u64 {
    let margin = MARGIN_BYTES_MAX.min(space.total / VOLUME_PER_MARGIN);
    space.free.saturating_sub(margin)
}

#[derive(Default)]
pub struct Reservations {
    sums: Arc<Mutex<Progress>>,
    /// The groups whose last snapshot did not fit. These outlast the reopening of a replica.
    pauses: Mutex<BTreeMap<u64, Pause>>,
}

#[derive(Default)]
struct Progress {
    /// Reserved, and not yet written.
    missing_bytes: u64,
    received_bytes: u64,
}

struct Pause {
    until: Instant,
    /// The free space that ends it early.
    free_bytes: u64,
    /// What the snapshot asked for, if it was refused.
    refused_bytes: u64,
}

impl Reservations {
    /// An empty reservation, for a transfer that begins.
    pub(crate) fn open(&self) -> Reservation {
        Reservation {
            sums: self.sums.clone(),
            own: Progress::default(),
        }
    }

    /// What unfinished transfers have written.
    pub fn received_bytes(&self) -> u64 {
        self.sums.lock().received_bytes
    }

    /// What the snapshots that were just refused have asked for.
    pub fn refused_bytes(&self) -> u64 {
        let mut pauses = self.pauses.lock();
        pauses.retain(|_, it| Instant::now() < it.until);
        let refused = pauses.values().map(|it| it.refused_bytes);
        refused.fold(0, u64::saturating_add)
    }

    /// Pauses the transfers to a group whose snapshot did not fit into `free_bytes`.
    pub(crate) fn pause(&self, group: u64, time: Duration, free_bytes: u64, refused_bytes: u64) {
        let pause = Pause {
            until: Instant::now() + time,
            free_bytes: free_bytes.saturating_add(free_bytes / FREE_PER_GROWTH + 1),
            refused_bytes,
        };
        let mut pauses = self.pauses.lock();
        pauses.retain(|_, it| Instant::now() < it.until);
        pauses.insert(group, pause);
    }

    /// Ends a group's pause if it is due. Returns false while it lasts.
    pub(crate) fn try_resume(&self, group: u64, free_bytes: u64) -> bool {
        let mut pauses = self.pauses.lock();
        let lasts = |it: &Pause| Instant::now() < it.until && free_bytes < it.free_bytes;
        if pauses.get(&group).is_some_and(lasts) {
            return false;
        }
        pauses.remove(&group);
        true
    }
}

/// One transfer's part of the volume. Dropping it releases what has not been written.
pub(crate) struct Reservation {
    sums: Arc<Mutex<Progress>>,
    own: Progress,
}

impl Reservation {
    /// Reserves what the transfer lacks of `total_bytes`, in place of its earlier reservation.
    ///
    /// # Errors
    /// What the other transfers leave of `free_bytes` is too little.
    pub(crate) fn reserve(&mut self, total_bytes: u64, free_bytes: u64) -> Result<(), Shortfall> {
        let needed_bytes = total_bytes.saturating_sub(self.own.received_bytes);
        let mut sums = self.sums.lock();
        let others = sums.missing_bytes - self.own.missing_bytes;
        let available_bytes = free_bytes.saturating_sub(others);
        if needed_bytes > available_bytes {
            return Err(Shortfall {
                needed_bytes,
                available_bytes,
            });
        }
        sums.missing_bytes = others + needed_bytes;
        self.own.missing_bytes = needed_bytes;
        Ok(())
    }

    /// Records that the transfer has written this many bytes in all. The volume's free space shows them from now on.
    pub(crate) fn set_received(&mut self, received_bytes: u64) {
        let written = received_bytes.saturating_sub(self.own.received_bytes);
        self.set(Progress {
            missing_bytes: self.own.missing_bytes.saturating_sub(written),
            received_bytes,
        });
    }

    /// Ends the reservation, because the transfer has become the replica or was discarded.
    pub(crate) fn release(&mut self) {
        self.set(Progress::default());
    }

    fn set(&mut self, new: Progress) {
        let mut sums = self.sums.lock();
        sums.missing_bytes = sums.missing_bytes - self.own.missing_bytes + new.missing_bytes;
        sums.received_bytes = sums.received_bytes - self.own.received_bytes + new.received_bytes;
        self.own = new;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

/// Why a snapshot is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the snapshot needs {needed_bytes} bytes, and the volume has {available_bytes} for it; enlarge it, or delete \
     messages or what `weir set-aside list` shows"
)]
pub(crate) struct Shortfall {
    pub(crate) needed_bytes: u64,
    available_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_do_not_count_on_the_same_bytes() {
        let all = Reservations::default();
        let mut first = all.open();
        let mut second = all.open();
        assert_eq!(first.reserve(60, 100), Ok(()));
        let shortfall = Shortfall {
            needed_bytes: 41,
            available_bytes: 40,
        };
        assert_eq!(second.reserve(41, 100), Err(shortfall));
        first.set_received(50);
        assert_eq!(all.received_bytes(), 50);
        assert!(second.reserve(41, 50).is_err());
        assert_eq!(second.reserve(40, 50), Ok(()));
        assert_eq!(first.reserve(60, 50), Ok(()), "it resumes");
        drop(first);
        assert_eq!(all.received_bytes(), 0);
        assert_eq!(second.reserve(100, 100), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_ends_in_time_or_with_more_space() {
        let all = Reservations::default();
        let time = Duration::from_secs(5);
        all.pause(1, time, 800, 2000);
        assert_eq!(all.refused_bytes(), 2000);
        assert!(!all.try_resume(1, 900) && all.try_resume(2, 0));
        assert!(all.try_resume(1, 901));
        assert_eq!(all.refused_bytes(), 0);
        all.pause(1, time, 800, 2000);
        tokio::time::advance(time).await;
        assert!(all.try_resume(1, 0));
    }
}
