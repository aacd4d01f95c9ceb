//! Sets of subject filters.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use subject::FilterIndex;

use crate::lookahead::Cursor;

/// More patterns than this are indexed rather than tried one by one.
const UNINDEXED_MAX: usize = 4;
/// Estimated memory of a pattern besides its text, and of each of its tokens in the index.
const PATTERN_BYTES: usize = 64;
const INDEXED_TOKEN_BYTES: usize = 256;

/// A set of subject filters; a message matches if any of them does. Without filters, everything
/// matches.
///
/// Keep one value per reader and reuse it: it remembers the matches ahead of its last position. Clones start without
/// that memory.
#[derive(Default)]
pub struct Filters {
    patterns: Arc<[Bytes]>,
    index: Option<Arc<FilterIndex>>,
    is_literal: bool,
    /// Locked only for the duration of one query.
    pub(crate) cursor: Mutex<Cursor>,
}

impl Filters {
    /// Matches every message.
    pub fn everything() -> Self {
        Filters::default()
    }

    /// Matches what any of `patterns` matches; none at all, or one `>`, means everything.
    pub fn new(patterns: impl IntoIterator<Item = Bytes>) -> Self {
        let mut patterns: Vec<Bytes> = patterns.into_iter().collect();
        if patterns.iter().any(|pattern| &pattern[..] == b">") {
            patterns.clear();
        }
        let index = (patterns.len() > UNINDEXED_MAX).then(|| {
            let mut index = FilterIndex::default();
            patterns.iter().for_each(|pattern| index.insert(pattern, 0));
            Arc::new(index)
        });
        let is_literal = matches!(&patterns[..], [pattern] if subject::is_literal(pattern));
        Filters {
            patterns: patterns.into(),
            index,
            is_literal,
            cursor: Mutex::default(),
        }
    }

    /// Matches one filter.
    pub fn one(pattern: impl Into<Bytes>) -> Self {
        Filters::new([pattern.into()])
    }

    /// The patterns; empty if everything matches.
    pub fn patterns(&self) -> &[Bytes] {
        &self.patterns
    }

    /// The pattern, if it is only one and without wildcards.
    pub(crate) fn literal(&self) -> Option<&[u8]> {
        self.is_literal.then(|| &self.patterns[0][..])
    }

    /// The patterns, or `>` if there are none.
    pub fn each(&self) -> impl Iterator<Item = &[u8]> {
        let everything = self.is_everything().then_some(&b">"[..]);
        self.patterns
            .iter()
            .map(|pattern| &pattern[..])
            .chain(everything)
    }

    /// An estimate of its memory, with the matches that it remembers.
    pub fn memory_bytes(&self) -> u64 {
        let per_token = self.index.as_ref().map_or(0, |_| INDEXED_TOKEN_BYTES);
        let patterns = self.patterns.iter().map(|pattern| {
            PATTERN_BYTES + pattern.len() + subject::pattern::tokens(pattern).count() * per_token
        });
        (size_of::<Filters>() + patterns.sum::<usize>() + self.cursor.lock().memory_bytes()) as u64
    }

    pub fn is_everything(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Whether a literal subject matches.
    pub fn matches(&self, subject: &[u8]) -> bool {
        match &self.index {
            Some(index) => index.matching(subject).next().is_some(),
            None => {
                self.is_everything() || self.patterns.iter().any(|p| subject::matches(p, subject))
            }
        }
    }

    /// Whether each pattern is covered by one of the patterns of `other`.
    pub fn is_within(&self, other: &Filters) -> bool {
        let is_covered = |ours: &Bytes| {
            let mut theirs = other.patterns.iter();
            theirs.any(|theirs| subject::is_subset(ours, theirs))
        };
        other.is_everything() || (!self.is_everything() && self.patterns.iter().all(is_covered))
    }
}

impl Clone for Filters {
    fn clone(&self) -> Self {
        Filters {
            patterns: self.patterns.clone(),
            index: self.index.clone(),
            is_literal: self.is_literal,
            cursor: Mutex::default(),
        }
    }
}

impl PartialEq for Filters {
    fn eq(&self, other: &Self) -> bool {
        self.patterns == other.patterns
    }
}

impl Eq for Filters {}

impl fmt::Debug for Filters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.patterns()).finish()
    }
}
