//! What a set of filters remembers between searches; `index/cursor.rs` fills it.

use std::collections::VecDeque;

/// What a reader knows of the sequences in `from..=to`: all that match are in `matches`.
#[derive(Default)]
pub struct Cursor {
    /// Of the index that this is about.
    pub epoch: u64,
    pub from: u64,
    pub to: u64,
    pub matches: VecDeque<u64>,
    /// Messages scanned in vain since the last complete search.
    pub mismatches: usize,
}

impl Cursor {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.matches.capacity() * size_of::<u64>()
    }
}
