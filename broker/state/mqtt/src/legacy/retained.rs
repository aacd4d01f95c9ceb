//! The last retained message of each subject.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::publish::Recipient;
use super::state::{Change, MessageId, SessionKey};
use super::token_index::TokenIndex;
use super::{ENTRY_BYTES, Store};
use crate::binary::unpack;
use crate::session::{Filter, SubscriptionOptions};

/// A walk of the ordered subjects gives way to the token index after this many steps,
const WALK_STEPS_MAX: usize = 64;
/// and this many more for each match.
const WALK_STEPS_PER_MATCH: usize = 8;

type Retained = BTreeMap<Box<[u8]>, MessageId>;

pub(super) fn retained_bytes(subject: &[u8]) -> usize {
    ENTRY_BYTES + subject.len()
}

impl Store {
    pub(super) fn packed_size(&self, id: MessageId) -> usize {
        self.state.messages.get(&id).map_or(0, |it| it.packed.len())
    }

    pub(super) fn set_retained(&mut self, subject: &[u8], message: Option<MessageId>) {
        let old = match message {
            Some(id) => self.state.retained.insert(subject.into(), id),
            None => self.state.retained.remove(subject),
        };
        if old.or(message).is_some() {
            self.record.put(&Change::Retained(subject.into(), message));
        }
        let token_bytes = TokenIndex::bytes_for(subject);
        let bytes =
            retained_bytes(subject) + self.retained_tokens.as_ref().map_or(0, |_| token_bytes);
        if let Some(index) = &mut self.retained_tokens {
            old.into_iter().for_each(|id| index.remove(subject, id));
            message.into_iter().for_each(|id| index.insert(subject, id));
        }
        if let Some(id) = message {
            self.charge(bytes);
            self.retained_token_bytes += token_bytes;
            self.retained_message_bytes += self.packed_size(id);
            self.reference(id);
            self.retained_deadlines.extend(self.deadline_of(id));
        }
        if let Some(id) = old {
            self.refund(bytes);
            self.retained_token_bytes -= token_bytes;
            self.retained_message_bytes -= self.packed_size(id);
            if let Some(deadline) = self.deadline_of(id) {
                self.retained_deadlines.remove(&deadline);
            }
            self.dereference(id);
        }
    }

    pub(super) fn deadline_of(&self, id: MessageId) -> Option<(u64, MessageId)> {
        Some((self.state.messages.get(&id)?.expires_ms?, id))
    }

    pub(super) fn expire_retained(&mut self) {
        while !self.is_round_full()
            && let Some(&(at, id)) = self.retained_deadlines.first()
            && at <= self.now_ms
        {
            self.retained_deadlines.pop_first();
            let stored = self.state.messages.get(&id);
            if let Some(subject) = stored.and_then(|it| Some(unpack(&it.packed)?.subject.to_vec()))
            {
                self.stats.expired_messages += 1;
                self.set_retained(&subject, None);
            }
        }
    }

    /// The retained messages that match, ordered by subject.
    fn find_retained(&mut self, pattern: &[u8]) -> Vec<(&[u8], MessageId)> {
        // The index may take half of the space that is left.
        let has_space =
            self.stats.state_bytes as usize + 2 * self.retained_token_bytes < self.capacity();
        let may_give_up =
            (self.retained_tokens.is_some() || has_space) && TokenIndex::narrows(pattern);
        let Walk {
            mut found,
            mut steps,
            has_given_up,
            ..
        } = Walk::run(&self.state.retained, pattern, may_give_up);
        if has_given_up {
            let index = self.retained_tokens.get_or_insert_with(|| {
                let mut index = TokenIndex::default();
                for (subject, id) in &self.state.retained {
                    index.insert(subject, *id);
                }
                steps += self.state.retained.len();
                self.stats.state_bytes += self.retained_token_bytes as u64;
                index
            });
            found.clear();
            steps += index.candidates(pattern, |id| {
                let message = self
                    .state
                    .messages
                    .get(&id)
                    .and_then(|it| unpack(&it.packed));
                let message = message.filter(|it| subject::matches(pattern, it.subject));
                found.extend(message.map(|it| (it.subject, id)));
            });
            found.sort_unstable();
        }
        subject::work::add(steps);
        self.search_steps += steps;
        found
    }

