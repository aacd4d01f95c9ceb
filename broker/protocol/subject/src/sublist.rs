//! The interest index: which subscriptions want a given subject.
//!
//! Most subscriptions are literal, and one hash lookup of the whole subject finds them, however
//! many there are. Subscriptions with wildcards live apart in a trie of tokens, so that the walk
//! through it stays short.

mod interest;
mod list;
mod literals;
mod matches;
#[cfg(test)]
mod tests;
mod wildcards;

use std::hash::Hash;

use ahash::RandomState;

use crate::is_literal;
pub use interest::Location;
use literals::Literals;
pub use matches::{Matches, QueueMatch};
use wildcards::Wildcards;

/// The interest index of one account.
///
/// Answers come in an order that depends on the changes made to the list and on nothing else.
#[derive(Debug, smart_default::SmartDefault)]
pub struct Sublist<T> {
    literals: Literals<T>,
    wildcards: Wildcards<T>,
    /// Keyed per list, so that nobody can choose subjects that collide.
    hasher: RandomState,
    count: usize,
}

impl<T: Clone + PartialEq + Hash> Sublist<T> {
    pub fn new() -> Sublist<T> {
        Sublist::default()
    }

    /// Adds a subscription. The same value may be added for several subjects, and more than once.
    ///
    /// The subject should be valid, see [`crate::is_valid_subscribe`]; others match what
    /// [`crate::matches`] says.
    pub fn insert(&mut self, subject: &[u8], queue: Option<&[u8]>, value: T) {
        self.insert_at(subject, queue.map(|name| (name, Location::Local)), value);
    }

    /// [`Sublist::insert`], with the location of a queue group's member.
    pub fn insert_at(&mut self, subject: &[u8], queue: Option<(&[u8], Location)>, value: T) {
        let interest = if is_literal(subject) {
            self.literals.get_or_insert(&self.hasher, subject)
        } else {
            self.wildcards.get_or_insert(&self.hasher, subject)
        };
        interest.add(queue, value);
        self.count += 1;
    }

    /// Removes one subscription equal to `value`. Returns whether there was one.
    pub fn remove(&mut self, subject: &[u8], queue: Option<&[u8]>, value: &T) -> bool {
        let removed = if is_literal(subject) {
            self.literals.remove(&self.hasher, subject, queue, value)
        } else {
            self.wildcards.remove(&self.hasher, subject, queue, value)
        };
        if removed {
            self.count -= 1;
        }
        removed
    }

    /// Everyone interested in the literal `subject`.
    #[inline]
    pub fn matches(&self, subject: &[u8]) -> Matches<T> {
        let mut matches = Matches::default();
        if let Some(interest) = self.literals.get(&self.hasher, subject) {
            matches.add(interest);
        }
        self.wildcards.visit(&self.hasher, subject, |interest| {
            matches.add(interest);
            true
        });
        matches
    }

    /// Whether anybody is interested in the literal `subject`.
    #[inline]
    pub fn has_interest(&self, subject: &[u8]) -> bool {
        if self.literals.get(&self.hasher, subject).is_some() {
            return true;
        }
        let mut found = false;
        self.wildcards.visit(&self.hasher, subject, |_| {
            found = true;
            false
        });
        found
    }

    /// Whether anybody subscribed to exactly this literal `subject`.
    pub fn has_literal_interest(&self, subject: &[u8]) -> bool {
        self.literals.get(&self.hasher, subject).is_some()
    }

    /// Calls `visit` with subject, queue and value of every subscription, in a stable order.
    pub fn for_each(&self, mut visit: impl FnMut(&[u8], Option<&[u8]>, &T)) {
        self.literals.for_each(|subject, interest| {
            interest.for_each(|queue, value| visit(subject, queue, value));
        });
        self.wildcards.for_each(|subject, interest| {
            interest.for_each(|queue, value| visit(subject, queue, value));
        });
    }

    /// The number of subscriptions.
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// Hash tables here store half a hash beside each index: growing a table then needs no key, and
/// looking up a wrong key is rare. Both halves of the word that the table sees must vary.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
