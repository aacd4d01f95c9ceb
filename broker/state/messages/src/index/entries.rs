//! The entries of a block, stored by column.
//!
//! Consecutive messages usually have consecutive sequences, and often the same subject or size. So a stream of uniform
//! messages needs almost no memory, and the keys of a bucket about five bytes per message.

use std::ops::Range;

use super::block::Entry;
use super::column::Column;

/// All entries of a block, in sequence order.
#[derive(Debug, Default)]
pub struct Entries {
    len: usize,
    seq_deltas: Column,
    offsets: Column,
    /// The number of a dead entry means nothing.
    subjects: Column,
    /// A bit for each entry, as far as the last dead one.
    dead: Vec<u64>,
}

impl Entries {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entry at a position, which must be there.
    #[inline]
    pub(crate) fn at(&self, at: usize) -> Entry {
        debug_assert!(at < self.len);
        Entry {
            seq_delta: self.seq_deltas.get(at),
            offset: self.offsets.get(at),
            subject: self.is_live(at).then(|| self.subjects.get(at)),
        }
    }

    #[inline]
    fn is_live(&self, at: usize) -> bool {
        let word = self.dead.get(at / 64);
        word.is_none_or(|word| word & (1 << (at % 64)) == 0)
    }

    #[inline]
    pub(super) fn seq_delta(&self, at: usize) -> u32 {
        self.seq_deltas.get(at)
    }

    #[inline]
    pub(super) fn offset(&self, at: usize) -> u32 {
        self.offsets.get(at)
    }

    /// 0 if there is no entry.
    pub(super) fn last_seq_delta(&self) -> u32 {
        self.len.checked_sub(1).map_or(0, |at| self.seq_delta(at))
    }

    /// The first entry whose sequence is at least this far from the block's base.
    #[inline]
    pub(super) fn lower_bound(&self, seq_delta: u32) -> usize {
        self.seq_deltas.count_below(seq_delta)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Entry> + ExactSizeIterator {
        self.range(0..self.len)
    }

    /// The entries at some positions, which must be there.
    pub(crate) fn range(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = Entry> + ExactSizeIterator {
        debug_assert!(range.end <= self.len);
        range.map(|at| self.at(at))
    }

    /// The number of leading entries that satisfy `has`, by binary search.
    pub(crate) fn partition_point(&self, has: impl Fn(Entry) -> bool) -> usize {
        let (mut from, mut to) = (0, self.len);
        while from < to {
            let middle = from + (to - from) / 2;
            match has(self.at(middle)) {
                true => from = middle + 1,
                false => to = middle,
            }
        }
        from
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.len += 1;
        self.seq_deltas.push(entry.seq_delta);
        self.offsets.push(entry.offset);
        match entry.subject {
            Some(subject) => self.subjects.push(subject),
            None => {
                self.subjects.push_filler();
                self.kill(self.len - 1);
            }
        }
    }

    /// Adds entries of one subject and one size whose sequences follow each other; `count` is not 0.
    pub(super) fn push_run(&mut self, first: Entry, size_bytes: u32, count: u32) {
        self.len += count as usize;
        self.seq_deltas.push_evenly(first.seq_delta, 1, count);
        self.offsets.push_evenly(first.offset, size_bytes, count);
        self.subjects.push_evenly(first.subject_id(), 0, count);
    }

    pub(super) fn kill(&mut self, at: usize) {
        assert!(self.is_live(at));
        if self.dead.len() <= at / 64 {
            self.dead.resize(at / 64 + 1, 0);
        }
        self.dead[at / 64] |= 1 << (at % 64);
    }

    pub(super) fn set_subject(&mut self, at: usize, subject: u32) {
        self.subjects.set(at, subject);
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let columns = [&self.seq_deltas, &self.offsets, &self.subjects].map(Column::memory_bytes);
        (columns.iter().sum::<usize>() + self.dead.capacity() * size_of::<u64>()) as u64
    }

    /// Four bytes for each number that is not part of a progression. Dead entries interrupt that of the subjects.
    pub(super) fn unpacked_bytes(&self) -> u64 {
        let subjects = match self.dead.is_empty() {
            true => self.subjects.listed(),
            false => self.len,
        };
        ((self.seq_deltas.listed() + self.offsets.listed() + subjects) * size_of::<u32>()) as u64
    }

    /// Frees the unused capacity of the columns.
    pub(super) fn shrink_to_fit(&mut self) {
        for column in [&mut self.seq_deltas, &mut self.offsets, &mut self.subjects] {
            column.shrink_to_fit();
        }
        self.dead.shrink_to_fit();
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut all = Entries::default();
        entries.into_iter().for_each(|entry| all.push(entry));
        all.shrink_to_fit();
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_messages_of_one_subject_take_no_memory() {
        let mut entries = Entries::default();
        for at in 0..10_000 {
            entries.push(Entry {
                seq_delta: at as u32,
                offset: at as u32 * 100,
                subject: Some(7),
            });
        }
        entries.shrink_to_fit();
        assert_eq!(entries.memory_bytes(), 0);
        assert_eq!(entries.at(5_000).offset, 500_000);
    }
}
