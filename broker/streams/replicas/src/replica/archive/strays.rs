//! The grace period of strays: objects that a listing has found, and that nothing on this server accounts for.
//!
//! Most are interrupted uploads. But after a rollback of the store, they hold the only copy of later messages.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use jetstream::archive::{count_messages, first_message};
use messages::{MessageStore, Place};
use smart_default::SmartDefault;
use tokio::time::Instant;

use crate::replica::Replica;

/// Beyond this many ranges of erasures, the lowest two are merged.
const ERASURES_MAX: usize = 256;
/// Counts from when this process first saw the object, so that neither its age nor a clock step shortens it.
const GRACE_PERIOD: Duration = Duration::from_secs(3 * 24 * 3600);

/// Each stray, with the time at which it was found.
#[derive(SmartDefault)]
pub(super) struct Strays<N>(BTreeMap<N, Instant>);

impl<N: Ord> Strays<N> {
    /// Replaces the strays with those of a new listing.
    pub(crate) fn set(&mut self, listed: impl IntoIterator<Item = N>) {
        let with_time = |name| {
            let found_at = self.0.get(&name).copied().unwrap_or_else(Instant::now);
            (name, found_at)
        };
        self.0 = listed.into_iter().map(with_time).collect();
    }

    /// Takes the strays whose grace period is over, and the urgent ones.
    pub(crate) fn take_due(&mut self, is_urgent: impl Fn(&N) -> bool) -> Vec<N> {
        let due = self.0.extract_if(.., |name, at| {
            at.elapsed() >= GRACE_PERIOD || is_urgent(name)
        });
        due.map(|(name, _)| name).collect()
    }
}

/// The ranges in which this process knows of an erasure: the last sequence of each, by its first.
#[derive(Default)]
pub(super) struct Erasures(BTreeMap<u64, u64>);

impl Erasures {
    fn insert(&mut self, seqs: RangeInclusive<u64>) {
        let last = self.0.entry(*seqs.start()).or_default();
        *last = (*last).max(*seqs.end());
        if self.0.len() > ERASURES_MAX
            && let (Some(a), Some(b)) = (self.0.pop_first(), self.0.pop_first())
        {
            self.0.insert(a.0, a.1.max(b.1));
        }
    }
}

/// Records that the removed messages among `seqs` may have been erased.
pub(in crate::replica) fn note_erasure(replica: &Replica, seqs: RangeInclusive<u64>) {
    if replica.storage.archive.is_some() {
        replica.archiving.erasures.lock().insert(seqs);
    }
}

/// Records that any message so far may have been erased, unless the stream shares its objects.
pub(in crate::replica) fn note_unknown_erasures(replica: &Replica) {
    replica.read(|machine| {
        if !machine.archive().is_open() {
            note_erasure(replica, 0..=machine.store().last_seq());
        }
    });
}

/// Records the erasures that the archive has yet to follow, which may date from before a restart.
pub(super) fn note_pending_erasures(replica: &Replica) {
    replica.read(|machine| {
        let table = machine.archive();
        if table.has_erasures() {
            table
                .outdated()
                .for_each(|it| note_erasure(replica, it.seqs()));
        }
    });
}

/// Whether an object that starts at `first_seq` may hold an erased message. Its name does not give its end, but it is
/// at most one segment long, so it overlaps at most two of this replica's.
pub(super) fn may_hold_erased(replica: &Replica, first_seq: u64) -> bool {
    replica.read(|machine| {
        let store = machine.store();
        let last_seq = segment_end(store, segment_end(store, first_seq) + 1);
        let erasures = replica.archiving.erasures.lock();
        erasures.0.range(..=last_seq).any(|(&first, &last)| {
            let (first, last) = (first.max(first_seq), last.min(last_seq));
            first <= last && count_messages(store, first..=last) <= last - first
        })
    })
}

/// The last sequence before the segment that follows the one with the first message from `from`.
fn segment_end(store: &dyn MessageStore, from: u64) -> u64 {
    let next = first_message(store, from..=u64::MAX).and_then(|seq| {
        let place = [Place::Disk, Place::OwnObject, Place::SharedObjects]
            .into_iter()
            .find(|it| store.next_segment(seq..=seq, *it).is_some())?;
        let segment = store.next_segment(seq..=u64::MAX, place)?;
        first_message(store, segment.end() + 1..=u64::MAX)
    });
    next.map_or(store.last_seq(), |seq| seq - 1)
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
