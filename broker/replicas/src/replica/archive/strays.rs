//! The grace period of strays: objects that a listing has found, and that nothing on this server accounts for.
//!
//! Most are interrupted uploads. But after a rollback of the store, they hold the only copy of later messages.

use std::collections::BTreeMap;
use std::time::Duration;

use jetstream::archive::count_messages;
use messages::{MessageStore, Place};
use tokio::time::Instant;

/// Counts from when this process first saw the object, so that neither its age nor a clock step shortens it.
const GRACE_PERIOD: Duration = Duration::from_secs(3 * 24 * 3600);

/// Each stray, with the time at which it was found.
pub(super) struct Strays<N>(BTreeMap<N, Instant>);

impl<N> Default for Strays<N> {
    fn default() -> Self {
        Strays(BTreeMap::new())
    }
}

impl<N: Ord> Strays<N> {
    /// Replaces the strays with those of a new listing.
    pub fn set(&mut self, listed: impl IntoIterator<Item = N>) {
        let with_time = |name| {
            let found_at = self.0.get(&name).copied().unwrap_or_else(Instant::now);
            (name, found_at)
        };
        self.0 = listed.into_iter().map(with_time).collect();
    }

    /// Takes the strays whose grace period is over, and the urgent ones.
    pub fn take_due(&mut self, is_urgent: impl Fn(&N) -> bool) -> Vec<N> {
        let due = self.0.extract_if(.., |name, at| {
            at.elapsed() >= GRACE_PERIOD || is_urgent(name)
        });
        due.map(|(name, _)| name).collect()
    }
}

/// Whether the stream has removed a message that an object which starts at `first_seq` may hold. Its name does not give
/// its end, but it is at most one segment long, so it overlaps at most two of this replica's.
pub(super) fn may_hold_removed(store: &dyn MessageStore, first_seq: u64) -> bool {
    let segment_end = |from: u64| {
        let places = [Place::Disk, Place::OwnObject, Place::SharedObjects];
        let place = places
            .into_iter()
            .find(|it| store.next_segment(from..=from, *it).is_some());
        let segment = place.and_then(|it| store.next_segment(from..=u64::MAX, it));
        segment.map_or(store.last_seq(), |seqs| *seqs.end())
    };
    let last_seq = segment_end(segment_end(first_seq) + 1);
    first_seq <= last_seq && count_messages(store, first_seq..=last_seq) <= last_seq - first_seq
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_grace_period_counts_from_the_first_listing() {
        let mut strays = Strays::default();
        strays.set([1, 2, 3]);
        tokio::time::advance(GRACE_PERIOD / 2).await;
        strays.set([2, 3, 4]);
        assert_eq!(strays.take_due(|it| *it == 3), [3]);
        for due in [2, 4] {
            tokio::time::advance(GRACE_PERIOD / 2).await;
            assert_eq!(strays.take_due(|_| false), [due]);
        }
    }
}