    pub(super) fn send_retained(
        &mut self,
        key: SessionKey,
        filter: &Filter,
        options: SubscriptionOptions,
        has_space: bool,
    ) {
        let mut found = Vec::new();
        for pattern in filter.subjects() {
            let matches = self.find_retained(pattern).into_iter();
            found.extend(
                matches
                    .filter(|(subject, _)| !filter.hides(subject))
                    .map(|(_, id)| id),
            );
        }
        if !has_space {
            self.stats.dropped_messages += found.len() as u64;
            return;
        }
        for id in found {
            let stored = self.state.messages.get(&id);
            if let Some(qos) = stored.and_then(|it| Some(unpack(&it.packed)?.qos)) {
                let recipient = Recipient {
                    retain: true,
                    is_new_subscriber: true,
                    ..Recipient::new(key, &options, qos, true)
                };
                self.enqueue(id, recipient);
            }
        }
    }
}

/// A search of the ordered subjects. A `*` costs one step for each distinct token in its place, not for each subject below.
struct Walk<'a> {
    retained: &'a Retained,
    found: Vec<(&'a [u8], MessageId)>,
    steps: usize,
    may_give_up: bool,
    has_given_up: bool,
}

impl<'a> Walk<'a> {
    fn run(retained: &'a Retained, pattern: &[u8], may_give_up: bool) -> Walk<'a> {
        let mut walk = Walk {
            retained,
            found: Vec::new(),
            steps: 0,
            may_give_up,
            has_given_up: false,
        };
        walk.visit(Vec::new(), &Vec::from_iter(subject::tokens(pattern)));
        walk
    }

    /// Finds the subjects that are `prefix` followed by a match of `tokens`.
    fn visit(&mut self, mut prefix: Vec<u8>, mut tokens: &[&[u8]]) {
        while let Some((&token, rest)) = tokens.split_first()
            && token != b"*"
            && token != b">"
        {
            prefix.extend_from_slice(token);
            if rest.is_empty() {
                let exact = self.retained.get_key_value(&*prefix);
                self.found
                    .extend(exact.map(|(subject, id)| (&**subject, *id)));
                self.steps += 1;
                return;
            }
            prefix.push(b'.');
            tokens = rest;
        }
        let Some((&wildcard, rest)) = tokens.split_first() else {
            return;
        };
        let mut from = Included(prefix.clone());
        while !self.has_given_up {
            self.steps += 1;
            self.has_given_up = self.may_give_up
                && self.steps > WALK_STEPS_MAX + WALK_STEPS_PER_MATCH * self.found.len();
            let range = (from.as_ref().map(Vec::as_slice), Unbounded);
            let next = self.retained.range::<[u8], _>(range).next();
            let Some((subject, id)) = next.filter(|(it, _)| it.starts_with(&prefix)) else {
                return;
            };
            match memchr::memchr(b'.', &subject[prefix.len()..]) {
                Some(length) if wildcard == b"*" => {
                    let mut below = subject[..=prefix.len() + length].to_vec();
                    self.visit(below.clone(), rest);
                    below[prefix.len() + length] = b'.' + 1;
                    from = Included(below);
                }
                _ => {
                    if rest.is_empty() {
                        self.found.push((subject, *id));
                    }
                    from = Excluded(subject.to_vec());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_search_finds_what_matches(
            subjects in proptest::collection::btree_set(r"(a|a-|a/|b)(\.(a|a-|a/|b)){0,3}", 0..40),
            pattern in r"((a|a-|b|\*)\.){0,3}(a|b|\*|>)",
        ) {
            let pattern = pattern.as_bytes();
            let all = subjects.iter().map(String::as_bytes).zip(1..);
            let retained = all.clone().map(|(it, id)| (it.into(), id)).collect();
            let expected: Vec<_> = all.clone().filter(|it| subject::matches(pattern, it.0)).collect();
            if TokenIndex::narrows(pattern) {
                let (mut index, mut candidates) = (TokenIndex::default(), Vec::new());
                all.for_each(|(subject, id)| index.insert(subject, id));
                index.candidates(pattern, |id| candidates.push(id));
                prop_assert!(expected.iter().all(|(_, id)| candidates.contains(id)));
            }
            let found = Walk::run(&retained, pattern, false).found;
            prop_assert_eq!(found, expected);
        }
    }
}
