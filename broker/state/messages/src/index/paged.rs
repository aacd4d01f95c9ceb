//! Blocks whose entries are in a [table](super::table) on disk instead of in memory.
//!
//! Of such a block, memory keeps only which sequences are live. Of each subject it keeps the number of messages in all
//! paged blocks and their bounds, so that most searches need no table, or know where to begin.

use std::ops::Range;

use bytes::Bytes;

use super::block::{Block, Entry, Paged};
use super::nodes::Node;
use super::subjects::UNKNOWN_SUBJECT;
use super::table::{NO_SUBJECT, Postings, Table};
use super::{Index, Located, Position};
use crate::cold::waiting;
use crate::{Error, Filters};

/// Looking one name up costs about as much as visiting this many in order.
const NAMES_PER_LOOKUP: usize = 16;
/// Looking up a removed message costs about as much as checking this many postings.
const POSTINGS_PER_LOOKUP: u64 = 8;

/// The subject ids of one table's names, as far as they were looked up. An id stays valid while its subject has a live
/// message in the block, and only such subjects are looked up.
#[derive(Default)]
pub(super) struct SubjectIds {
    block_id: u64,
    ids: Vec<u32>,
}

impl SubjectIds {
    fn get<D>(&mut self, index: &Index<D>, block: &Block<D>, name: u32) -> Result<u32, Error> {
        if std::mem::replace(&mut self.block_id, block.id) != block.id {
            self.ids.clear();
        }
        if self.ids.len() <= name as usize {
            self.ids.resize(name as usize + 1, UNKNOWN_SUBJECT);
        }
        let id = &mut self.ids[name as usize];
        if *id == UNKNOWN_SUBJECT {
            *id = index.paged_subject_id(block, name)?;
        }
        Ok(*id)
    }
}

/// Whether looking these subjects up is faster than visiting the table's names.
fn are_few<D>(ids: &[u32], postings: &Postings<'_, D>) -> bool {
    ids.len() * NAMES_PER_LOOKUP < postings.names as usize
}

impl<D> Index<D> {
    pub(crate) fn table<'a>(&'a self, block: &'a Block<D>) -> Table<'a, D> {
        let pager = self
            .pager
            .as_deref()
            .expect("only a store with a pager has paged blocks");
        Table { pager, block }
    }

    /// The annex of a paged block's table.
    pub(crate) fn annex(&self, block: &Block<D>) -> Result<Bytes, Error> {
        self.table(block).annex()
    }

    pub(crate) fn has_paged_blocks(&self) -> bool {
        self.resident.len() < self.blocks.len()
    }

    /// Drops the entries of a block that has a table. All its live messages must have a known subject.
    pub(crate) fn page_out(&mut self, at: usize) {
        let block = &mut self.blocks[at];
        for entry in block.entries().iter().filter(|entry| entry.is_live()) {
            self.subjects.page_out(
                entry.subject_id(),
                block.base_seq + u64::from(entry.seq_delta),
            );
        }
        block.page_out();
        // The block may have had another table before.
        self.oldest_ids = SubjectIds::default();
        self.resident.remove(&block.base_seq);
    }

    /// Brings the entries of a block back into memory, if it is paged. After an error nothing has changed.
    pub(crate) fn page_in(&mut self, at: usize) -> Result<(), Error> {
        let old = &self.blocks[at];
        if old.paged().is_none() {
            return Ok(());
        }
        let (mut block, mut ids) = (Block::new(old.id, old.base_seq, ()), SubjectIds::default());
        self.table(old).for_each_entry(|entry| {
            let seq = old.base_seq + u64::from(entry.seq_delta);
            let size_bytes = entry.record.len() as u32;
            match self.live.contains(seq) {
                true => block.push(seq, ids.get(self, old, entry.subject)?, size_bytes),
                false => block.push_dead(seq, size_bytes),
            }
            Ok(())
        })?;
        self.page_in_subjects(&block, 0..u64::MAX);
        self.resident.insert(block.base_seq);
        self.blocks[at].page_in(block);
        Ok(())
    }

    /// Moves a resident block's messages from their subjects' paged counts to the subjects' sequence sets.
    pub(super) fn page_in_subjects<E>(&mut self, block: &Block<E>, seqs: Range<u64>) {
        let seq_of = |entry: &Entry| block.base_seq + u64::from(entry.seq_delta);
        let entries = block
            .entries()
            .range(block.lower_bound(seqs.start)..block.lower_bound(seqs.end));
        for entry in entries.filter(|entry| entry.is_live()) {
            self.subjects.page_in(entry.subject_id(), seq_of(&entry));
        }
    }

