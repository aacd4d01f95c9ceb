//! An estimate of the memory that a configuration takes. A client can make a configuration as large as `max_payload`.

use serde::Serialize;

/// The estimated number of copies of each string: the replica, the leader state, their indexes and checkpoints all hold
/// some.
const COPIES: usize = 8;
/// The estimated memory of one list or map entry, or of one level of a subject index.
const ENTRY_BYTES: usize = 192;
/// The fixed estimate for each stream covers this many bytes of configuration. A smaller one is not refused for its size.
const ORDINARY_BYTES: u64 = 16 << 10;
/// A consumer with one filter that has delivered a message takes about 5.5 KiB on its leader.
const CONSUMER_BYTES_MIN: u64 = 6 << 10;

/// The memory beyond that of an ordinary configuration.
pub fn of(config: &impl Serialize) -> u64 {
    total(config).saturating_sub(ORDINARY_BYTES)
}

/// The memory of a consumer, besides its state.
pub fn of_consumer(config: &impl Serialize) -> u64 {
    total(config).max(CONSUMER_BYTES_MIN)
}

/// The estimate is based on the JSON, so that no field can be forgotten.
fn total(config: &impl Serialize) -> u64 {
    let json = crate::json::to_vec(config);
    let entries = json.iter().filter(|byte| matches!(byte, b'.' | b','));
    (json.len() * COPIES + entries.count() * ENTRY_BYTES) as u64
}
