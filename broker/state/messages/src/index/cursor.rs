//! Finds the next message that a set of filters matches.
//!
//! Scanning messages is cheapest where most match, searching by subject where few do. A reader scans, and tries the
//! trie whenever its wasted steps have doubled, for as many steps. A search that completes buffers as many matches as
//! it took steps, so either way a sequential reader pays a constant per match on average. In a paged block the search
//! uses the block's table. The cursor keeps its progress, so a search that meets a cold table continues from there.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use subject::work;

use super::{Block, Index};
use crate::lookahead::Cursor;
use crate::{Error, Filters};

/// Mismatches before the trie is tried first.
pub(super) const FIRST_BUDGET: usize = 16;
/// Least and most matches that one search buffers.
const LOOKAHEAD: (usize, usize) = (16, 16 * 1024);
/// The minimum number of matches that a table search buffers. It is higher because such a search costs more to start.
const TABLE_LOOKAHEAD_MIN: usize = 256;

impl<D> Index<D> {
    pub(super) fn advance(&self, filters: &Filters, from_seq: u64) -> Result<Option<u64>, Error> {
        let cursor = &mut *filters.cursor.lock();
        if cursor.epoch != self.epoch || from_seq < cursor.from || from_seq > cursor.to {
            cursor.matches.clear();
            (cursor.epoch, cursor.to) = (self.epoch, from_seq.saturating_sub(1));
        }
        cursor.from = from_seq;
        loop {
            while let Some(&seq) = cursor.matches.front() {
                if seq >= from_seq && self.live.contains(seq) {
                    return Ok(Some(seq));
                }
                cursor.matches.pop_front();
            }
            let Some(seq) = cursor.to.checked_add(1).and_then(|seq| self.live.next(seq)) else {
                cursor.matches.shrink_to(LOOKAHEAD.0);
                return Ok(None);
            };
            if filters.literal().is_some()
                || (cursor.mismatches >= FIRST_BUDGET && self.is_paged(seq))
            {
                cursor.to = seq - 1;
                self.search(filters, cursor)?;
                continue;
            }
            let is_match = self.matches(filters, seq)?;
            cursor.to = seq;
            if is_match {
                cursor.matches.push_back(seq);
                return Ok(Some(seq));
            }
            cursor.mismatches += 1;
            if cursor.mismatches >= FIRST_BUDGET && cursor.mismatches.is_power_of_two() {
                self.search(filters, cursor)?;
            }
        }
    }

    fn is_paged(&self, seq: u64) -> bool {
        self.has_paged_blocks()
            && self
                .block_of(seq)
                .is_some_and(|at| self.blocks[at].paged().is_some())
    }

    /// Advances the cursor. It stays put if it is at a resident message and the trie search exceeds its budget.
    fn search(&self, filters: &Filters, cursor: &mut Cursor) -> Result<(), Error> {
        let from_seq = cursor.to + 1;
        let budget = filters.literal().map_or(cursor.mismatches, |_| usize::MAX);
        let ids = self.matching_ids(filters, from_seq, budget);
        // No paged message before this one matches.
        let mut paged_seq = match &ids {
            None => from_seq,
            Some(ids) => {
                let paged = ids.iter().filter_map(|id| self.subjects.get(*id).paged());
                let ahead = paged
                    .map(|it| it.bounds())
                    .filter(|seqs| seqs.end > from_seq);
                ahead
                    .map(|seqs| seqs.start.max(from_seq))
                    .min()
                    .unwrap_or(u64::MAX)
            }
        };
        match self.paged_blocks(&(paged_seq..u64::MAX)).next() {
            Some(block) if paged_seq.max(block.base_seq) == from_seq => {
                return self.search_paged(block, filters, ids.as_deref(), cursor);
            }
            Some(block) => paged_seq = paged_seq.max(block.base_seq),
            None => paged_seq = u64::MAX,
        }
        let Some(ids) = ids else { return Ok(()) };
        let next = |id: u32, seq: u64| {
            let seq = self.subjects.get(id).next_resident(seq)?;
            (seq < paged_seq).then_some(Reverse((seq, id)))
        };
        let mut heads: BinaryHeap<_> = ids
            .into_iter()
            .filter_map(|id| next(id, from_seq))
            .collect();
        let lookahead = std::mem::take(&mut cursor.mismatches).clamp(LOOKAHEAD.0, LOOKAHEAD.1);
        while cursor.matches.len() < lookahead
            && let Some(Reverse((seq, id))) = heads.pop()
        {
            work::add(1);
            cursor.matches.push_back(seq);
            heads.extend(next(id, seq + 1));
        }
        let unsearched = heads.peek().map_or(paged_seq, |Reverse((seq, _))| *seq);
        cursor.to = (unsearched - 1).min(self.last_seq);
        Ok(())
    }

    /// Buffers the next matches of the paged block in which the cursor stands.
    fn search_paged(
        &self,
        block: &Block<D>,
        filters: &Filters,
        ids: Option<&[u32]>,
        cursor: &mut Cursor,
    ) -> Result<(), Error> {
        let (from_seq, end_seq) = (cursor.to + 1, block.last_seq() + 1);
        self.search_table(block, |postings| {
            let lists = self.lists(postings, filters, ids)?;
            let total: u64 = lists.iter().map(|list| list.len() as u64).sum();
            let lookahead = postings
                .names_visited
                .clamp(TABLE_LOOKAHEAD_MIN, LOOKAHEAD.1) as u64;
            // A span of this length holds `lookahead` matches if they are evenly spread.
            let span = ((end_seq - block.base_seq) * lookahead).div_ceil(total.max(1));
            let mut seqs = from_seq..end_seq.min(from_seq.saturating_add(span));
            let mut found = Vec::new();
            for list in lists {
                for at in postings.narrow(list, &seqs)? {
                    found.push(postings.get(at)?);
                }
            }
            work::add(found.len());
            found.sort_unstable();
            if let Some(&beyond) = found.get(LOOKAHEAD.1) {
                seqs.end = beyond;
                found.truncate(LOOKAHEAD.1);
            }
            // While matches are rare, the trie may take as many steps as a scan of the names would.
            let is_rare = total.saturating_mul(FIRST_BUDGET as u64) < block.live.into();
            cursor.mismatches = if is_rare {
                FIRST_BUDGET.max(postings.names as usize)
            } else {
                0
            };
            cursor.matches.extend(found);
            cursor.to = seqs.end - 1;
            Ok(())
        })
    }
}
