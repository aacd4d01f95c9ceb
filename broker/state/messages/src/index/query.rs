//! Consumer queries for any set of filters.

use subject::work;

use super::Index;
use super::cursor::FIRST_BUDGET;
use super::nodes::Node;
use super::walk::{Visit, Walk};
use crate::{Error, Filters};

/// The simplified form of a set of filters.
enum Target<'a> {
    Nothing,
    Everything,
    One(Node<'a>),
    Several,
}

/// A count of the matches from one sequence on, using only the in-memory index.
#[derive(Default)]
struct Tally {
    /// Resident messages, or the complete result of a shortcut.
    counted: u64,
    /// All paged messages of the subjects that may have one from that sequence on, and where they end.
    paged: u64,
    paged_end: u64,
    /// One of those subjects may also have earlier ones, so only the tables can count them.
    needs_tables: bool,
}

impl Tally {
    fn exactly(counted: u64) -> Self {
        Tally {
            counted,
            ..Tally::default()
        }
    }

    fn add(&mut self, node: Node<'_>, from_seq: u64) {
        self.counted += node.count_resident_from(from_seq);
        if let Some(paged) = node.paged().filter(|it| it.bounds().end > from_seq) {
            self.paged += paged.count;
            self.paged_end = self.paged_end.max(paged.bounds().end);
            self.needs_tables |= paged.bounds().start < from_seq;
        }
    }
}

