//! Retained messages by the tokens of their subjects, for filters whose `*` has many tokens in its place.

use std::collections::BTreeSet;

use ahash::RandomState;

use super::state::MessageId;

/// Later tokens are not indexed.
const POSITIONS: usize = 16;
/// The memory that is counted for one entry.
const ENTRY_BYTES: usize = 32;

/// Each message under the keys of its subject.
#[derive(Default)]
pub(super) struct TokenIndex(BTreeSet<(u64, MessageId)>);

/// The hashes of each literal token and of the end, with their positions. A subject has all keys of a filter that
/// matches it.
fn keys(text: &[u8], is_filter: bool) -> impl Iterator<Item = u64> {
    let hasher = RandomState::with_seeds(1, 2, 3, 4);
    let tokens = subject::tokens(text).map(Some).chain([None]);
    tokens
        .take(POSITIONS)
        .take_while(move |token| !(is_filter && matches!(token, Some(b">"))))
        .enumerate()
        .filter(|(_, token)| !matches!(token, Some(b"*")))
        .map(move |key| hasher.hash_one(key))
}

impl TokenIndex {
    pub fn bytes_for(subject: &[u8]) -> usize {
        ENTRY_BYTES * (subject::tokens(subject).count() + 1).min(POSITIONS)
    }

    pub fn narrows(filter: &[u8]) -> bool {
        keys(filter, true).next().is_some()
    }

    pub fn insert(&mut self, subject: &[u8], id: MessageId) {
        self.0.extend(keys(subject, false).map(|key| (key, id)));
    }

    pub fn remove(&mut self, subject: &[u8], id: MessageId) {
        for key in keys(subject, false) {
            self.0.remove(&(key, id));
        }
    }

    /// Visits the messages that have all keys of a filter that the index [narrows](Self::narrows). Returns the number of
    /// steps, which is proportional to the messages of the rarest key.
    pub fn candidates(&self, filter: &[u8], mut visit: impl FnMut(MessageId)) -> usize {
        let keys: Vec<u64> = keys(filter, true).collect();
        let (mut candidate, mut agreeing, mut steps) = (0, 0, 0);
        for &key in keys.iter().cycle() {
            steps += 1;
            let Some(&(_, id)) = self
                .0
                .range((key, candidate)..=(key, MessageId::MAX))
                .next()
            else {
                break;
            };
            agreeing = if id == candidate { agreeing + 1 } else { 1 };
            candidate = id;
            if agreeing == keys.len() {
                visit(id);
                (candidate, agreeing) = (id + 1, 0);
            }
        }
        steps
    }
}