    /// Adds a paged block at the end, when a store is opened. Its subjects are restored separately.
    pub(crate) fn append_paged(
        &mut self,
        mut block: Block<D>,
        paged: Paged,
        live: Vec<Range<u64>>,
    ) {
        block.set_paged(paged);
        for seqs in live {
            block.live += (seqs.end - seqs.start) as u32;
            self.last_seq = seqs.end - 1;
            self.live.push_run(seqs);
        }
        self.blocks.push_back(block);
    }

    /// A live message of a paged block.
    pub(super) fn locate_paged(&self, block: usize, seq: u64) -> Result<Located, Error> {
        let table = self.table(&self.blocks[block]);
        let entry = table.require(table.entry(seq)?)?;
        Ok(Located {
            seq,
            at: Position {
                block,
                entry: entry.position as usize,
            },
            offset: entry.record.start,
            size_bytes: entry.record.len() as u32,
            subject: entry.subject,
        })
    }

    pub(super) fn paged_subject_id(&self, block: &Block<D>, name: u32) -> Result<u32, Error> {
        let table = self.table(block);
        let id = table.with_name(name, |name| self.subjects.id_of(name))?;
        table.require(id.filter(|id| self.subjects.get(*id).paged().is_some()))
    }

    /// As [`Index::subject_id`], but faster for the oldest block, from which limits remove one message after the other.
    pub(crate) fn subject_id_for_removal(&mut self, found: Located) -> Result<u32, Error> {
        if found.at.block > 0 || self.blocks[0].paged().is_none() {
            return self.subject_id(found);
        }
        let mut ids = std::mem::take(&mut self.oldest_ids);
        let id = ids.get(self, &self.blocks[0], found.subject);
        self.oldest_ids = ids;
        id
    }

    /// The place of each record of a block among its bytes, and whether it is a live message.
    pub(crate) fn records(&self, block: &Block<D>) -> Result<Vec<(Range<u32>, bool)>, Error> {
        let mut records = Vec::with_capacity(block.entry_count());
        if block.paged().is_some() {
            self.table(block).for_each_entry(|entry| {
                let seq = block.base_seq + u64::from(entry.seq_delta);
                records.push((entry.record, self.live.contains(seq)));
                Ok(())
            })?;
        } else {
            let entries = block.entries().iter().enumerate();
            records.extend(
                entries.map(|(at, it)| (it.offset..it.offset + block.size_of(at), it.is_live())),
            );
        }
        Ok(records)
    }

    /// The paged blocks that overlap a range of sequences.
    pub(super) fn paged_blocks(
        &self,
        seqs: &Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &Block<D>> + use<'_, D> {
        self.blocks
            .range(self.blocks_within(seqs))
            .filter(|block| block.paged().is_some())
    }

    fn blocks_within(&self, seqs: &Range<u64>) -> Range<usize> {
        if seqs.is_empty() {
            return 0..0;
        }
        let end = self
            .blocks
            .partition_point(|block| block.base_seq < seqs.end);
        self.blocks
            .partition_point(|block| block.last_seq() < seqs.start)
            .min(end)..end
    }

