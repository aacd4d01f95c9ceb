//! Finds the patterns that overlap with another one without looking at all.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;

use crate::pattern::{is_wildcard, overlaps, tokens};

/// Each token costs a lookup of all that precedes it. After this many, the patterns that begin alike are compared instead.
const LOOKUPS_MAX: usize = 32;

/// Patterns, each with the values that were added for it.
///
/// Two patterns that overlap have the same tokens up to the first wildcard of either. So those that overlap with another
/// one are among its neighbours in alphabetical order, and those that have a wildcard where it has a token.
#[derive(Clone, Debug, PartialEq, Eq, smart_default::SmartDefault)]
pub struct PatternMap<T>(BTreeMap<Vec<u8>, Vec<T>>);

impl<T> PatternMap<T> {
    /// Adds a value; the same one may be added several times.
    pub fn insert(&mut self, pattern: &[u8], value: T) {
        match self.0.get_mut(pattern) {
            Some(values) => values.push(value),
            None => drop(self.0.insert(pattern.to_vec(), vec![value])),
        }
    }

    /// Takes a value back once.
    pub fn remove<Q: PartialEq + ?Sized>(&mut self, pattern: &[u8], value: &Q)
    where
        T: Borrow<Q>,
    {
        let Some(values) = self.0.get_mut(pattern) else {
            return;
        };
        if let Some(at) = values.iter().position(|it| it.borrow() == value) {
            values.remove(at);
        }
        if values.is_empty() {
            self.0.remove(pattern);
        }
    }

    /// The values of all patterns that match some subject which this one matches, too.
    pub fn overlapping(&self, pattern: &[u8]) -> Vec<&T> {
        let mut found = Vec::new();
        let mut at = 0;
        for (count, token) in tokens(pattern).enumerate() {
            let before = &pattern[..at];
            if is_wildcard(token) || count == LOOKUPS_MAX {
                self.add_overlapping(before, pattern, &mut found);
                return found;
            }
            for wildcard in [b"*", b">"] {
                self.add_overlapping(&[before, wildcard].concat(), pattern, &mut found);
            }
            at += token.len() + 1;
        }
        found.extend(self.0.get(pattern).into_iter().flatten());
        found
    }

    /// Of the patterns that begin with `start`, those that do not continue a token of it.
    fn add_overlapping<'a>(&'a self, start: &[u8], pattern: &[u8], found: &mut Vec<&'a T>) {
        let from = (Bound::Included(start), Bound::Unbounded);
        let with_start = self.0.range::<[u8], _>(from);
        let with_start = with_start.take_while(|(other, _)| other.starts_with(start));
        let is_whole = |other: &[u8]| {
            let next = other.get(start.len());
            start.is_empty() || start.ends_with(b".") || next.is_none_or(|next| *next == b'.')
        };
        for (other, values) in with_start {
            if is_whole(other) && overlaps(other, pattern) {
                found.extend(values);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pattern() -> impl Strategy<Value = String> {
        let token = prop_oneof![
            "[ab]",
            Just("*".to_owned()),
            Just("*a".to_owned()),
            Just("a-".to_owned())
        ];
        (proptest::collection::vec(token, 0..4), any::<bool>()).prop_map(|(mut tokens, rest)| {
            if rest || tokens.is_empty() {
                tokens.push(">".to_owned());
            }
            tokens.join(".")
        })
    }

    #[test]
    fn a_pattern_may_have_very_many_tokens() {
        let start = "a.".repeat(500_000);
        let mut map = PatternMap::default();
        for (value, end) in ["b", "c", "*"].into_iter().enumerate() {
            map.insert(format!("{start}{end}").as_bytes(), value);
        }
        assert_eq!(map.overlapping(format!("{start}b").as_bytes()), [&2, &0]);
    }

    proptest! {
        #[test]
        fn it_finds_what_overlaps(
            patterns in proptest::collection::vec(pattern(), 0..40),
            removed in 0usize..40,
            wanted in pattern(),
        ) {
            let mut map = PatternMap::default();
            for (value, pattern) in patterns.iter().enumerate() {
                map.insert(pattern.as_bytes(), value);
            }
            let removed = removed.min(patterns.len());
            for (value, pattern) in patterns.iter().enumerate().take(removed) {
                map.remove(pattern.as_bytes(), &value);
            }
            let left = patterns.iter().enumerate().skip(removed);
            let expected = left.filter(|(_, it)| overlaps(it.as_bytes(), wanted.as_bytes()));
            let expected: Vec<usize> = expected.map(|(value, _)| value).collect();
            let mut found: Vec<usize> = map.overlapping(wanted.as_bytes()).into_iter().copied().collect();
            found.sort_unstable();
            prop_assert_eq!(found, expected);
        }
    }
}
