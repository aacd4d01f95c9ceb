//! What a set of filters remembers between searches; `index/cursor.rs` fills it.

use std::collections::VecDeque;

/// A reader's cached search result: `matches` holds every matching sequence in `from..=to`.
#[derive(Default)]
pub struct Cursor {
    /// The epoch of the index that was searched.
    pub epoch: u64,
    pub from: u64,
    pub to: u64,
    pub matches: VecDeque<u64>,
    /// The number of non-matching messages scanned since the last complete search.
    pub mismatches: usize,
}

impl Cursor {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.matches.capacity() * size_of::<u64>()
    }
}