    /// Searches one table. Only the read of its directory can be [cold](Error::Cold): a search that is repeated for each
    /// missing page might never have all of them in the cache.
    pub(super) fn search_table<T>(
        &self,
        block: &Block<D>,
        search: impl FnOnce(&mut Postings<'_, D>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut postings = self.table(block).postings()?;
        waiting(|| search(&mut postings))
    }

    /// The lists of the subjects that match. `ids` are those subjects, if the trie has found them.
    pub(super) fn lists(
        &self,
        postings: &mut Postings<'_, D>,
        filters: &Filters,
        ids: Option<&[u32]>,
    ) -> Result<Vec<Range<u32>>, Error> {
        match ids.filter(|ids| are_few(ids, postings)) {
            Some(ids) => ids
                .iter()
                .map(|id| postings.list_of(self.subjects.name(*id)))
                .collect(),
            None => postings.lists(filters),
        }
    }

    /// The first live message among these positions.
    fn first_live(
        &self,
        postings: &mut Postings<'_, D>,
        positions: impl Iterator<Item = u32>,
    ) -> Result<Option<u64>, Error> {
        for at in positions {
            let seq = postings.get(at)?;
            if self.live.contains(seq) {
                return Ok(Some(seq));
            }
        }
        Ok(None)
    }

    /// The oldest message of a subject.
    pub(super) fn first_of(&self, node: Node<'_>) -> Result<Option<u64>, Error> {
        let resident = node.first_resident();
        let Some(paged) = node.paged() else {
            return Ok(resident);
        };
        let Range { start, end } = paged.bounds();
        let seqs = start..end.min(resident.unwrap_or(u64::MAX));
        if !seqs.is_empty() && self.live.contains(start) {
            return Ok(Some(start));
        }
        for block in self.paged_blocks(&seqs) {
            let found = self.search_table(block, |postings| {
                let list = postings.list_of(node.name())?;
                let list = postings.narrow(list, &seqs)?;
                self.first_live(postings, list)
            })?;
            if let Some(seq) = found {
                paged.set_first(seq);
                return Ok(found);
            }
        }
        Ok(resident)
    }

    /// The newest message of a subject at or before `up_to_seq`.
    pub(super) fn last_of(&self, node: Node<'_>, up_to_seq: u64) -> Result<Option<u64>, Error> {
        let (known, unknown) = self.last_in_memory(node, up_to_seq);
        for block in self.paged_blocks(&unknown).rev() {
            let found = self.search_table(block, |postings| {
                let list = postings.list_of(node.name())?;
                let list = postings.narrow(list, &unknown)?;
                self.first_live(postings, list.rev())
            })?;
            if let Some((seq, paged)) = found.zip(node.paged()) {
                if unknown.end == paged.bounds().end {
                    paged.set_last(seq);
                }
                return Ok(found);
            }
        }
        Ok(known)
    }

    /// The newest message of a subject at or before `up_to_seq` that is known without a table, and the sequences in
    /// which a table may list a newer one.
    pub(super) fn last_in_memory(
        &self,
        node: Node<'_>,
        up_to_seq: u64,
    ) -> (Option<u64>, Range<u64>) {
        let resident = node.prev_resident(up_to_seq);
        match node.paged().map(|paged| paged.bounds()) {
            None => (resident, 0..0),
            Some(Range { end, .. }) if end - 1 <= up_to_seq && self.live.contains(end - 1) => {
                (resident.max(Some(end - 1)), 0..0)
            }
            Some(Range { start, end }) => {
                let after_resident = resident.map_or(0, |seq| seq + 1);
                (
                    resident,
                    start.max(after_resident)..end.min(up_to_seq.saturating_add(1)),
                )
            }
        }
    }

    /// The newest paged message within `seqs` that matches.
    pub(super) fn last_paged(
        &self,
        filters: &Filters,
        seqs: Range<u64>,
    ) -> Result<Option<u64>, Error> {
        for block in self.paged_blocks(&seqs).rev() {
            let found = self.search_table(block, |postings| {
                let mut last = None;
                for list in postings.lists(filters)? {
                    let list = postings.narrow(list, &seqs)?;
                    last = last.max(self.first_live(postings, list.rev())?);
                }
                Ok(last)
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// How many paged messages within `seqs` match. `ids` are the subjects that match.
    pub(super) fn count_paged(
        &self,
        filters: &Filters,
        ids: &[u32],
        seqs: Range<u64>,
    ) -> Result<u64, Error> {
        let count = |block: &Block<D>, postings: &mut Postings<'_, D>| {
            let mut lists = self.lists(postings, filters, Some(ids))?;
            for list in &mut lists {
                *list = postings.narrow(list.clone(), &seqs)?;
            }
            let listed: u64 = lists.iter().map(|list| list.len() as u64).sum();
            let absent = block.last_seq() + 1 - block.base_seq - u64::from(block.live);
            if postings.len == block.live {
                Ok(listed)
            } else if absent * POSTINGS_PER_LOOKUP < listed {
                // The IDs lack the subjects that have no message left.
                let is_listed = |name: &[u8]| {
                    let has_messages = || {
                        self.subjects
                            .node_of(name)
                            .is_some_and(|node| node.count() > 0)
                    };
                    filters.matches(name) && (!are_few(ids, postings) || has_messages())
                };
                Ok(listed - self.count_removed(block, &seqs, is_listed)?)
            } else {
                let mut positions = lists.into_iter().flatten();
                positions.try_fold(0, |live, at| {
                    Ok(live + u64::from(self.live.contains(postings.get(at)?)))
                })
            }
        };
        self.paged_blocks(&seqs)
            .map(|block| self.search_table(block, |postings| count(block, postings)))
            .sum()
    }

    /// How many matching messages within `seqs` a block's table lists although they were removed.
    fn count_removed(
        &self,
        block: &Block<D>,
        seqs: &Range<u64>,
        matches: impl Fn(&[u8]) -> bool,
    ) -> Result<u64, Error> {
        let (table, mut count) = (self.table(block), 0);
        let start = seqs.start.max(block.base_seq);
        let end = seqs.end.min(block.last_seq() + 1);
        for seq in self.live.gaps(start..end).flatten() {
            if let Some(entry) = table
                .entry(seq)?
                .filter(|entry| entry.subject != NO_SUBJECT)
            {
                count += u64::from(table.with_name(entry.subject, &matches)?);
            }
        }
        Ok(count)
    }

    /// Whether fewer blocks precede `seqs` than lie within it.
    pub(super) fn is_start_nearer(&self, seqs: &Range<u64>) -> bool {
        let blocks = self.blocks_within(seqs);
        blocks.start < blocks.len()
    }
}
