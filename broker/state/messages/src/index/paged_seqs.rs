//! The in-memory summary of one subject's messages in paged blocks.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Both bounds are sequences that the subject has or had. A removal leaves them as they are, so a bound that is still live
/// is exact. The search that passes a removed one moves it inwards.
#[derive(Debug)]
pub(crate) struct PagedSeqs {
    /// Never 0.
    pub(super) count: u64,
    first: AtomicU64,
    last: AtomicU64,
    /// The subject is among the [changes](super::Subjects::paged_changes).
    pub(super) is_changed: bool,
}

/// [`PagedSeqs`] as a checkpoint stores it. A count of 0 means that the subject has no paged messages any more.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PagedSummary {
    pub(crate) count: u64,
    pub(crate) bounds: Range<u64>,
}

impl PagedSeqs {
    pub(super) fn new(summary: PagedSummary) -> Self {
        PagedSeqs {
            count: summary.count,
            first: summary.bounds.start.into(),
            last: (summary.bounds.end - 1).into(),
            is_changed: false,
        }
    }

    pub(super) fn summary(&self) -> PagedSummary {
        PagedSummary {
            count: self.count,
            bounds: self.bounds(),
        }
    }

    /// All of the messages lie within these sequences.
    pub(super) fn bounds(&self) -> Range<u64> {
        self.first.load(Relaxed)..self.last.load(Relaxed) + 1
    }

    pub(super) fn add(&mut self, seq: u64) {
        let (first, last) = (self.first.get_mut(), self.last.get_mut());
        (*first, *last) = (seq.min(*first), seq.max(*last));
        self.count += 1;
    }

    pub(super) fn set_first(&self, seq: u64) {
        self.first.store(seq, Relaxed);
    }

    pub(super) fn set_last(&self, seq: u64) {
        self.last.store(seq, Relaxed);
    }
}
