//! Tells a deliberate denial from a withdrawn permission. A subscription is not owed what its device was already denied when
//! it subscribed, so those messages are dropped instead of withheld.

use super::Store;
use super::loaded::{ENCODED_ITEM_BYTES, Loaded};
use super::record::{Key, NO_KEY, Session, group_key};
use crate::session::{Exclusion, Filter};

/// The subscriptions of one session that may have exclusions. What is denied of further ones is withheld.
const MAX_FILTERS: usize = 1024;

pub(super) fn exclusion_bytes(filter: &Filter, exclusions: &[Exclusion]) -> usize {
    ENCODED_ITEM_BYTES + filter.size() + exclusions.iter().map(Exclusion::size).sum::<usize>()
}

impl Session {
    /// Whether any subscription excludes this subject.
    pub(super) fn has_exclusion(&self, subject: &[u8]) -> bool {
        let mut all = self.exclusions.iter();
        all.any(|(filter, it)| filter.matches(subject) && it.iter().any(|it| it.covers(subject)))
    }

    /// Whether every subscription excludes this subject that could have brought it from this group, or from none.
    pub(super) fn excludes(&self, subject: &[u8], group: Key) -> bool {
        let is_source = |filter: &&Filter| match filter.share.is_empty() {
            true => group == NO_KEY,
            false => group == group_key(filter),
        };
        let is_excluded = |filter: &Filter| {
            let mut exclusions = self.exclusions.get(filter).into_iter().flatten();
            exclusions.any(|it| it.covers(subject))
        };
        let matching = self.subscriptions.keys().filter(|it| it.matches(subject));
        let mut sources = matching.filter(is_source).peekable();
        self.has_exclusion(subject) && sources.peek().is_some() && sources.all(is_excluded)
    }
}

impl Loaded {
    /// The device has received a message on this subject, so a later denial of it is a withdrawal.
    pub fn lift_exclusions(&mut self, subject: &[u8]) {
        self.session.exclusions.retain(|filter, exclusions| {
            exclusions.retain(|it| !(filter.matches(subject) && it.covers(subject)));
            !exclusions.is_empty()
        });
        self.count_text();
    }
}

impl Store {
    pub(super) fn exclude(&mut self, key: Key, filter: Filter, mut exclusions: Vec<Exclusion>) {
        let max_bytes = self.max_record_bytes();
        let Some(loaded) = self.sessions.get_mut(&key) else {
            return;
        };
        let known = loaded.session.exclusions.get(&filter);
        exclusions.retain(|it| known.is_none_or(|known| !known.contains(it)));
        let bytes = exclusion_bytes(&filter, &exclusions);
        if exclusions.is_empty()
            || !loaded.session.subscriptions.contains_key(&filter)
            || loaded.session.exclusions.len() >= MAX_FILTERS
            || loaded.record_bytes() + bytes > max_bytes
        {
            return;
        }
        let known = loaded.session.exclusions.entry(filter).or_default();
        known.extend(exclusions);
        loaded.count_text();
        self.changes.save(loaded);
        self.changes.bytes += bytes;
    }
}