impl<D> Index<D> {
    fn target(&self, filters: &Filters) -> Target<'_> {
        work::add(1);
        match filters
            .literal()
            .map(|literal| self.subjects.node_of(literal))
        {
            Some(None) => Target::Nothing,
            Some(Some(node)) if node.paged().is_some() && node.count() == self.live.len() => {
                Target::Everything
            }
            Some(Some(node)) => Target::One(node),
            None if filters.is_everything() => Target::Everything,
            None => Target::Several,
        }
    }

    /// Whether a live message matches.
    pub(super) fn matches(&self, filters: &Filters, seq: u64) -> Result<bool, Error> {
        work::add(1);
        let Some(found) = self.locate(seq)?.filter(|found| !found.is_unknown()) else {
            return Ok(false);
        };
        let block = &self.blocks[found.at.block];
        match block.paged() {
            Some(_) => self
                .table(block)
                .with_name(found.subject, |name| filters.matches(name)),
            None => Ok(filters.matches(self.subjects.name(found.subject))),
        }
    }

    pub(crate) fn first_for(&self, subject: &[u8]) -> Result<Option<u64>, Error> {
        self.subjects
            .node_of(subject)
            .map_or(Ok(None), |node| self.first_of(node))
    }

    pub(crate) fn last_for(&self, subject: &[u8]) -> Result<Option<u64>, Error> {
        self.subjects
            .node_of(subject)
            .map_or(Ok(None), |node| self.last_of(node, u64::MAX))
    }

    pub(crate) fn next_matching(
        &self,
        filters: &Filters,
        from_seq: u64,
    ) -> Result<Option<u64>, Error> {
        if from_seq > self.last_seq {
            return Ok(None);
        }
        match self.target(filters) {
            Target::Nothing => Ok(None),
            Target::Everything => Ok(self.live.next(from_seq)),
            Target::One(node) if node.paged().is_none_or(|it| it.bounds().end <= from_seq) => {
                Ok(node.next_resident(from_seq))
            }
            Target::One(_) | Target::Several => self.advance(filters, from_seq),
        }
    }

    pub(crate) fn last_matching(
        &self,
        filters: &Filters,
        mut up_to_seq: u64,
    ) -> Result<Option<u64>, Error> {
        match self.target(filters) {
            Target::Nothing => return Ok(None),
            Target::Everything => return Ok(self.live.prev(up_to_seq)),
            Target::One(node) => return self.last_of(node, up_to_seq),
            Target::Several => {}
        }
        // Alternate between a trie search and a scan, as the search for the next message does.
        let mut budget = FIRST_BUDGET;
        loop {
            if let Some((last, unknown_end)) = self.search_last(filters, up_to_seq, budget) {
                let paged = self.last_paged(filters, last + 1..unknown_end)?;
                return Ok(paged.or((last > 0).then_some(last)));
            }
            for _ in 0..budget {
                let Some(seq) = self.live.prev(up_to_seq) else {
                    return Ok(None);
                };
                if self.matches(filters, seq)? {
                    return Ok(Some(seq));
                }
                up_to_seq = seq - 1;
            }
            budget *= 2;
        }
    }

    /// Returns the last match in memory (or 0), and the sequence below which a table may list a later match. Returns
    /// `None` if the search takes more than `budget` steps.
    fn search_last(
        &self,
        filters: &Filters,
        up_to_seq: u64,
        mut budget: usize,
    ) -> Option<(u64, u64)> {
        let (mut last, mut unknown_end) = (0, 0);
        for filter in filters.each() {
            let mut walk = Walk::new(&self.subjects, filter, last, budget);
            while let Some(visit) = walk.next() {
                budget = budget.checked_sub(1)?;
                let Some(id) = visit.id() else { continue };
                let (known, unknown) = self.last_in_memory(self.subjects.get(id), up_to_seq);
                last = last.max(known.unwrap_or(0));
                if !unknown.is_empty() {
                    unknown_end = unknown.end.max(unknown_end);
                }
                walk.floor = last;
            }
        }
        Some((last, unknown_end))
    }

    pub(crate) fn count_matching(
        &self,
        filters: &Filters,
        mut from_seq: u64,
    ) -> Result<u64, Error> {
        if from_seq > self.last_seq {
            return Ok(0);
        }
        // The bounds of a subject may still name messages that have expired.
        if Some(from_seq) <= self.live.first() {
            from_seq = 0;
        }
        let mut tally = Tally::default();
        match (self.target(filters), filters.patterns()) {
            (Target::Nothing, _) => {}
            (Target::Everything, _) => tally.counted = self.live.count_from(from_seq),
            (Target::One(node), _) => tally.add(node, from_seq),
            (Target::Several, [filter]) => tally = self.count_one(filter, from_seq),
            (Target::Several, _) => self
                .nodes(filters, from_seq)
                .for_each(|node| tally.add(node, from_seq)),
        }
        let ahead = from_seq..tally.paged_end;
        if !tally.needs_tables {
            return Ok(tally.counted + tally.paged);
        }
        let ids = self
            .matching_ids(filters, 0, usize::MAX)
            .unwrap_or_default();
        let paged = match self.is_start_nearer(&ahead) {
            true => {
                let all: u64 = ids
                    .iter()
                    .map(|id| self.subjects.get(*id).paged_count())
                    .sum();
                all.saturating_sub(self.count_paged(filters, &ids, 0..from_seq)?)
            }
            false => self.count_paged(filters, &ids, ahead)?,
        };
        Ok(tally.counted + paged)
    }

    /// A single filter matches no subject twice, so the totals of subtrees can be used.
    fn count_one(&self, filter: &[u8], from_seq: u64) -> Tally {
        // `prefix.>` matches all children of the prefix, which may be many.
        if let Some(prefix) = filter
            .strip_suffix(b".>")
            .filter(|prefix| subject::is_literal(prefix))
            && let Some(id) = Walk::new(&self.subjects, prefix, 0, usize::MAX).find_map(Visit::id)
        {
            let node = self.subjects.get(id);
            match node.total() - node.count() {
                below if below == self.live.len() => {
                    return Tally::exactly(self.live.count_from(from_seq));
                }
                below if from_seq == 0 => return Tally::exactly(below),
                _ => {}
            }
        }
        let mut walk = Walk::new(&self.subjects, filter, from_seq, usize::MAX);
        let mut tally = Tally::default();
        while let Some(visit) = walk.next() {
            match visit {
                Visit::Nothing => {}
                Visit::Subtree(id) if self.subjects.get(id).total() == self.live.len() => {
                    return Tally::exactly(self.live.count_from(from_seq));
                }
                Visit::Subtree(id) if from_seq == 0 => {
                    walk.skip_below(id);
                    tally.counted += self.subjects.get(id).total();
                }
                Visit::Subtree(id) | Visit::Node(id) => tally.add(self.subjects.get(id), from_seq),
            }
        }
        tally
    }

    pub(crate) fn last_per_subject(
        &self,
        filters: &Filters,
        up_to_seq: u64,
    ) -> Result<Vec<u64>, Error> {
        let lasts = self
            .nodes(filters, 0)
            .map(|node| self.last_of(node, up_to_seq));
        let mut seqs: Vec<u64> = lasts
            .filter_map(Result::transpose)
            .collect::<Result<_, _>>()?;
        seqs.sort_unstable();
        Ok(seqs)
    }

    /// The matching subjects by name, unless finding them takes more than `budget` steps.
    pub(crate) fn subjects_matching(
        &self,
        filters: &Filters,
        budget: usize,
    ) -> Option<Vec<(&[u8], u64)>> {
        let ids = self.matching_ids(filters, 0, budget)?;
        let nodes = ids.into_iter().map(|id| self.subjects.get(id));
        let mut subjects: Vec<_> = nodes.map(|node| (node.name(), node.count())).collect();
        subjects.sort_unstable();
        Some(subjects)
    }

    fn nodes(&self, filters: &Filters, floor: u64) -> impl Iterator<Item = Node<'_>> {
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
        let is_recent = |id: &u32| self.subjects.get(*id).reaches(floor);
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
