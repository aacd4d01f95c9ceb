//! Set operations on the sequences of messages.

use std::ops::{Deref, RangeInclusive};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use stream_snapshot::SequenceSet;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Sequences(pub(crate) SequenceSet);

impl Sequences {
    /// The ranges may overlap, and come in any order.
    pub(crate) fn of(ranges: impl IntoIterator<Item = RangeInclusive<u64>>) -> Sequences {
        let (mut ranges, mut set) = (Vec::from_iter(ranges), SequenceSet::default());
        ranges.sort_unstable_by_key(|range| *range.start());
        for range in ranges {
            set.push(set.last().saturating_add(1).max(*range.start())..=*range.end());
        }
        Sequences(set)
    }

    /// Those of these sequences for which `keep` holds. It is given whether each of `others` has the sequence.
    pub(crate) fn select(
        &self,
        others: &[&Sequences],
        keep: impl Fn(&[bool]) -> bool,
    ) -> Sequences {
        let mut others = Vec::from_iter(others.iter().map(|it| it.runs().peekable()));
        let (mut selected, mut contains) = (SequenceSet::default(), vec![false; others.len()]);
        for run in self.runs() {
            let mut next = Some(*run.start());
            while let Some(start) = next.filter(|start| start <= run.end()) {
                let mut end = *run.end();
                for (runs, contains) in others.iter_mut().zip(&mut contains) {
                    while runs.next_if(|it| *it.end() < start).is_some() {}
                    *contains = runs.peek().is_some_and(|it| *it.start() <= start);
                    if let Some(other) = runs.peek() {
                        end = end.min(if *contains {
                            *other.end()
                        } else {
                            other.start() - 1
                        });
                    }
                }
                if keep(&contains) {
                    selected.push(start..=end);
                }
                next = end.checked_add(1);
            }
        }
        Sequences(selected)
    }

    pub(crate) fn without(&self, other: &Sequences) -> Sequences {
        self.select(&[other], |contains| !contains[0])
    }

    pub(crate) fn within(&self, other: &Sequences) -> Sequences {
        self.select(&[other], |contains| contains[0])
    }
}

impl Deref for Sequences {
    type Target = SequenceSet;

    fn deref(&self) -> &SequenceSet {
        &self.0
    }
}

impl PartialEq for Sequences {
    fn eq(&self, other: &Sequences) -> bool {
        self.runs().eq(other.runs())
    }
}

impl From<Sequences> for String {
    fn from(sequences: Sequences) -> String {
        BASE64.encode(&sequences.to_bytes())
    }
}

impl TryFrom<String> for Sequences {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Sequences, Self::Error> {
        let bytes = BASE64.decode(text.as_bytes()).ok();
        let set = bytes.and_then(|bytes| SequenceSet::from_bytes(&bytes).ok());
        set.map(Sequences).ok_or("invalid set of sequences")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;

    use super::*;

    proptest::proptest! {
        #[test]
        fn it_agrees_with_plain_sets(ranges in [vec((1..60u64, 0..6u64), 0..12), vec((1..60u64, 0..6u64), 0..12)]) {
            let ranges = ranges.map(|it| it.into_iter().map(|(start, length)| start..=start + length));
            let [left, right] = ranges.clone().map(|it| BTreeSet::from_iter(it.flatten()));
            let [a, b] = ranges.map(|it| Sequences::try_from(String::from(Sequences::of(it))).unwrap());
            assert!(a.without(&b).runs().flatten().eq(&left - &right));
            assert!(a.within(&b).runs().flatten().eq(&left & &right));
        }
    }
}
