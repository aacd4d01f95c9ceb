//! The messages that the disk has failed to read. They are listed only for their repair, and not in a checkpoint.

use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::failure::{Access, Remedy, classify};

use crate::Error;

/// A message beyond this limit displaces another, which is listed again by its next read.
const LISTED_MAX: usize = 4096;

/// Clones share the list.
#[derive(Clone, Default)]
pub(super) struct Unreadable(Arc<Mutex<BTreeSet<u64>>>);

pub(super) fn needs_repair(error: &io::Error) -> bool {
    classify(Access::Read, error) == Some(Remedy::Repair)
}

impl Unreadable {
    /// Lists a message, and returns the error for its reader.
    pub(super) fn insert(&self, seq: u64, error: io::Error) -> Error {
        let mut seqs = self.0.lock();
        if seqs.len() == LISTED_MAX {
            seqs.pop_last();
        }
        seqs.insert(seq);
        Error::Unreadable { seq, error }
    }

    pub(super) fn remove(&self, seqs: RangeInclusive<u64>) {
        self.0.lock().extract_if(seqs, |_| true).for_each(drop);
    }

    /// These messages and `others`, ascending.
    pub(super) fn union(&self, others: &BTreeSet<u64>) -> Vec<u64> {
        self.0.lock().union(others).copied().collect()
    }
}
