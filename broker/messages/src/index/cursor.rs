//! Finds the next message that a set of filters matches.
//!
//! Scanning messages is cheapest where most match, searching the subject trie where few do. A reader scans, and tries the
//! trie whenever its wasted steps have doubled, for as many steps. A search that completes buffers as many matches as
//! it took steps, so either way a sequential reader pays a constant per match on average.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use subject::work;

use super::Index;
use crate::Filters;
use crate::lookahead::Cursor;

/// Mismatches before the trie is tried first.
pub(super) const FIRST_BUDGET: usize = 16;
/// Least and most matches that one search buffers.
const LOOKAHEAD: (usize, usize) = (16, 16 * 1024);

impl<D> Index<D> {
    pub(super) fn advance(&self, filters: &Filters, from_seq: u64) -> Option<u64> {
        let cursor = &mut *filters.cursor.lock();
        if cursor.epoch != self.epoch || from_seq < cursor.from || from_seq > cursor.to {
            cursor.matches.clear();
            (cursor.epoch, cursor.to) = (self.epoch, from_seq.saturating_sub(1));
        }
        cursor.from = from_seq;
        loop {
            while let Some(&seq) = cursor.matches.front() {
                if seq >= from_seq && self.live.next(seq) == Some(seq) {
                    return Some(seq);
                }
                cursor.matches.pop_front();
            }
            let Some(seq) = self.live.next(cursor.to.checked_add(1)?) else {
                cursor.matches.shrink_to(LOOKAHEAD.0);
                return None;
            };
            cursor.to = seq;
            if self.matches(filters, seq) {
                cursor.matches.push_back(seq);
                return Some(seq);
            }
            cursor.mismatches += 1;
            if cursor.mismatches >= FIRST_BUDGET && cursor.mismatches.is_power_of_two() {
                self.search(filters, cursor);
            }
        }
    }

    fn search(&self, filters: &Filters, cursor: &mut Cursor) {
        let from_seq = cursor.to + 1;
        let Some(ids) = self.matching_ids(filters, from_seq, cursor.mismatches) else {
            return;
        };
        let next = |id: u32, seq: u64| Some(Reverse((self.subjects.get(id).seqs.next(seq)?, id)));
        let mut heads: BinaryHeap<_> = ids
            .into_iter()
            .filter_map(|id| next(id, from_seq))
            .collect();
        let wanted = std::mem::take(&mut cursor.mismatches).clamp(LOOKAHEAD.0, LOOKAHEAD.1);
        while cursor.matches.len() < wanted
            && let Some(Reverse((seq, id))) = heads.pop()
        {
            work::add(1);
            cursor.matches.push_back(seq);
            heads.extend(next(id, seq + 1));
        }
        cursor.to = heads
            .peek()
            .map_or(self.last_seq, |Reverse((seq, _))| seq - 1);
    }
}
