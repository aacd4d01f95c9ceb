//! A set of sequences whose size follows the number of its gaps.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::codec::{Damaged, Reader, UNLIMITED, Writer};

/// Estimated memory of a run.
const RUN_BYTES: u64 = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SeqRuns {
    /// The exclusive end of each run, by its start. Runs neither overlap nor touch.
    ends: BTreeMap<u64, u64>,
    len: u64,
}

impl SeqRuns {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.ends.len() as u64 * RUN_BYTES
    }

    #[inline]
    pub(crate) fn contains(&self, seq: u64) -> bool {
        self.run_of(seq).is_some()
    }

    /// The run that contains `seq`.
    #[inline]
    pub(crate) fn run_of(&self, seq: u64) -> Option<Range<u64>> {
        if self.is_empty() {
            return None;
        }
        let (&start, &end) = self.ends.range(..=seq).next_back()?;
        (seq < end).then_some(start..end)
    }

    /// The first run that ends after `seq`, without its part below `seq`.
    pub(crate) fn run_from(&self, seq: u64) -> Option<Range<u64>> {
        match self.run_of(seq) {
            Some(run) => Some(seq..run.end),
            None => self
                .ends
                .range(seq..)
                .next()
                .map(|(start, end)| *start..*end),
        }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = Range<u64>> {
        self.ends.iter().map(|(start, end)| *start..*end)
    }

    /// From the lowest sequence to beyond the highest.
    pub(crate) fn span(&self) -> Range<u64> {
        let start = self.ends.first_key_value().map_or(0, |(start, _)| *start);
        let end = self.ends.last_key_value().map_or(0, |(_, end)| *end);
        start..end
    }

    pub(crate) fn insert(&mut self, seqs: Range<u64>) {
        if seqs.is_empty() {
            return;
        }
        self.remove(seqs.clone());
        self.len += seqs.end - seqs.start;
        let before = seqs.start.checked_sub(1).and_then(|seq| self.run_of(seq));
        let start = before.map_or(seqs.start, |run| run.start);
        let end = self.ends.remove(&seqs.end).unwrap_or(seqs.end);
        self.ends.insert(start, end);
    }

    pub(crate) fn remove(&mut self, seqs: Range<u64>) {
        while !seqs.is_empty()
            && let Some((&start, &end)) = self.ends.range(..seqs.end).next_back()
            && end > seqs.start
        {
            self.len -= end.min(seqs.end) - start.max(seqs.start);
            self.ends.remove(&start);
            if start < seqs.start {
                self.ends.insert(start, seqs.start);
            }
            if end > seqs.end {
                self.ends.insert(seqs.end, end);
            }
        }
    }

    pub(crate) fn encode(&self, out: &mut Writer) {
        out.u64(self.ends.len() as u64);
        for run in self.runs() {
            out.u64(run.start);
            out.u64(run.end);
        }
    }

    pub(crate) fn decode(input: &mut Reader) -> Result<SeqRuns, Damaged> {
        let mut all = SeqRuns::default();
        for _ in 0..input.count(UNLIMITED, "run count")? {
            let start = input.u64("start of a run")?;
            let end = input.u64("end of a run")?;
            all.insert(start..end);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_change_of_every_small_set_matches_a_plain_set() {
        let of = |seqs: &BTreeSet<u64>| {
            let mut runs = SeqRuns::default();
            seqs.iter().for_each(|seq| runs.insert(*seq..seq + 1));
            runs
        };
        for bits in 0..128u64 {
            let before = BTreeSet::from_iter((0..7u64).filter(|seq| (bits >> seq) & 1 == 1));
            for seqs in (0..8u64).flat_map(|start| (start..9).map(move |end| start..end)) {
                let changed = BTreeSet::from_iter(seqs.clone());
                let mut larger = of(&before);
                larger.insert(seqs.clone());
                let mut smaller = of(&before);
                smaller.remove(seqs);
                for (runs, plain) in [(larger, &before | &changed), (smaller, &before - &changed)] {
                    assert_eq!(BTreeSet::from_iter(runs.runs().flatten()), plain);
                    assert_eq!(runs.len(), plain.len() as u64);
                    assert_eq!(runs, of(&plain));
                }
            }
        }
    }
}
