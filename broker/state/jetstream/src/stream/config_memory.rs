//! An estimate of the memory that a configuration takes. A client can make a configuration as large as `max_payload`.

use crate::config::StreamConfig;
use crate::consumer::ConsumerConfig;

/// The estimated number of copies of each string: the replica, the leader state, their indexes and checkpoints all hold
/// some.
const COPIES: usize = 8;
/// The estimated memory of one list or map entry, or of one level of a subject index.
const ENTRY_BYTES: usize = 192;
/// What a mirror or source takes on a leader, besides its texts. Every replica is charged that, because it may lead.
const SOURCE_BYTES: u64 = 6 << 10;
/// The fixed estimate for each stream covers this much of its lists and texts.
const ORDINARY_STREAM_BYTES: u64 = 8 << 10;
/// A consumer below this size is not refused for it.
const ORDINARY_CONSUMER_BYTES: u64 = 16 << 10;
/// A consumer with one filter that has delivered a message takes about 5.5 KiB on its leader.
const CONSUMER_BYTES_MIN: u64 = 6 << 10;

/// The memory of a stream's configuration, beyond that of an ordinary one. It is cheap, because placement sums it.
pub fn of_stream(config: &StreamConfig) -> u64 {
    let origins = || config.mirror.iter().chain(&config.sources);
    let consumers = origins().flat_map(|it| &it.consumer);
    let placement = config.placement.iter();
    let texts = (config.all_subjects())
        .chain([&config.name, &config.description])
        .chain(origins().map(|it| &it.name))
        .chain(consumers.map(|it| &it.name))
        .chain(placement.flat_map(|it| it.tags.iter().chain([&it.cluster])))
        .chain(config.metadata.keys())
        .chain(config.metadata.values());
    of_lists(texts, origins().count())
}

/// The same for a stream of which only some texts and the number of its sources are known.
pub fn of_lists<'a>(texts: impl Iterator<Item = &'a String>, sources: usize) -> u64 {
    let given = texts.filter(|text| !text.is_empty());
    let bytes = given.map(|text| text.len() * COPIES + text.split('.').count() * ENTRY_BYTES);
    let total = bytes.sum::<usize>() as u64 + sources as u64 * SOURCE_BYTES;
    total.saturating_sub(ORDINARY_STREAM_BYTES)
}

/// The memory of a consumer, besides its state. It is based on the JSON, so that no field can be forgotten.
pub fn of_consumer(config: &ConsumerConfig) -> u64 {
    let json = crate::json::to_vec(config);
    let entries = json.iter().filter(|byte| matches!(byte, b'.' | b','));
    let total = json.len() * COPIES + entries.count() * ENTRY_BYTES;
    CONSUMER_BYTES_MIN.max(total as u64)
}

/// The part of that beyond an ordinary consumer.
pub fn of_large_consumer(config: &ConsumerConfig) -> u64 {
    of_consumer(config).saturating_sub(ORDINARY_CONSUMER_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_charged_and_an_ordinary_mirror_is_not() {
        let parsed = |text: &str| serde_json::from_str::<StreamConfig>(text).unwrap();
        let mirror = r#"{"name":"M","mirror":{"name":"ORDERS","filter_subject":"orders.eu.>"}}"#;
        assert_eq!(of_stream(&parsed(mirror)), 0);
        let sources = [r#"{"name":"A"}"#; 1000].join(",");
        let charged = of_stream(&parsed(&format!(r#"{{"sources":[{sources}]}}"#)));
        assert!(charged > 1000 * (5 << 10), "{charged}");
    }
}
