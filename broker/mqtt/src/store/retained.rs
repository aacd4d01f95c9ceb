//! The last retained message of each subject.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::publish::Recipient;
use super::state::{Change, MessageId, SessionKey};
use super::{ENTRY_BYTES, Store};
use crate::binary::unpack;
use crate::session::{Filter, SubscriptionOptions};

type Retained = BTreeMap<Box<[u8]>, MessageId>;

pub(super) fn retained_bytes(subject: &[u8]) -> usize {
    ENTRY_BYTES + subject.len()
}

impl Store {
    /// Whether a message for this subject may be retained.
    pub(super) fn may_retain(&self, subject: &[u8]) -> bool {
        self.state.retained.len() < self.limits.max_retained_messages
            || self.state.retained.contains_key(subject)
    }

    pub(super) fn set_retained(&mut self, subject: &[u8], message: Option<MessageId>) {
        let old = match message {
            Some(id) => self.state.retained.insert(subject.into(), id),
            None => self.state.retained.remove(subject),
        };
        if old.or(message).is_some() {
            self.record.put(&Change::Retained(subject.into(), message));
        }
        if let Some(id) = message {
            self.charge(retained_bytes(subject));
            self.reference(id);
            self.retained_deadlines.extend(self.deadline_of(id));
        }
        if let Some(id) = old {
            self.refund(retained_bytes(subject));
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

    pub(super) fn send_retained(
        &mut self,
        key: SessionKey,
        filter: &Filter,
        options: SubscriptionOptions,
    ) {
        let mut found = Vec::new();
        for pattern in filter.subjects() {
            let tokens: Vec<&[u8]> = subject::tokens(pattern).collect();
            self.search_steps += search(
                &self.state.retained,
                Vec::new(),
                &tokens,
                &mut |subject, id| {
                    found.extend((!filter.hides(subject)).then_some(id));
                },
            );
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

/// Visits the subjects that are `prefix` followed by a match of `tokens`. A `*` costs one step for each distinct token in its
/// place, not for each subject below. Returns the number of steps.
fn search(
    retained: &Retained,
    mut prefix: Vec<u8>,
    mut tokens: &[&[u8]],
    visit: &mut impl FnMut(&[u8], MessageId),
) -> usize {
    while let Some((&token, rest)) = tokens.split_first()
        && token != b"*"
        && token != b">"
    {
        prefix.extend_from_slice(token);
        if rest.is_empty() {
            (retained.get(&*prefix).into_iter()).for_each(|id| visit(&prefix, *id));
            return 1;
        }
        prefix.push(b'.');
        tokens = rest;
    }
    let Some((&wildcard, rest)) = tokens.split_first() else {
        return 0;
    };
    let mut steps = 0;
    let mut from = Included(prefix.clone());
    loop {
        steps += 1;
        let range = (from.as_ref().map(Vec::as_slice), Unbounded);
        let next = retained.range::<[u8], _>(range).next();
        let Some((subject, id)) = next.filter(|(it, _)| it.starts_with(&prefix)) else {
            return steps;
        };
        match memchr::memchr(b'.', &subject[prefix.len()..]) {
            Some(length) if wildcard == b"*" => {
                let mut below = subject[..=prefix.len() + length].to_vec();
                steps += search(retained, below.clone(), rest, visit);
                below[prefix.len() + length] = b'.' + 1;
                from = Included(below);
            }
            _ => {
                if rest.is_empty() {
                    visit(subject, *id);
                }
                from = Excluded(subject.to_vec());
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
            let retained = subjects.iter().map(|it| (it.as_bytes().into(), 1)).collect();
            let tokens: Vec<&[u8]> = subject::tokens(pattern.as_bytes()).collect();
            let mut found = Vec::new();
            search(&retained, Vec::new(), &tokens, &mut |it, _| found.push(it.to_vec()));
            let expected = subjects.iter().map(|it| it.as_bytes().to_vec());
            let expected: Vec<_> = expected.filter(|it| subject::matches(pattern.as_bytes(), it)).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
