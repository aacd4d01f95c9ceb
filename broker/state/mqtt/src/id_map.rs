//! An ordered map for ids that are assigned in sequence. The newest entries, which are used most, are found without a search.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

/// Bounds the pause in which the window grows, or moves to the tree.
const MAX_SLOTS: usize = 1 << 16;
/// The window has at most so many slots for each of its entries.
const MAX_SLOTS_PER_ENTRY: usize = 4;
/// An id that is further ahead of the window begins a new one.
const MAX_GAP: usize = 16;
/// Capacity that is kept for the next burst.
const SPARE_SLOTS: usize = 1024;

#[derive(Debug, smart_default::SmartDefault)]
pub(crate) struct IdMap<T> {
    /// The entries before the window.
    older: BTreeMap<u64, T>,
    /// A slot for each id from `first` on.
    window: VecDeque<Option<T>>,
    first: u64,
    occupied: usize,
}

impl<T: PartialEq> PartialEq for IdMap<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T> IdMap<T> {
    pub fn len(&self) -> usize {
        self.older.len() + self.occupied
    }

    #[inline]
    pub fn get(&self, id: &u64) -> Option<&T> {
        match self.window.get(self.slot(*id)) {
            Some(slot) => slot.as_ref(),
            None => self.older.get(id),
        }
    }

    #[inline]
    pub fn get_mut(&mut self, id: &u64) -> Option<&mut T> {
        match self.window.get_mut(self.slot(*id)) {
            Some(slot) => slot.as_mut(),
            None => self.older.get_mut(id),
        }
    }

    pub fn insert(&mut self, id: u64, value: T) -> Option<T> {
        if id > self.first && self.slot(id) > self.window.len() + MAX_GAP {
            while !self.window.is_empty() {
                self.advance();
            }
        }
        if self.window.is_empty() && self.older.last_key_value().is_none_or(|it| id > *it.0) {
            self.first = id;
        } else if self.window.is_empty() || id < self.first {
            return self.older.insert(id, value);
        }
        let slot = self.slot(id);
        while self.window.len() <= slot {
            self.window.push_back(None);
        }
        let replaced = self.window[slot].replace(value);
        self.occupied += usize::from(replaced.is_none());
        self.trim();
        replaced
    }

    pub fn remove(&mut self, id: &u64) -> Option<T> {
        let Some(slot) = self.window.get_mut(self.slot(*id)) else {
            return self.older.remove(id);
        };
        let removed = slot.take()?;
        self.occupied -= 1;
        self.trim();
        Some(removed)
    }

    pub fn retain(&mut self, keeps: impl Fn(&T) -> bool) {
        self.older.retain(|_, value| keeps(value));
        for slot in &mut self.window {
            self.occupied -= usize::from(slot.take_if(|value| !keeps(value)).is_some());
        }
        self.trim();
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &T)> {
        let older = self.older.iter().map(|(id, value)| (*id, value));
        older.chain(self.window_from(0))
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    /// The entry with the lowest id above this one.
    pub fn after(&self, id: u64) -> Option<(u64, &T)> {
        if !self.window.is_empty() && id >= self.first {
            return self.window_from(self.slot(id).saturating_add(1)).next();
        }
        let older = self.older.range((Excluded(id), Unbounded));
        let older = older.map(|(id, value)| (*id, value));
        older.chain(self.window_from(0)).next()
    }

    fn window_from(&self, slot: usize) -> impl DoubleEndedIterator<Item = (u64, &T)> {
        (slot..self.window.len())
            .filter_map(|slot| Some((self.first + slot as u64, self.window[slot].as_ref()?)))
    }

    /// An id before the window gives a slot beyond it.
    #[inline]
    fn slot(&self, id: u64) -> usize {
        usize::try_from(id.wrapping_sub(self.first)).unwrap_or(usize::MAX)
    }

    #[inline]
    fn trim(&mut self) {
        while self.window.front().is_some_and(Option::is_none)
            || self.window.len() > MAX_SLOTS.min(MAX_SLOTS_PER_ENTRY * self.occupied)
        {
            self.advance();
        }
        let ample = 2 * self.window.len() + SPARE_SLOTS;
        if self.window.capacity() > 2 * ample {
            self.window.shrink_to(ample);
        }
    }

    /// Moves the window past its first slot.
    #[inline]
    fn advance(&mut self) {
        if let Some(Some(value)) = self.window.pop_front() {
            self.occupied -= 1;
            self.older.insert(self.first, value);
        }
        self.first = self.first.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_tree(
            base in prop_oneof![Just(0), Just(u64::MAX - 40)],
            steps in proptest::collection::vec((0..10u8, 0..24u64), 0..200),
        ) {
            let (mut map, mut tree) = (IdMap::default(), BTreeMap::new());
            for (value, (action, offset)) in steps.into_iter().enumerate() {
                let id = base.wrapping_add(value as u64 / 4 + offset);
                match action {
                    0..5 => assert_eq!(map.insert(id, value), tree.insert(id, value)),
                    5..9 => assert_eq!(map.remove(&id), tree.remove(&id)),
                    _ => {
                        map.retain(|it| it % 3 != 0);
                        tree.retain(|_, it| *it % 3 != 0);
                    }
                }
                let entries = || tree.iter().map(|(id, value)| (*id, value));
                assert!(map.iter().eq(entries()) && map.len() == tree.len());
                assert!(entries().all(|(id, value)| map.get(&id) == Some(value)));
                assert_eq!(map.after(id), entries().find(|it| it.0 > id));
                assert_eq!(map.get_mut(&id), tree.get_mut(&id));
            }
        }
    }

    #[test]
    fn a_lasting_entry_does_not_hold_the_window_open() {
        let (mut map, count) = (IdMap::default(), 2 * MAX_SLOTS as u64);
        (0..count).for_each(|id| _ = map.insert(id, ()));
        assert_eq!(map.window.len(), MAX_SLOTS);
        (MAX_SLOTS as u64 + 1..count).for_each(|id| _ = map.remove(&id));
        assert_eq!(map.len(), MAX_SLOTS + 1);
        assert!(map.window.capacity() <= 2 * SPARE_SLOTS);
    }
}
