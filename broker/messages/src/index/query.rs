//! The questions consumers ask, answered for any set of filters.

use subject::work;

use super::Index;
use super::cursor::FIRST_BUDGET;
use super::seq_set::SeqSet;
use super::subjects::Node;
use super::walk::{Visit, Walk};
use crate::Filters;

/// What a set of filters comes down to.
enum Target<'a> {
    Nothing,
    One(&'a SeqSet),
    Several,
}

impl<D> Index<D> {
    fn target(&self, filters: &Filters) -> Target<'_> {
        work::add(1);
        match filters.literal() {
            Some(literal) => self
                .subjects
                .seqs_of(literal)
                .map_or(Target::Nothing, Target::One),
            None if filters.is_everything() => Target::One(&self.live),
            None => Target::Several,
        }
    }

    pub(super) fn matches(&self, filters: &Filters, seq: u64) -> bool {
        work::add(1);
        self.subject_of(seq)
            .is_some_and(|subject| filters.matches(subject))
    }

    pub(crate) fn next_matching(&self, filters: &Filters, from_seq: u64) -> Option<u64> {
        if from_seq > self.last_seq {
            return None;
        }
        match self.target(filters) {
            Target::Nothing => None,
            Target::One(seqs) => seqs.next(from_seq),
            Target::Several => self.advance(filters, from_seq),
        }
    }

    pub(crate) fn last_matching(&self, filters: &Filters, mut up_to_seq: u64) -> Option<u64> {
        match self.target(filters) {
            Target::Nothing => return None,
            Target::One(seqs) => return seqs.prev(up_to_seq),
            Target::Several => {}
        }
        // The trie and a scan race each other, as they do for the next message.
        let mut budget = FIRST_BUDGET;
        loop {
            if let Some(last) = self.search_last(filters, up_to_seq, budget) {
                return (last > 0).then_some(last);
            }
            for _ in 0..budget {
                let seq = self.live.prev(up_to_seq)?;
                if self.matches(filters, seq) {
                    return Some(seq);
                }
                up_to_seq = seq - 1;
            }
            budget *= 2;
        }
    }

    /// The last match or 0, unless finding it takes more than `budget` steps.
    fn search_last(&self, filters: &Filters, up_to_seq: u64, mut budget: usize) -> Option<u64> {
        let mut last = 0;
        for filter in filters.each() {
            let mut walk = Walk::new(&self.subjects, filter, last, budget);
            while let Some(visit) = walk.next() {
                budget = budget.checked_sub(1)?;
                let found = visit
                    .id()
                    .and_then(|id| self.subjects.get(id).seqs.prev(up_to_seq));
                last = last.max(found.unwrap_or(0));
                walk.floor = last;
            }
        }
        Some(last)
    }

    pub(crate) fn count_matching(&self, filters: &Filters, from_seq: u64) -> u64 {
        if from_seq > self.last_seq {
            return 0;
        }
        match (self.target(filters), filters.patterns()) {
            (Target::Nothing, _) => 0,
            (Target::One(seqs), _) => seqs.count_from(from_seq),
            (Target::Several, [filter]) => self.count_one(filter, from_seq),
            (Target::Several, _) => self
                .nodes(filters, from_seq)
                .map(|node| node.seqs.count_from(from_seq))
                .sum(),
        }
    }

    /// A single filter matches no subject twice, so the totals of subtrees can be used.
    fn count_one(&self, filter: &[u8], from_seq: u64) -> u64 {
        let is_from_start = Some(from_seq) <= self.live.first();
        // `prefix.>` matches all children of the prefix, which may be many.
        if let Some(prefix) = filter
            .strip_suffix(b".>")
            .filter(|prefix| subject::is_literal(prefix))
            && let Some(id) = Walk::new(&self.subjects, prefix, 0, usize::MAX).find_map(Visit::id)
        {
            let node = self.subjects.get(id);
            match node.total - node.seqs.len() {
                below if below == self.live.len() => return self.live.count_from(from_seq),
                below if is_from_start => return below,
                _ => {}
            }
        }
        let (mut walk, mut count) = (Walk::new(&self.subjects, filter, from_seq, usize::MAX), 0);
        while let Some(visit) = walk.next() {
            count += match visit {
                Visit::Nothing => 0,
                Visit::Subtree(id) if self.subjects.get(id).total == self.live.len() => {
                    return self.live.count_from(from_seq);
                }
                Visit::Subtree(id) if is_from_start => {
                    walk.skip_below(id);
                    self.subjects.get(id).total
                }
                Visit::Subtree(id) | Visit::Node(id) => {
                    self.subjects.get(id).seqs.count_from(from_seq)
                }
            };
        }
        count
    }

    pub(crate) fn last_per_subject(&self, filters: &Filters, up_to_seq: u64) -> Vec<u64> {
        let mut seqs: Vec<u64> = self
            .nodes(filters, 0)
            .filter_map(|node| node.seqs.prev(up_to_seq))
            .collect();
        seqs.sort_unstable();
        seqs
    }

    pub(crate) fn subjects_matching(&self, filters: &Filters) -> Vec<(&[u8], u64)> {
        let mut subjects: Vec<_> = self
            .nodes(filters, 0)
            .map(|node| (&*node.name, node.seqs.len()))
            .collect();
        subjects.sort_unstable();
        subjects
    }

    fn nodes(&self, filters: &Filters, floor: u64) -> impl Iterator<Item = &Node> {
        let ids = self
            .matching_ids(filters, floor, usize::MAX)
            .unwrap_or_default();
        ids.into_iter().map(|id| self.subjects.get(id))
    }

    /// The matching subjects with a message at or after `floor`, unless finding them takes more than `budget` steps.
    pub(super) fn matching_ids(
        &self,
        filters: &Filters,
        floor: u64,
        mut budget: usize,
    ) -> Option<Vec<u32>> {
        let mut ids = Vec::new();
        budget = budget.checked_sub(filters.patterns().len())?;
        let is_recent = |id: &u32| self.subjects.get(*id).seqs.last() >= Some(floor);
        for filter in filters.each() {
            for visit in Walk::new(&self.subjects, filter, floor, budget) {
                budget = budget.checked_sub(1)?;
                ids.extend(visit.id().filter(is_recent));
            }
        }
        if filters.patterns().len() > 1 {
            ids.sort_unstable();
            ids.dedup();
        }
        Some(ids)
    }
}
