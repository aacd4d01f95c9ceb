//! An unordered list of subscriptions, with indexes that only long lists get.

use std::hash::Hash;
use std::ops::Deref;
use std::sync::OnceLock;

use ahash::RandomState;
use hashbrown::HashTable;
use smallvec::SmallVec;

use crate::work;

/// Longer lists get indexes.
const SCAN_MAX: usize = 32;

#[derive(Clone, Debug, smart_default::SmartDefault)]
pub(super) struct List<T> {
    values: SmallVec<T, 2>,
    indexes: Option<Box<Indexes>>,
}

#[derive(Clone, Debug, Default)]
struct Indexes {
    hasher: RandomState,
    /// The positions of the first values. A removal indexes the rest.
    positions: HashTable<u32>,
    /// For each value, the sum of the weights up to and including its own.
    weight_sums: OnceLock<Box<[u64]>>,
}

impl<T> Deref for List<T> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        &self.values
    }
}

impl<T> List<T> {
    pub fn push(&mut self, value: T) {
        self.values.push(value);
        if self.len() > SCAN_MAX {
            self.indexes.get_or_insert_default().weight_sums.take();
        }
    }

    /// Gives each value as many consecutive tickets as it weighs. Returns the holder of `ticket`, or else the total weight.
    pub fn by_ticket(&self, ticket: u64, weight: fn(&T) -> u64) -> Result<&T, u64> {
        let mut total = 0;
        let mut sums = self.iter().map(|value| {
            work::add(1);
            total += weight(value);
            total
        });
        let Some(indexes) = &self.indexes else {
            return sums
                .position(|sum| ticket < sum)
                .map(|at| &self[at])
                .ok_or(total);
        };
        let sums = indexes.weight_sums.get_or_init(|| sums.collect());
        match sums[sums.len() - 1] {
            total if ticket >= total => Err(total),
            _ => Ok(&self[sums.partition_point(|sum| *sum <= ticket)]),
        }
    }
}

impl<T: PartialEq + Hash> List<T> {
    /// Removes the first value that equals this one. The last value takes its place.
    pub fn remove(&mut self, value: &T) -> bool {
        let position = match &mut self.indexes {
            Some(indexes) => indexes.swap_remove(&self.values, value),
            None => {
                work::add(self.len());
                self.iter().position(|other| other == value)
            }
        };
        let Some(position) = position else {
            return false;
        };
        self.values.swap_remove(position);
        let is_sparse = self.len() * 4 < self.values.capacity();
        if is_sparse {
            self.values.shrink_to_fit();
        }
        if is_sparse || self.len() <= SCAN_MAX {
            self.indexes = (self.len() > SCAN_MAX).then(Box::default);
        }
        true
    }
}

impl Indexes {
    /// Finds a value, and updates the indexes for its removal.
    fn swap_remove<T: PartialEq + Hash>(&mut self, values: &[T], value: &T) -> Option<usize> {
        let (hasher, positions) = (&self.hasher, &mut self.positions);
        let hash_at = |at: &u32| hasher.hash_one(&values[*at as usize]);
        work::add(1 + values.len() - positions.len());
        for at in positions.len() as u32..values.len() as u32 {
            positions.insert_unique(hash_at(&at), at, hash_at);
        }
        let hash = hasher.hash_one(value);
        let equal = positions
            .iter_hash(hash)
            .filter(|at| values[**at as usize] == *value);
        let found = *equal.min()?;
        positions.find_entry(hash, |at| *at == found).ok()?.remove();
        let last = values.len() as u32 - 1;
        if let Some(moved) = positions.find_mut(hash_at(&last), |at| *at == last) {
            *moved = found;
        }
        self.weight_sums.take();
        Some(found as usize)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn agrees_with_a_vector(changes in prop::collection::vec((0..3, 1..20u64), 0..200)) {
            let (mut list, mut model) = (List::default(), Vec::new());
            let removals = changes.iter().map(|(_, value)| (0, *value));
            for (kind, value) in changes.iter().copied().chain(removals) {
                if kind == 0 {
                    let at = model.iter().position(|it| *it == value);
                    prop_assert_eq!(list.remove(&value), at.map(|at| model.swap_remove(at)).is_some());
                } else {
                    list.push(value);
                    model.push(value);
                }
                prop_assert_eq!(&list[..], &model[..]);
                let middle = model.len() / 2;
                let (ticket, total) = (model[..middle].iter().sum(), model.iter().sum());
                prop_assert_eq!(list.by_ticket(ticket, |it| *it).ok(), model.get(middle));
                prop_assert_eq!(list.by_ticket(total, |it| *it), Err(total));
            }
        }
    }
}
