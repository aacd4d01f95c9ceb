//! The settings for per-key order, fairness and priorities, and how they divide subjects. See `docs/develop/ordering.md`.

mod parse;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use messages::Filters;
use subject::pattern::tokens;

use super::config::ConsumerConfig;

pub(super) use parse::KEYS;
pub use parse::LEVEL_TOO_LOW;

pub const BACKLOGS_LEVEL_TOO_LOW: &str = "a consumer with a large backlog of ordered keys requires feature level 5; upgrade all servers first";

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

/// Finds the messages of one lane in the subject index.
#[derive(Debug)]
pub struct LaneSearch {
    /// Filters that match all of the lane's messages; `None` if no subject can belong to the lane.
    pub filters: Option<Filters>,
    /// True if `filters` match only this lane's messages. If false, the caller must check the subject of each match.
    pub is_exact: bool,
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

    /// The search for a lane's messages among those of a consumer.
    pub fn search(&self, config: &ConsumerConfig, lane: &[u8]) -> LaneSearch {
        match self.split_class(lane) {
            (Some(class), tenant) => {
                let priority = self.priorities.get(usize::from(class));
                let mut search = self.search_within(config, tenant, priority);
                // The last class holds all remaining subjects, which no filter can express.
                search.is_exact &= priority.is_some();
                search
            }
            (None, lane) => self.search_within(config, lane, None),
        }
    }

    /// For a lane of the last class, returns an exact search for all of its tenant's messages, and one for the tenant's
    /// messages in each other class. The lane's count is the difference between them.
    pub fn complement(
        &self,
        config: &ConsumerConfig,
        lane: &[u8],
    ) -> Option<(LaneSearch, impl Iterator<Item = LaneSearch>)> {
        let (class, tenant) = self.split_class(lane);
        let all = self.search_within(config, tenant, None);
        let others = self.priorities.iter();
        let others = others.map(move |other| self.search_within(config, tenant, Some(other)));
        (all.is_exact && usize::from(class?) == self.priorities.len()).then_some((all, others))
    }

    fn split_class<'a>(&self, lane: &'a [u8]) -> (Option<u8>, &'a [u8]) {
        let has_class = self.order_by.is_none() && !self.priorities.is_empty();
        match lane.split_first() {
            Some((class, tenant)) if has_class => (Some(*class), tenant),
            _ => (None, lane),
        }
    }

    /// The search for a key or tenant, within the consumer's filters and those of a priority.
    fn search_within(
        &self,
        config: &ConsumerConfig,
        key: &[u8],
        priority: Option<&Priority>,
    ) -> LaneSearch {
        let (mut patterns, is_exact) = match &self.order_by {
            Some(OrderBy::Subject) => {
                let pattern = tokens(key).map(literal_or_any).collect::<Vec<_>>();
                (vec![pattern.join(&b'.')], subject::is_valid_publish(key))
            }
            Some(OrderBy::Tokens(indexes)) => token_patterns(indexes, key),
            None => token_patterns(self.fair_by.as_slice(), key),
        };
        if let Some(priority) = priority {
            patterns = intersect(&patterns, &[priority.filter.as_str()]);
        }
        let filters: Vec<&str> = config.filters().collect();
        if !filters.is_empty() {
            patterns = intersect(&patterns, &filters);
        }
        let patterns = (!patterns.is_empty()).then(|| patterns.into_iter().map(Bytes::from));
        LaneSearch {
            filters: patterns.map(Filters::new),
            is_exact,
        }
    }
}

/// Patterns for the subjects that have the tokens of `key` at these indexes, and whether they match no others.
fn token_patterns(indexes: &[usize], key: &[u8]) -> (Vec<Vec<u8>>, bool) {
    if key.is_empty() || indexes.is_empty() {
        return (vec![b">".to_vec()], indexes.is_empty());
    }
    let mut prefix: Vec<&[u8]> = Vec::new();
    for (&index, token) in indexes.iter().zip(tokens(key)) {
        prefix.resize(index, b"*");
        prefix.push(literal_or_any(token));
    }
    let prefix = prefix.join(&b'.');
    let longer = [&prefix[..], b".>"].concat();
    let is_exact = subject::is_valid_publish(key) && tokens(key).count() == indexes.len();
    (vec![prefix, longer], is_exact)
}

/// Replaces a token with `*` if a filter cannot match it literally. Stored subjects can contain such tokens.
fn literal_or_any(token: &[u8]) -> &[u8] {
    match subject::is_valid_publish(token) {
        true => token,
        false => b"*",
    }
}

fn intersect(patterns: &[Vec<u8>], filters: &[&str]) -> Vec<Vec<u8>> {
    let pairs = patterns
        .iter()
        .flat_map(|pattern| filters.iter().map(move |filter| (pattern, filter)));
    pairs
        .filter_map(|(pattern, filter)| subject::intersection(pattern, filter.as_bytes()))
        .collect()
}
