//! The settings for per-key order, fairness and priorities, and how they divide subjects. See `docs/develop/ordering.md`.

mod parse;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use subject::pattern::tokens;

/// How a consumer chooses its next message, if not in stream order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scheduling {
    pub order_by: Option<OrderBy>,
    /// A message that reaches `max_deliver` blocks its key.
    pub blocks: bool,
    /// The index of the token that names the tenant, from 0.
    pub fair_by: Option<usize>,
    pub max_in_flight_per_tenant: Option<u64>,
    /// The priority classes. Subjects that match none of them form an additional, last class.
    pub priorities: Vec<Priority>,
    pub is_strict: bool,
    /// How many messages may wait for a retry without a `max_ack_pending` slot. Further messages keep their slots. If
    /// unset, every such message frees its slot.
    pub max_delayed: Option<u64>,
}

/// The part of a subject that is a message's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OrderBy {
    Subject,
    /// Token indexes from 0, ascending.
    Tokens(Vec<usize>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Priority {
    pub filter: String,
    pub weight: u32,
}

impl Scheduling {
    /// The key of the lane that a subject belongs to. Within a lane, first deliveries are in stream order.
    ///
    /// With `order_by`, the lane key is the ordering key. Otherwise it is the tenant, prefixed with one byte for the
    /// priority class if there are classes.
    pub fn lane_of<'a>(&self, subject: &'a [u8]) -> Cow<'a, [u8]> {
        match &self.order_by {
            Some(OrderBy::Subject) => subject.into(),
            Some(OrderBy::Tokens(indexes)) => match indexes[..] {
                [index] => tokens(subject).nth(index).unwrap_or_default().into(),
                _ => {
                    let all = tokens(subject).enumerate();
                    let chosen = all.filter(|(index, _)| indexes.contains(index));
                    let chosen: Vec<&[u8]> = chosen.map(|(_, token)| token).collect();
                    chosen.join(&b'.').into()
                }
            },
            None => self.group_of(subject),
        }
    }

    /// The key of a subject's tenant and priority class.
    pub fn group_of<'a>(&self, subject: &'a [u8]) -> Cow<'a, [u8]> {
        match self.priorities.is_empty() {
            true => self.tenant_of(subject).into(),
            false => [&[self.class_of(subject)][..], self.tenant_of(subject)]
                .concat()
                .into(),
        }
    }

    /// Whether the messages of one key can differ in their tenant or priority class.
    pub fn has_keys_across_groups(&self) -> bool {
        let Some(OrderBy::Tokens(indexes)) = &self.order_by else {
            return false;
        };
        !self.priorities.is_empty() || self.fair_by.is_some_and(|index| !indexes.contains(&index))
    }

    /// The tenant that a subject belongs to. Empty without `fair_by`, or if the subject lacks that token.
    pub fn tenant_of<'a>(&self, subject: &'a [u8]) -> &'a [u8] {
        let token = self.fair_by.and_then(|index| tokens(subject).nth(index));
        token.unwrap_or_default()
    }

    /// The index of the priority class that matches the subject. If none matches, the index of the additional, last
    /// class.
    pub fn class_of(&self, subject: &[u8]) -> u8 {
        let matches = |priority: &Priority| subject::matches(priority.filter.as_bytes(), subject);
        let class = self.priorities.iter().position(matches);
        class.unwrap_or(self.priorities.len()) as u8
    }

    /// Whether a later message can take precedence, so that the scheduler must scan to the end of the stream before
    /// choosing.
    pub fn looks_ahead(&self) -> bool {
        self.fair_by.is_some() || !self.priorities.is_empty()
    }
}

pub fn intersect(patterns: &[Vec<u8>], filters: &[&str]) -> Vec<Vec<u8>> {
    let pairs = patterns
        .iter()
        .flat_map(|pattern| filters.iter().map(move |filter| (pattern, filter)));
    pairs
        .filter_map(|(pattern, filter)| subject::intersection(pattern, filter.as_bytes()))
        .collect()
}
