//! A growing list of numbers that is small if they are evenly spaced, or close to that.

use super::packed::{self, Packed};

/// Numbers that are packed together. Fewer would lie closer to each other, but need more headers.
const CHUNK_LEN: usize = 128;

/// An arithmetic progression, then [packed] chunks, and then the numbers that do not fill a chunk yet.
#[derive(Debug, Default)]
pub(super) struct Column {
    first: u32,
    step: u32,
    /// The length of the progression that `first` and `step` describe.
    even: u32,
    chunks: Vec<Chunk>,
    packed: Vec<u8>,
    rest: Vec<u32>,
}

#[derive(Debug)]
struct Chunk {
    /// Its place in [`Column::packed`].
    start: u32,
    first: u32,
}

impl Column {
    /// How many numbers follow the progression.
    #[inline]
    pub(super) fn listed(&self) -> usize {
        self.chunks.len() * CHUNK_LEN + self.rest.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.chunks.capacity() * size_of::<Chunk>()
            + self.packed.capacity()
            + self.rest.capacity() * size_of::<u32>()
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> u32 {
        let Some(at) = at.checked_sub(self.even as usize) else {
            return self.term(at as u32);
        };
        let value = match self.chunks.get(at / CHUNK_LEN) {
            Some(chunk) => self
                .open(chunk)
                .and_then(|it| it.get((at % CHUNK_LEN) as u32)),
            None => self.rest.get(at - self.chunks.len() * CHUNK_LEN).copied(),
        };
        value.unwrap_or_default()
    }

    #[inline]
    fn open(&self, chunk: &Chunk) -> Option<Packed<'_>> {
        Packed::take(&mut self.packed.get(chunk.start as usize..)?)
    }

    #[inline]
    fn term(&self, at: u32) -> u32 {
        self.first.wrapping_add(self.step.wrapping_mul(at))
    }

    /// How many numbers of a strictly ascending column are below `value`.
    #[inline]
    pub(super) fn count_below(&self, value: u32) -> usize {
        let even = self.even as usize;
        if self.rest.first().is_some_and(|first| *first < value) {
            let rest = self.rest.partition_point(|it| *it < value);
            return even + self.chunks.len() * CHUNK_LEN + rest;
        }
        let chunks = self.chunks.partition_point(|chunk| chunk.first < value);
        let Some(at) = chunks.checked_sub(1) else {
            let distance = value.saturating_sub(self.first);
            return even.min(match self.step {
                0 | 1 => distance as usize,
                step => distance.div_ceil(step) as usize,
            });
        };
        let chunk = self.open(&self.chunks[at]);
        even + at * CHUNK_LEN + chunk.map_or(0, |it| it.count_up_to(value - 1)) as usize
    }

    #[inline]
    pub(super) fn push(&mut self, value: u32) {
        if self.listed() > 0 || !self.goes_on_with(value) {
            self.rest.push(value);
            if self.rest.len() == CHUNK_LEN {
                self.pack();
            }
        }
    }

    /// Appends whichever number takes the least memory.
    pub(super) fn push_filler(&mut self) {
        self.push(match self.listed() {
            0 => self.term(self.even),
            listed => self.get(self.even as usize + listed - 1),
        });
    }

    /// Appends evenly spaced numbers. This takes constant time if they continue the column's progression.
    pub(super) fn push_evenly(&mut self, first: u32, step: u32, count: u32) {
        for at in 0..count {
            self.push(first.wrapping_add(step.wrapping_mul(at)));
            if at > 0 && self.listed() == 0 {
                self.even += count - at - 1;
                return;
            }
        }
    }

    /// Extends the progression by `value`, if that is its next term.
    #[inline]
    fn goes_on_with(&mut self, value: u32) -> bool {
        match self.even {
            0 => self.first = value,
            1 => self.step = value.wrapping_sub(self.first),
            even if value != self.term(even) => return false,
            _ => {}
        }
        self.even += 1;
        true
    }

    /// Turns `rest` into a chunk.
    fn pack(&mut self) {
        self.chunks.push(Chunk {
            start: self.packed.len() as u32,
            first: self.rest[0],
        });
        packed::put(&mut self.packed, &self.rest);
        self.rest.clear();
    }

    /// Replaces a number. This unpacks the column, so that only the first of many replacements is slow.
    pub(super) fn set(&mut self, at: usize, value: u32) {
        let len = self.even as usize + self.listed();
        if len - at > self.rest.len() {
            *self = Column {
                rest: (0..len).map(|at| self.get(at)).collect(),
                ..Column::default()
            };
        }
        let start = len - self.rest.len();
        self.rest[at - start] = value;
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.chunks.shrink_to_fit();
        self.packed.shrink_to_fit();
        self.rest.shrink_to_fit();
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
            1 => (0..4u32, 0..3u32, prop_oneof![0..5u32, 0..200u32]).prop_map(|(first, step, count)| Change::PushEvenly(first, step, count)),
            1 => (any::<usize>(), 0..4u32).prop_map(|(at, value)| Change::Set(at, value)),
        ];
        proptest::collection::vec(change, 0..60)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn an_ascending_column_is_searched(
            even in 0..5u32,
            step in 1..4u32,
            gaps in prop::collection::vec(prop_oneof![9 => 1..4u32, 1 => 1..400u32], 0..400),
        ) {
            let mut values = Vec::from_iter((0..even).map(|at| 3 + at * step));
            for gap in gaps {
                values.push(values.last().unwrap_or(&0) + gap);
            }
            let mut column = Column::default();
            values.iter().for_each(|value| column.push(*value));
            for probe in values.iter().flat_map(|it| [it - 1, *it, it + 1]).chain([0, u32::MAX]) {
                prop_assert_eq!(column.count_below(probe), values.partition_point(|it| *it < probe));
            }
        }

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
}
