//! The entries of a block, stored by column.
//!
//! Consecutive messages usually have consecutive sequences, and often the same subject or size. Such values are stored
//! as an arithmetic progression. A stream of uniform messages therefore needs almost no memory, and any other at most
//! 12 bytes per message.

use std::ops::Range;

use super::block::Entry;

/// A column of numbers that starts with an arithmetic progression.
#[derive(Debug, Default)]
struct Column {
    first: u32,
    step: u32,
    /// The length of the progression that `first` and `step` describe.
    even: u32,
    /// The numbers after the progression.
    rest: Vec<u32>,
}

impl Column {
    #[inline]
    fn get(&self, at: usize) -> u32 {
        let even = self.even as usize;
        if at < even {
            self.first.wrapping_add(self.step.wrapping_mul(at as u32))
        } else {
            self.rest.get(at - even).copied().unwrap_or_default()
        }
    }

    fn push(&mut self, value: u32) {
        if !self.rest.is_empty() || !self.goes_on_with(value) {
            self.rest.push(value);
        }
    }

    /// Appends evenly spaced numbers. This takes constant time if they continue the column's progression.
    fn push_evenly(&mut self, first: u32, step: u32, count: u32) {
        for at in 0..count {
            self.push(first.wrapping_add(step.wrapping_mul(at)));
            if at > 0 && self.rest.is_empty() {
                self.even += count - at - 1;
                return;
            }
        }
    }

    /// Extends the progression by `value`, if that is its next term.
    fn goes_on_with(&mut self, value: u32) -> bool {
        let count = self.even as usize;
        match count {
            0 => self.first = value,
            1 => self.step = value.wrapping_sub(self.first),
            _ if value != self.expected() => return false,
            _ => {}
        }
        self.even += 1;
        true
    }

    /// The next term of the progression.
    fn expected(&self) -> u32 {
        self.first.wrapping_add(self.step.wrapping_mul(self.even))
    }

    fn set(&mut self, at: usize, value: u32) {
        if self.get(at) == value {
            return;
        }
        let even = self.even as usize;
        if at < even {
            // At least doubles the list, so that going backwards does not move it each time.
            let from = at.min(even.saturating_sub(self.rest.len()));
            let apart: Vec<u32> = (from..even).map(|at| self.get(at)).collect();
            self.rest.splice(0..0, apart);
            self.even = from as u32;
        }
        self.rest[at - self.even as usize] = value;
    }
}

/// All entries of a block, in sequence order.
#[derive(Debug, Default)]
pub struct Entries {
    len: usize,
    seq_deltas: Column,
    offsets: Column,
    subjects: Column,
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
            subject: self.subjects.get(at),
        }
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> Option<Entry> {
        (at < self.len).then(|| self.at(at))
    }

    pub(crate) fn last(&self) -> Option<Entry> {
        self.get(self.len.checked_sub(1)?)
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
        self.subjects.push(entry.subject);
    }

    /// Adds entries of one subject and one size whose sequences follow each other; `count` is not 0.
    pub(super) fn push_run(&mut self, first: Entry, size_bytes: u32, count: u32) {
        self.len += count as usize;
        self.seq_deltas.push_evenly(first.seq_delta, 1, count);
        self.offsets.push_evenly(first.offset, size_bytes, count);
        self.subjects.push_evenly(first.subject, 0, count);
    }

    /// Gives an entry another subject id, or marks it dead.
    pub(super) fn set_subject(&mut self, at: usize, subject: u32) {
        self.subjects.set(at, subject);
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let columns = [&self.seq_deltas, &self.offsets, &self.subjects];
        columns
            .iter()
            .map(|column| 4 * column.rest.capacity() as u64)
            .sum()
    }

    /// Frees the unused capacity of the columns.
    pub(super) fn shrink_to_fit(&mut self) {
        for column in [&mut self.seq_deltas, &mut self.offsets, &mut self.subjects] {
            column.rest.shrink_to_fit();
        }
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
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Change {
        Push(u32),
        PushEvenly(u32, u32, u32),
        Set(usize, u32),
    }

    fn changes() -> impl Strategy<Value = Vec<Change>> {
        // Few values, so that numbers are often evenly spaced.
        let change = prop_oneof![
            3 => (0..4u32).prop_map(Change::Push),
            1 => (0..4u32, 0..3u32, 0..5u32).prop_map(|(first, step, count)| Change::PushEvenly(first, step, count)),
            1 => (any::<usize>(), 0..4u32).prop_map(|(at, value)| Change::Set(at, value)),
        ];
        proptest::collection::vec(change, 0..60)
    }

    proptest! {
        #[test]
        fn a_column_is_a_list_of_numbers(changes in changes()) {
            let (mut column, mut expected) = (Column::default(), Vec::new());
            for change in changes {
                match change {
                    Change::Push(value) => {
                        column.push(value);
                        expected.push(value);
                    }
                    Change::PushEvenly(first, step, count) => {
                        column.push_evenly(first, step, count);
                        expected.extend((0..count).map(|at| first + step * at));
                    }
                    Change::Set(at, value) if !expected.is_empty() => {
                        let at = at % expected.len();
                        column.set(at, value);
                        expected[at] = value;
                    }
                    Change::Set(..) => {}
                }
                let found: Vec<u32> = (0..expected.len()).map(|at| column.get(at)).collect();
                prop_assert_eq!(&found, &expected);
            }
        }
    }

    #[test]
    fn equal_messages_of_one_subject_take_no_memory() {
        let mut entries = Entries::default();
        for at in 0..10_000 {
            entries.push(Entry {
                seq_delta: at as u32,
                offset: at as u32 * 100,
                subject: 7,
            });
        }
        entries.shrink_to_fit();
        let columns = [&entries.seq_deltas, &entries.offsets, &entries.subjects];
        let kept: usize = columns.iter().map(|column| column.rest.len()).sum();
        assert_eq!(kept, 0);
        assert_eq!(entries.at(5_000).offset, 500_000);
    }
}
