//! A few patterns that cover all subscriptions, so that routing need not know a million filters.
//!
//! The patterns are the filters themselves until there are too many. Then all are cut to the same number of tokens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::log::{INTEREST, Log};
use super::record::{decode, encode};
use super::writer::Writer;
use crate::session::Filter;

const MAX_PATTERNS: usize = 256;
const MAX_BYTES: usize = 12 << 10;
const UNCUT: usize = u32::MAX as usize;

pub(super) struct Interest {
    /// A filter with more tokens is cut to so many and a `>`.
    depth: usize,
    /// Each with the number of filters that it stands for, as far as they are known.
    patterns: BTreeMap<Box<[u8]>, u64>,
    /// What routing has been given.
    subscribed: BTreeSet<Box<[u8]>>,
    has_changed: bool,
    /// The record in the log does not cover every pattern.
    is_unsaved: bool,
}

fn cut(filter: &[u8], depth: usize) -> Box<[u8]> {
    if depth == 0 {
        return b">".as_slice().into();
    }
    match memchr::memchr_iter(b'.', filter).nth(depth - 1) {
        Some(dot) => [&filter[..=dot], b">"].concat().into(),
        None => filter.into(),
    }
}

impl Interest {
    /// `None` if its record is malformed.
    pub fn load(log: &dyn Log) -> Option<Interest> {
        let (depth, patterns): (usize, Vec<Box<[u8]>>) = match log.last(INTEREST.as_bytes()) {
            Some(record) => decode(&record.payload)?,
            None => (UNCUT, Vec::new()),
        };
        Some(Interest {
            depth,
            patterns: patterns.into_iter().map(|it| (it, 0)).collect(),
            subscribed: BTreeSet::new(),
            has_changed: true,
            is_unsaved: false,
        })
    }

    /// Whether the patterns match no more than the filters do.
    pub fn is_exact(&self) -> bool {
        self.depth == UNCUT
    }

    pub fn add(&mut self, filter: &[u8]) {
        let known = self.patterns.len();
        *self.patterns.entry(cut(filter, self.depth)).or_default() += 1;
        if self.patterns.len() == known {
            return;
        }
        self.has_changed = true;
        self.is_unsaved = true;
        while self.patterns.len() > MAX_PATTERNS
            || self.patterns.keys().map(|it| it.len()).sum::<usize>() > MAX_BYTES
        {
            let longest = self.patterns.keys().map(|it| subject::tokens(it).count());
            self.depth = self.depth.min(longest.max().unwrap_or(1)) - 1;
            for (pattern, count) in std::mem::take(&mut self.patterns) {
                *self.patterns.entry(cut(&pattern, self.depth)).or_default() += count;
            }
        }
    }

    pub fn remove(&mut self, filter: &[u8]) {
        if let Some(count) = self.patterns.get_mut(&cut(filter, self.depth)) {
            *count = count.saturating_sub(1);
            self.has_changed |= *count == 0;
        }
    }

    /// All filters have been added, so [`Interest::take_changes`] may find unused patterns.
    pub fn complete(&mut self) {
        self.has_changed = true;
    }

    pub fn save_if_grown(&mut self, writer: &mut Writer) {
        if self.is_unsaved {
            self.save(writer);
        }
    }

    pub fn save(&mut self, writer: &mut Writer) {
        self.is_unsaved = false;
        let patterns = Vec::from_iter(self.patterns.keys().cloned());
        writer.put(INTEREST, encode(&(self.depth, patterns)), true, None);
    }

    /// The patterns to subscribe to, followed by those to unsubscribe from.
    pub fn take_changes(&mut self, is_complete: bool) -> Vec<(Arc<Filter>, bool)> {
        if !std::mem::take(&mut self.has_changed) {
            return Vec::new();
        }
        self.patterns.retain(|_, count| *count > 0 || !is_complete);
        if self.patterns.is_empty() {
            self.depth = UNCUT;
        }
        let current = self.patterns.keys().cloned().collect();
        let before = std::mem::replace(&mut self.subscribed, current);
        let added = self.subscribed.difference(&before).map(|it| (it, true));
        let removed = before.difference(&self.subscribed).map(|it| (it, false));
        let changes = added.chain(removed).map(|(subject, is_subscribed)| {
            let filter = Filter {
                subject: subject.clone(),
                share: Box::default(),
            };
            (Arc::new(filter), is_subscribed)
        });
        changes.collect()
    }
}
