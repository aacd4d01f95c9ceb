//! Routes the changes of a stream to the deliveries whose filters match them.
//!
//! Deliveries with equal filters share a topic, which counts each change once. Only the deliveries that are waiting for
//! a change are woken. The others catch up when they are next used, so an idle consumer costs nothing per message.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use messages::{Change, Filters};
use smart_default::SmartDefault;
use subject::FilterIndex;

use super::source::Gaps;
use crate::registry::Registry;

/// The most removals that a topic buffers for idle members. At this limit, all members must read them.
const REMOVALS_MAX: usize = 4096;

/// The additions and removals of messages that match a consumer's filters.
pub struct News<'a> {
    /// The number of messages that were stored, including those that were removed again.
    pub added: u64,
    pub removed: &'a [u64],
    /// The subjects of the removed messages. Empty unless the subscription requested them.
    pub removed_subjects: &'a [Bytes],
    /// A range that contains every sequence in `removed`.
    pub removed_within: RangeInclusive<u64>,
}

impl News<'_> {
    /// The removed messages with their subjects.
    pub(super) fn removals(&self) -> impl Iterator<Item = (u64, &[u8])> {
        debug_assert_eq!(self.removed.len(), self.removed_subjects.len());
        let subjects = self.removed_subjects.iter().map(|subject| &subject[..]);
        self.removed.iter().copied().zip(subjects)
    }
}

#[derive(Default)]
pub struct Feed {
    /// The topics, keyed by their filters and by whether they keep the subjects of removed messages.
    topics: Registry<(Vec<Bytes>, bool), Topic>,
    by_filter: FilterIndex,
    /// Changes recorded so far.
    changes: u64,
}

#[derive(SmartDefault)]
struct Topic {
    members: BTreeSet<u32>,
    /// Members to wake for new messages.
    receiving: BTreeSet<u32>,
    /// Members to wake for removals.
    unfinished: BTreeSet<u32>,
    /// Matching messages stored so far.
    added: u64,
    /// The buffered removals. `trimmed` counts the earlier ones that were dropped, and `bounds` holds the lowest and
    /// the highest buffered sequence.
    removed: Vec<u64>,
    removed_subjects: Vec<Bytes>,
    trimmed: usize,
    #[default(NO_BOUNDS)]
    bounds: (u64, u64),
    #[default(Gaps::UNKNOWN)]
    gaps: Gaps,
    /// The numbers of the last addition and the last removal that were counted. They prevent double counting when
    /// several of the topic's filters match one change.
    last_addition: u64,
    last_removal: u64,
}

const NO_BOUNDS: (u64, u64) = (u64::MAX, 0);

/// One delivery's read position in its topic.
pub struct Subscription {
    topic: u32,
    member: u32,
    added: u64,
    removed: usize,
    is_receiving: bool,
    has_unfinished: bool,
}

/// The wake-ups that the recorded changes require.
#[derive(Default)]
pub struct Wakeups {
    /// Members that may have something to send.
    pub run: Vec<u32>,
    /// Members that must call [`Feed::read`] before [`Feed::trim`] is called.
    pub read: Vec<u32>,
    full_topics: Vec<u32>,
}

impl Feed {
    /// Subscribes a delivery to the changes that match `filters`. `last_seq` is the stream's last sequence, and all
    /// changes up to it must have been recorded.
    pub fn subscribe(
        &mut self,
        member: u32,
        filters: &Filters,
        wants_subjects: bool,
        last_seq: u64,
    ) -> Subscription {
        let key = (filters.patterns().to_vec(), wants_subjects);
        let id = self.topics.id(&key).unwrap_or_else(|| {
            let mut topic = Topic::default();
            topic.gaps.after = last_seq;
            let id = self.topics.insert(key, topic);
            filters
                .each()
                .for_each(|filter| self.by_filter.insert(filter, id));
            id
        });
        let topic = self.topic_mut(id);
        topic.members.insert(member);
        Subscription {
            topic: id,
            member,
            added: topic.added,
            removed: topic.trimmed + topic.removed.len(),
            is_receiving: false,
            has_unfinished: false,
        }
    }

    pub fn unsubscribe(&mut self, mut subscription: Subscription, filters: &Filters) {
        self.set_interest(&mut subscription, false, false);
        let members = &mut self.topic_mut(subscription.topic).members;
        members.remove(&subscription.member);
        if members.is_empty() {
            self.topics.remove(subscription.topic);
            filters
                .each()
                .for_each(|filter| self.by_filter.remove(filter, subscription.topic));
        }
    }

