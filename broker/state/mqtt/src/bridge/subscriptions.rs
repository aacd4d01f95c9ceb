//! Keeps a bridge's subscriptions in its source equal to the receiving store's interest.

use std::collections::{BTreeMap, BTreeSet};

use wire::mqtt::RETAINED;

use crate::session::Filter;

/// How long a subscription outlives its interest, and how long a bridge must be idle to count as drained.
const LINGER_MS: u64 = 10_000;
/// Pause before refused subscriptions are requested again.
const RESUBSCRIBE_MS: u64 = 1000;

pub(super) fn unshared(subject: &[u8]) -> Filter {
    Filter {
        subject: subject.into(),
        share: Box::default(),
    }
}

/// The filter for the changes of retained messages, which every bridge subscribes to.
pub(super) fn retained_changes() -> Filter {
    unshared(format!("{RETAINED}>").as_bytes())
}

#[derive(Default)]
pub(super) struct Subscriptions {
    /// Those that the source has or was sent, each with the time since which the store has no interest in it.
    held: BTreeMap<Filter, Option<u64>>,
    refused: BTreeSet<Filter>,
    resubscribe_ms: u64,
}

impl Subscriptions {
    /// Returns whether the filter is new.
    pub fn add(&mut self, filter: &Filter) -> bool {
        self.held.insert(filter.clone(), None).is_none()
    }

    pub fn note_outcome(&mut self, filter: Filter, is_granted: bool) {
        if is_granted {
            self.refused.remove(&filter);
        } else if self.held.contains_key(&filter) {
            self.refused.insert(filter);
        }
    }

    /// Whether the source has refused a subscription that would match.
    pub fn lacks(&self, subject: &[u8]) -> bool {
        self.refused.iter().any(|it| it.matches(subject))
    }

    /// The refused subscriptions, if it is time to request them again.
    pub fn take_retries(&mut self, now_ms: u64) -> Vec<Filter> {
        if now_ms < self.resubscribe_ms {
            return Vec::new();
        }
        self.resubscribe_ms = now_ms + RESUBSCRIBE_MS;
        self.refused.iter().cloned().collect()
    }

    /// Removes the subscriptions that can end. Unsubscribing discards a filter's backlog, and the store may only have replaced
    /// the filter by a wider or narrower one. So one that overlaps the interest stays until the bridge is drained.
    pub fn take_obsolete(
        &mut self,
        interest: &BTreeSet<Filter>,
        busy_ms: u64,
        now_ms: u64,
    ) -> Vec<Filter> {
        let retained = retained_changes();
        let is_drained = now_ms >= busy_ms + LINGER_MS && self.refused.is_empty();
        let obsolete = self.held.extract_if(.., |filter, since_ms| {
            if *filter == retained || interest.contains(filter) {
                *since_ms = None;
                return false;
            }
            now_ms >= *since_ms.get_or_insert(now_ms) + LINGER_MS
                && (is_drained || !interest.iter().any(|it| overlap(it, filter)))
        });
        let obsolete: Vec<Filter> = obsolete.map(|(filter, _)| filter).collect();
        self.refused.retain(|it| self.held.contains_key(it));
        obsolete
    }
}

fn overlap(one: &Filter, other: &Filter) -> bool {
    one.subjects()
        .any(|left| other.subjects().any(|right| subject::overlaps(left, right)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_filter_stays_until_its_backlog_has_crossed() {
        let replaced = unshared(b"a.1");
        let unused = unshared(b"b.1");
        let interest = BTreeSet::from([unshared(b"a.*")]);
        let mut subscriptions = Subscriptions::default();
        for filter in [&replaced, &unused, &unshared(b"a.*"), &retained_changes()] {
            assert!(subscriptions.add(filter));
        }
        let mut obsolete =
            |busy_ms, now_ms| subscriptions.take_obsolete(&interest, busy_ms, now_ms);
        assert!(obsolete(0, 0).is_empty());
        assert_eq!(obsolete(LINGER_MS, LINGER_MS), [unused]);
        assert_eq!(obsolete(LINGER_MS, 2 * LINGER_MS), [replaced]);
        assert!(obsolete(0, 9 * LINGER_MS).is_empty());
    }
}
