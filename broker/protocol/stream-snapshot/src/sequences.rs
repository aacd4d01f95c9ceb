//! A compact set of sequences: which messages of a stream an incremental backup keeps from earlier ones.

use std::ops::RangeInclusive;

use primitives::varint;

use crate::error::Error;

/// Name of the entry that holds a [`SequenceSet`] in place of messages. It follows the consumers, and only Weir writes it.
pub const RETAINED_ENTRY: &str = "weir/retained";

/// Built in ascending order. Each run of sequences is two varints: its distance from the run before, and its length - 1.
#[derive(Clone, Debug, Default)]
pub struct SequenceSet {
    closed: Vec<u8>,
    closed_end: u64,
    /// The last run, which can still grow.
    open: Option<(u64, u64)>,
    count: u64,
}

impl SequenceSet {
    /// Adds a run. Returns false, and adds nothing, if it is empty or not above everything in the set.
    pub fn push(&mut self, run: RangeInclusive<u64>) -> bool {
        let (start, end) = run.into_inner();
        if start > end || start <= self.last() {
            return false;
        }
        self.count += end - start + 1;
        self.open = match self.open {
            Some((first, last)) if last + 1 == start => Some((first, end)),
            Some((first, last)) => {
                varint::put(&mut self.closed, first - self.closed_end);
                varint::put(&mut self.closed, last - first);
                self.closed_end = last;
                Some((start, end))
            }
            None => Some((start, end)),
        };
        true
    }

    /// The lowest sequence.
    pub fn first(&self) -> Option<u64> {
        self.runs().next().map(|run| *run.start())
    }

    /// The highest sequence, or 0.
    pub fn last(&self) -> u64 {
        self.open.map_or(0, |(_, last)| last)
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn runs(&self) -> impl Iterator<Item = RangeInclusive<u64>> + '_ {
        let (mut rest, mut end) = (&self.closed[..], 0);
        let closed = std::iter::from_fn(move || next_run(&mut rest, &mut end));
        closed.chain(self.open.map(|(first, last)| first..=last))
    }

    /// A test for whether the set has any sequence of a range. The ranges must come in ascending order.
    pub fn cursor(&self) -> impl FnMut(RangeInclusive<u64>) -> bool + '_ {
        let mut runs = self.runs().peekable();
        move |range| {
            while runs.next_if(|run| run.end() < range.start()).is_some() {}
            runs.peek().is_some_and(|run| run.start() <= range.end())
        }
    }

    /// Whether all sequences up to `last` are also in `other`.
    pub fn is_subset_until(&self, last: u64, other: &SequenceSet) -> bool {
        let mut others = other.runs().peekable();
        self.runs()
            .take_while(|run| *run.start() <= last)
            .all(|run| {
                while others.next_if(|other| other.end() < run.start()).is_some() {}
                let end = last.min(*run.end());
                others
                    .peek()
                    .is_some_and(|other| other.start() <= run.start() && end <= *other.end())
            })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.closed.clone();
        if let Some((first, last)) = self.open {
            varint::put(&mut bytes, first - self.closed_end);
            varint::put(&mut bytes, last - first);
        }
        bytes
    }

    /// # Errors
    /// The bytes are not those of a set.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<SequenceSet, Error> {
        let (mut set, mut end) = (SequenceSet::default(), 0);
        while !bytes.is_empty() {
            if !next_run(&mut bytes, &mut end).is_some_and(|run| set.push(run)) {
                return Err(Error::Damaged("sequence set"));
            }
        }
        Ok(set)
    }
}

fn next_run(bytes: &mut &[u8], end: &mut u64) -> Option<RangeInclusive<u64>> {
    let start = end.checked_add(varint::take(bytes)?)?;
    *end = start.checked_add(varint::take(bytes)?)?;
    Some(start..=*end)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::{btree_set, vec};

    use super::*;

    fn set_of(model: &BTreeSet<u64>) -> SequenceSet {
        let mut set = SequenceSet::default();
        assert!(model.iter().all(|seq| set.push(*seq..=*seq)));
        SequenceSet::from_bytes(&set.to_bytes()).unwrap()
    }

    proptest::proptest! {
        #[test]
        fn it_behaves_like_a_set(a in btree_set(1..40u64, 0..30), b in btree_set(1..40u64, 0..39), last in 0..12u64) {
            let set = set_of(&a);
            assert_eq!(set.runs().flatten().collect::<BTreeSet<_>>(), a);
            assert_eq!(set.count(), a.len() as u64);
            let mut has = set.cursor();
            for start in (1..40).step_by(3) {
                assert_eq!(has(start..=start + 1), a.range(start..=start + 1).next().is_some());
            }
            let is_subset = a.range(..=last).all(|seq| b.contains(seq));
            assert_eq!(set.is_subset_until(last, &set_of(&b)), is_subset);
        }

        #[test]
        fn no_bytes_panic(bytes in vec(proptest::num::u8::ANY, 0..40)) {
            SequenceSet::from_bytes(&bytes).ok();
        }
    }
}
