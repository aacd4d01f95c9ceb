//! Finds the messages of a lane, as a consumer's scheduling settings define it.

use bytes::Bytes;
pub use jetstream_api::consumer::scheduling::*;
use messages::Filters;
use subject::pattern::tokens;

use super::config::ConsumerConfig;

/// Finds the messages of one lane in the subject index.
#[derive(Debug)]
pub struct LaneSearch {
    /// Filters that match all of the lane's messages; `None` if no subject can belong to the lane.
    pub filters: Option<Filters>,
    /// True if `filters` match only this lane's messages. If false, the caller must check the subject of each match.
    pub is_exact: bool,
}

/// The search for a lane's messages among those of a consumer.
pub fn search(scheduling: &Scheduling, config: &ConsumerConfig, lane: &[u8]) -> LaneSearch {
    match split_class(scheduling, lane) {
        (Some(class), tenant) => {
            let priority = scheduling.priorities.get(usize::from(class));
            let mut search = search_within(scheduling, config, tenant, priority);
            // The last class holds all remaining subjects, which no filter can express.
            search.is_exact &= priority.is_some();
            search
        }
        (None, lane) => search_within(scheduling, config, lane, None),
    }
}

/// For a lane of the last class, returns an exact search for all of its tenant's messages, and one for the tenant's
/// messages in each other class. The lane's count is the difference between them.
pub fn complement(
    scheduling: &Scheduling,
    config: &ConsumerConfig,
    lane: &[u8],
) -> Option<(LaneSearch, impl Iterator<Item = LaneSearch>)> {
    let (class, tenant) = split_class(scheduling, lane);
    let all = search_within(scheduling, config, tenant, None);
    let others = scheduling.priorities.iter();
    let others = others.map(move |other| search_within(scheduling, config, tenant, Some(other)));
    (all.is_exact && usize::from(class?) == scheduling.priorities.len()).then_some((all, others))
}

fn split_class<'a>(scheduling: &Scheduling, lane: &'a [u8]) -> (Option<u8>, &'a [u8]) {
    let has_class = scheduling.order_by.is_none() && !scheduling.priorities.is_empty();
    match lane.split_first() {
        Some((class, tenant)) if has_class => (Some(*class), tenant),
        _ => (None, lane),
    }
}

/// The search for a key or tenant, within the consumer's filters and those of a priority.
fn search_within(
    scheduling: &Scheduling,
    config: &ConsumerConfig,
    key: &[u8],
    priority: Option<&Priority>,
) -> LaneSearch {
    let (mut patterns, is_exact) = match &scheduling.order_by {
        Some(OrderBy::Subject) => {
            let pattern = tokens(key).map(literal_or_any).collect::<Vec<_>>();
            (vec![pattern.join(&b'.')], subject::is_valid_publish(key))
        }
        Some(OrderBy::Tokens(indexes)) => token_patterns(indexes, key),
        None => token_patterns(scheduling.fair_by.as_slice(), key),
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
