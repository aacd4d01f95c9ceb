//! Tells without a lock whether changes of an index can have affected the answer for a subject.

use std::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;

use crate::pattern::{is_wildcard, tokens};

const BUCKETS: usize = 64;

/// The number of the last change for each literal prefix of a filter. A filter matches only subjects that begin with
/// its prefix. Prefixes share buckets by hash, so an unrelated change occasionally counts too.
#[derive(Debug, smart_default::SmartDefault)]
pub struct Changes {
    generation: AtomicU64,
    /// For filters that begin with a wildcard.
    unprefixed: AtomicU64,
    /// Keeps any number of changes below one token, such as `_INBOX`, from affecting the others.
    #[default(std::array::from_fn(|_| AtomicU64::new(0)))]
    by_first_token: [AtomicU64; BUCKETS],
    #[default(std::array::from_fn(|_| AtomicU64::new(0)))]
    by_prefix: [AtomicU64; BUCKETS],
}

impl Changes {
    /// The number of changes so far. Read it before the index, to date an answer.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Records a change for the subjects that `filter` matches. The caller holds the index's write lock.
    pub fn record(&self, filter: &[u8]) {
        let generation = self.generation() + 1;
        let set = |last: &AtomicU64| last.store(generation, Ordering::Relaxed);
        let mut prefixes = buckets(tokens(filter).take_while(|token| !is_wildcard(token)));
        match prefixes.next() {
            None => set(&self.unprefixed),
            Some(first) => {
                set(&self.by_first_token[first]);
                set(&self.by_prefix[prefixes.last().unwrap_or(first)]);
            }
        }
        self.generation.store(generation, Ordering::Release);
    }

    /// Whether an answer for `subject` that dates from `generation` may be outdated.
    pub fn affect(&self, subject: &[u8], generation: u64) -> bool {
        let is_newer = |last: &AtomicU64| last.load(Ordering::Relaxed) > generation;
        let mut prefixes = buckets(tokens(subject)).peekable();
        is_newer(&self.unprefixed)
            || prefixes
                .peek()
                .is_some_and(|first| is_newer(&self.by_first_token[*first]))
                && prefixes.any(|prefix| is_newer(&self.by_prefix[prefix]))
    }
}

/// The buckets of the first token, of the first two, and so on.
fn buckets<'a>(tokens: impl Iterator<Item = &'a [u8]>) -> impl Iterator<Item = usize> {
    let hasher = RandomState::with_seeds(1, 2, 3, 4);
    tokens.scan(0u64, move |hash, token| {
        *hash = hasher.hash_one((*hash, token));
        Some(*hash as usize % BUCKETS)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_change_affects_every_subject_that_its_filter_matches(
            filter in r"([a*>]?\.){0,2}[a*>]",
            subjects in prop::collection::vec(r"([a*>]?\.){0,3}[a*>]", 50),
        ) {
            let changes = Changes::default();
            changes.record(filter.as_bytes());
            for subject in subjects.iter().map(String::as_bytes) {
                prop_assert!(changes.affect(subject, 0) || !crate::matches(filter.as_bytes(), subject));
                prop_assert!(!changes.affect(subject, changes.generation()));
            }
        }
    }
}
