//! Ascending sequences that are taken from the front.

use super::seq_set::SeqSet;

/// Evenly spaced sequences take no memory, others up to four bytes each.
#[derive(Debug, Default)]
pub struct SeqList {
    seqs: SeqSet,
    /// The memory of the whole list when it was built.
    memory_bytes: u64,
}

impl SeqList {
    pub(super) fn of(seqs: SeqSet) -> SeqList {
        SeqList {
            memory_bytes: seqs.memory_bytes(),
            seqs,
        }
    }

    pub fn len(&self) -> u64 {
        self.seqs.len()
    }

    pub fn is_empty(&self) -> bool {
        self.seqs.is_empty()
    }

    pub fn front(&self) -> Option<u64> {
        self.seqs.first()
    }

    pub fn pop_front(&mut self) {
        if let Some(first) = self.front() {
            self.seqs.remove(first);
        }
        if self.is_empty() {
            *self = SeqList::default();
        }
    }

    pub fn contains(&self, seq: u64) -> bool {
        self.seqs.contains(seq)
    }

    pub fn iter(&self) -> impl Iterator<Item = u64> {
        std::iter::successors(self.front(), |seq| self.seqs.next(seq + 1))
    }

    /// An upper bound, until the list is empty.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }
}

/// The sequences must ascend.
impl FromIterator<u64> for SeqList {
    fn from_iter<I: IntoIterator<Item = u64>>(ascending: I) -> SeqList {
        let mut seqs = SeqSet::default();
        ascending.into_iter().for_each(|seq| seqs.push(seq));
        SeqList::of(seqs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_gives_back_what_it_was_built_of_and_frees_its_memory() {
        let irregular = (1..5000).map(|n: u64| n * 30 + n % 2);
        let seqs: Vec<u64> = irregular.chain(200_000..300_000).collect();
        let mut list: SeqList = seqs.iter().copied().collect();
        assert!(list.iter().eq(seqs.iter().copied()));
        assert!(list.contains(31) && !list.contains(32));
        assert!(
            (20_000..50_000).contains(&list.memory_bytes()),
            "{}",
            list.memory_bytes()
        );
        for seq in seqs {
            assert_eq!(list.front(), Some(seq));
            list.pop_front();
        }
        assert_eq!((list.front(), list.memory_bytes()), (None, 0));
    }
}
