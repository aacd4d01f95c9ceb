//! The newest message of each subject that matches a set of filters, which is where a watcher starts.
//!
//! Listing them visits every matching subject. So a long list is kept, and follows appends and removals, until that has cost
//! more than another listing would. The result never depends on what is kept.

use bytes::Bytes;
use parking_lot::Mutex;

use super::seq_set::SeqSet;
use super::{Index, SeqList};
use crate::{Error, Filters, without_waiting};

/// The most lists that one store keeps.
const KEPT_MAX: usize = 4;
/// A shorter list is not kept. The tests' stores have few subjects.
const KEPT_SUBJECTS_MIN: u64 = if cfg!(test) { 1 } else { 1024 };
/// An unused list is dropped after this many appends for each of its subjects.
const APPENDS_PER_SUBJECT: u64 = 4;
/// The memory of a member of a sparse list.
const MEMBER_BYTES: u64 = 4;
/// Undoing an append costs as much as listing this many subjects.
const UNDO_COST: u64 = 4;
/// This many appends are always undone.
const UNDONE_MIN: u64 = 64;

/// The kept lists. The one that was used last is at the end.
#[derive(Default)]
pub(crate) struct Newest(Mutex<Vec<Kept>>);

struct Kept {
    filters: Filters,
    seqs: SeqSet,
    /// Since it was last used.
    appends: u64,
}

impl Newest {
    /// For each matching subject, its last sequence at or before `up_to_seq`.
    pub(crate) fn list<D>(
        &self,
        index: &Index<D>,
        filters: &Filters,
        up_to_seq: u64,
    ) -> Result<SeqList, Error> {
        let later = index.last_seq.saturating_sub(up_to_seq);
        if later > UNDONE_MIN.max(index.subjects.len() as u64 / UNDO_COST) {
            let seqs = index.last_per_subject(filters, up_to_seq)?;
            return Ok(seqs.into_iter().collect());
        }
        let mut seqs = self.current(index, filters)?;
        while let Some(seq) = seqs.last().filter(|seq| *seq > up_to_seq) {
            seqs.remove(seq);
            let Some(subject) = index.subject_of(seq)? else {
                continue;
            };
            let own = Filters::one(Bytes::copy_from_slice(subject));
            let earlier = match own.literal() {
                Some(_) => index.last_matching(&own, up_to_seq)?,
                // A stored subject with a wildcard token cannot be looked up by a filter.
                None => {
                    return Ok(SeqList::from_iter(
                        index.last_per_subject(filters, up_to_seq)?,
                    ));
                }
            };
            if let Some(earlier) = earlier {
                seqs.insert(earlier);
            }
        }
        Ok(SeqList::of(seqs))
    }

    fn current<D>(&self, index: &Index<D>, filters: &Filters) -> Result<SeqSet, Error> {
        if index.is_one_per_subject(filters)? {
            return Ok(index.live.clone());
        }
        if let Some(seqs) = self.kept(filters) {
            return Ok(seqs);
        }
        let mut seqs = SeqSet::default();
        for seq in index.last_per_subject(filters, u64::MAX)? {
            seqs.push(seq);
        }
        if seqs.len() >= KEPT_SUBJECTS_MIN {
            let mut all = self.0.lock();
            // Another reader may have listed them meanwhile.
            all.retain(|it| it.filters != *filters);
            if all.len() == KEPT_MAX {
                all.remove(0);
            }
            all.push(Kept {
                filters: filters.clone(),
                seqs: seqs.clone(),
                appends: 0,
            });
        }
        Ok(seqs)
    }

    fn kept(&self, filters: &Filters) -> Option<SeqSet> {
        let mut all = self.0.lock();
        let at = all.iter().position(|it| it.filters == *filters)?;
        all[at..].rotate_left(1);
        let kept = all.last_mut()?;
        kept.appends = 0;
        Some(kept.seqs.clone())
    }

    /// Call it before the index gets the message.
    #[inline]
    pub(crate) fn append<D>(&mut self, index: &Index<D>, seq: u64, subject: &[u8]) {
        let all = self.0.get_mut();
        if all.is_empty() {
            return;
        }
        // A write does not wait for the disk to keep a list.
        let Ok(previous) = without_waiting(|| index.last_for(subject)) else {
            return all.clear();
        };
        all.retain_mut(|kept| {
            if kept.filters.matches(subject) {
                if let Some(previous) = previous {
                    kept.seqs.remove(previous);
                }
                kept.seqs.push(seq);
            }
            kept.appends += 1;
            kept.appends <= kept.seqs.len() * APPENDS_PER_SUBJECT
        });
    }