    /// Sets the changes for which a member is woken.
    pub fn set_interest(
        &mut self,
        subscription: &mut Subscription,
        is_receiving: bool,
        has_unfinished: bool,
    ) {
        let (topic, member) = (self.topic_mut(subscription.topic), subscription.member);
        let set = |members: &mut BTreeSet<u32>, is_member| match is_member {
            true => members.insert(member),
            false => members.remove(&member),
        };
        if std::mem::replace(&mut subscription.is_receiving, is_receiving) != is_receiving {
            set(&mut topic.receiving, is_receiving);
        }
        if std::mem::replace(&mut subscription.has_unfinished, has_unfinished) != has_unfinished {
            set(&mut topic.unfinished, has_unfinished);
        }
    }

    pub fn record<'a>(&mut self, changes: impl Iterator<Item = Change<'a>>) -> Wakeups {
        let (mut wakeups, mut shrunk, before) = (Wakeups::default(), Vec::new(), self.changes);
        for change in changes {
            self.changes += 1;
            let (first, last) = (change.first_seq, change.first_seq + change.count - 1);
            for &id in self.by_filter.matching(change.subject).flatten() {
                let Some((&(_, keeps_subjects), topic)) = self.topics.get_mut(id) else {
                    continue;
                };
                let counted = if change.is_removal {
                    &mut topic.last_removal
                } else {
                    &mut topic.last_addition
                };
                let previous = std::mem::replace(counted, self.changes);
                if previous == self.changes {
                    continue;
                }
                if change.is_removal {
                    shrunk.extend((previous <= before).then_some(id));
                    topic.removed.extend(first..=last);
                    if keeps_subjects {
                        let subject = Bytes::copy_from_slice(change.subject);
                        topic.removed_subjects.resize(topic.removed.len(), subject);
                    }
                    topic.bounds = (topic.bounds.0.min(first), topic.bounds.1.max(last));
                    continue;
                }
                if previous <= before {
                    wakeups.run.extend(&topic.receiving);
                    topic.gaps.between = (topic.gaps.after, first);
                }
                topic.added += change.count;
                topic.gaps.after = last;
            }
        }
        for id in shrunk {
            let topic = self.topic_mut(id);
            let is_full = topic.removed.len() >= topic.members.len().min(REMOVALS_MAX);
            wakeups.read.extend(if is_full {
                &topic.members
            } else {
                &topic.unfinished
            });
            wakeups.full_topics.extend(is_full.then_some(id));
        }
        wakeups
    }

    /// Drops the removals that all members have now read.
    pub fn trim(&mut self, wakeups: Wakeups) {
        for id in wakeups.full_topics {
            let topic = self.topic_mut(id);
            topic.trimmed += std::mem::take(&mut topic.removed).len();
            topic.removed_subjects = Vec::new();
            topic.bounds = NO_BOUNDS;
        }
    }

    /// The changes that a member has not read yet, if any, and the ranges that it need not search.
    pub fn read(&mut self, subscription: &mut Subscription) -> (Option<News<'_>>, Gaps) {
        let topic = self.topic_mut(subscription.topic);
        let added = topic.added - std::mem::replace(&mut subscription.added, topic.added);
        let unread = subscription.removed - topic.trimmed;
        let removed = &topic.removed[unread..];
        subscription.removed += removed.len();
        let news = News {
            added,
            removed,
            removed_subjects: topic.removed_subjects.get(unread..).unwrap_or_default(),
            removed_within: topic.bounds.0..=topic.bounds.1,
        };
        (
            (added > 0 || !removed.is_empty()).then_some(news),
            topic.gaps,
        )
    }

    /// Discards a member's unread changes and its topic's known gaps. Call it after stream changes that were not
    /// recorded.
    pub fn skip(&mut self, subscription: &mut Subscription, last_seq: u64) {
        self.read(subscription);
        self.topic_mut(subscription.topic).gaps = Gaps {
            after: last_seq,
            ..Gaps::UNKNOWN
        };
    }

    fn topic_mut(&mut self, id: u32) -> &mut Topic {
        self.topics
            .get_mut(id)
            .expect("a topic outlives its subscriptions")
            .1
    }
}
