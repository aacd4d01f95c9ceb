//! The hash table of a stream's message ids.
//!
//! One table of millions of ids would double in a single step, which no admission could foresee, and hold the stream's
//! lock meanwhile. A large table is therefore divided into shards. Their sizes differ, so they double one after another.

use hashbrown::HashTable;

/// A single table is divided at this many entries.
const UNSHARDED_MAX: usize = 14_000;
const SHARDS: u32 = 32;
/// hashbrown has a control byte for each bucket, and repeats one group of them.
const BUCKET_BYTES: usize = size_of::<Slot>() + 1;
const CONTROL_BYTES: usize = 16;

/// Where an id is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    pub hash: u32,
    pub page: u32,
    pub offset: u32,
}

#[derive(Debug, Default)]
pub(super) struct Slots {
    /// No table, one table, or one for each shard.
    tables: Vec<HashTable<Slot>>,
    len: usize,
    /// The sum of the tables' allocations.
    bytes: usize,
    /// The most entries since a single table last shrank.
    peak: usize,
}

/// Repeats a 32-bit hash in both halves, because the table uses the low bits for buckets and the high bits for tags.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

/// The square root gives the last shard twice as many hashes as the first.
fn shard_of(hash: u32) -> usize {
    let mixed = hash.wrapping_mul(0x9e37_79b1) >> 16;
    let square = SHARDS.pow(2) + ((mixed * 3 * SHARDS.pow(2)) >> 16);
    (square.isqrt() - SHARDS) as usize
}

impl Slots {
    /// When a table doubles depends on its random hashes. Peers are told this figure, so for a single table it is an upper
    /// bound, which a simulation can repeat.
    pub(super) fn memory_bytes(&self) -> usize {
        match self.tables.len() {
            // A table doubles at the earliest when 7/16 of its buckets are in use.
            1 => (1 << (self.peak.max(2) * 32 / 7).ilog2()) * BUCKET_BYTES + CONTROL_BYTES,
            _ => self.bytes,
        }
    }

    fn position(&self, hash: u32) -> usize {
        match self.tables.len() {
            0 | 1 => 0,
            _ => shard_of(hash),
        }
    }

    pub(super) fn find(&self, hash: u32, fits: impl Fn(&Slot) -> bool) -> Option<Slot> {
        let table = self.tables.get(self.position(hash))?;
        table.find(widen(hash), fits).copied()
    }

    pub(super) fn insert(&mut self, slot: Slot) {
        match self.tables.len() {
            0 => self.rebuild(1),
            1 if self.len == UNSHARDED_MAX => self.rebuild(SHARDS as usize),
            _ => {}
        }
        self.change(slot.hash, |table| {
            table.insert_unique(widen(slot.hash), slot, |it| widen(it.hash));
        });
        self.peak = self.peak.max(self.len);
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        let is_sharded = self.tables.len() > 1;
        self.change(slot.hash, |table| {
            if let Ok(found) = table.find_entry(widen(slot.hash), |other| *other == slot) {
                found.remove();
            }
            if is_sharded && table.len() < table.capacity() / 8 {
                table.shrink_to(2 * table.len(), |it| widen(it.hash));
            }
        });
        if self.len == 0 {
            *self = Slots::default();
        } else if !is_sharded && self.len < self.peak / 8 {
            self.rebuild(1);
        }
    }

    fn change(&mut self, hash: u32, change: impl FnOnce(&mut HashTable<Slot>)) {
        let position = self.position(hash);
        let Some(table) = self.tables.get_mut(position) else {
            return;
        };
        self.len -= table.len();
        self.bytes -= table.allocation_size();
        change(table);
        self.len += table.len();
        self.bytes += table.allocation_size();
    }

    fn rebuild(&mut self, count: usize) {
        let former = std::mem::take(self);
        self.tables.resize_with(count, HashTable::new);
        for slot in former.tables.into_iter().flatten() {
            self.insert(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(number: u32) -> Slot {
        Slot {
            hash: ahash::RandomState::with_seeds(1, 2, 3, 4).hash_one(number) as u32,
            page: 0,
            offset: number,
        }
    }

    #[test]
    fn a_single_table_is_charged_the_same_bound_whatever_its_hashes() {
        let charges = [0, 1 << 20].map(|first| {
            let mut slots = Slots::default();
            let mut oldest = first;
            let steps = (first..first + 20_000).map(|number| {
                slots.insert(slot(number));
                let window = [3, 100, 1700, 20][(number - first) as usize / 5000];
                while number - oldest >= window {
                    slots.remove(slot(oldest));
                    oldest += 1;
                }
                assert!(slots.bytes <= slots.memory_bytes(), "{number}");
                slots.memory_bytes()
            });
            Vec::from_iter(steps)
        });
        assert!(charges[0] == charges[1]);
    }

    #[test]
    fn a_large_table_grows_in_small_steps_and_returns_its_memory() {
        const COUNT: u32 = 150_000;
        let mut slots = Slots::default();
        let mut before = 0;
        for number in 0..COUNT {
            slots.insert(slot(number));
            if number % 1000 == 0 {
                let bytes = slots.memory_bytes();
                assert!(number < 50_000 || bytes < before + before / 7, "{number}");
                before = bytes;
            }
        }
        for wanted in (0..COUNT).map(slot) {
            assert_eq!(slots.find(wanted.hash, |it| *it == wanted), Some(wanted));
            slots.remove(wanted);
            assert_eq!(slots.find(wanted.hash, |it| *it == wanted), None);
        }
        assert_eq!(slots.memory_bytes(), 0);
    }
}