    /// Whether the removal of this message must be reported to [`Newest::remove`].
    #[inline]
    pub(crate) fn contains(&mut self, seq: u64) -> bool {
        self.0.get_mut().iter().any(|it| it.seqs.contains(seq))
    }

    /// Call it after the index has lost the message.
    pub(crate) fn remove<D>(&mut self, index: &Index<D>, seq: u64, subject: &[u8]) {
        let all = self.0.get_mut();
        let Ok(previous) = without_waiting(|| index.last_for(subject)) else {
            return all.clear();
        };
        for kept in all.iter_mut().filter(|it| it.seqs.contains(seq)) {
            kept.seqs.remove(seq);
            if let Some(previous) = previous {
                kept.seqs.insert(previous);
            }
        }
    }

    /// Call it after any other change of the messages.
    pub(crate) fn clear(&mut self) {
        self.0.get_mut().clear();
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        let members: u64 = self.0.lock().iter().map(|it| it.seqs.len()).sum();
        members * MEMBER_BYTES
    }
}

impl<D> Index<D> {
    /// Whether every message matches and is the only one of its subject, as far as that is known without a search.
    pub(crate) fn is_one_per_subject(&self, filters: &Filters) -> Result<bool, Error> {
        let is_prefix = |filter: &[u8]| filter.strip_suffix(b".>").is_some_and(subject::is_literal);
        Ok(match filters.patterns() {
            _ if self.live.len() != self.subjects.len() as u64 => false,
            [] => true,
            [filter] if is_prefix(filter) => self.count_matching(filters, 0)? == self.live.len(),
            _ => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use subject::work;

    use crate::tests::{filters, put};
    use crate::{Erase, MemoryStore, MessageStore};

    const KEYS: u64 = 5000;

    fn bucket(history: u64) -> MemoryStore {
        let mut store = MemoryStore::new();
        for seq in 0..KEYS * history {
            put(&mut store, seq + 1, &format!("kv.{}.a", seq * 7 % KEYS));
        }
        store
    }

    #[test]
    fn one_value_per_key_needs_no_listing() {
        let store = bucket(1);
        let before_bytes = store.memory_bytes();
        for all in [filters(&[]), filters(&["kv.>"])] {
            let steps = work::measure(|| {
                assert!(store.is_one_per_subject(&all));
                assert_eq!(store.last_per_subject(&all, KEYS).len(), KEYS);
            });
            assert!(steps < 20, "{steps}");
        }
        assert_eq!(store.memory_bytes(), before_bytes);
        assert!(!store.is_one_per_subject(&filters(&["kv.7.>"])));
    }

    #[test]
    fn watchers_of_a_changing_history_share_one_listing() {
        for pattern in ["kv.>", "kv.*.a"] {
            let mut store = bucket(5);
            let watched = filters(&[pattern]);
            let before_bytes = store.memory_bytes();
            store.last_per_subject(&watched, u64::MAX);
            assert!(store.memory_bytes() >= before_bytes + 4 * KEYS);
            for watcher in 0..50 {
                let up_to_seq = store.last_seq();
                put(&mut store, up_to_seq + 1, &format!("kv.{watcher}.a"));
                store.remove(up_to_seq - 100, Erase::No).unwrap();
                let mut list = None;
                let steps =
                    work::measure(|| list = Some(store.last_per_subject(&watched, up_to_seq)));
                assert!(steps < 20, "{steps}");
                let expected = store.index.last_per_subject(&watched, up_to_seq).unwrap();
                assert!(list.unwrap().iter().eq(expected));
            }
        }
    }

    #[test]
    fn an_unused_list_is_dropped() {
        let mut store = bucket(2);
        store.last_per_subject(&filters(&[]), u64::MAX);
        for _ in 0..=KEYS * super::APPENDS_PER_SUBJECT {
            assert!(store.newest.memory_bytes() > 0);
            let seq = store.last_seq() + 1;
            put(&mut store, seq, "kv.0.a");
        }
        assert_eq!(store.newest.memory_bytes(), 0);
    }
}
