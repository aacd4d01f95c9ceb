//! An estimate of the memory that a configuration takes. A client can make a configuration as large as `max_payload`.

use serde::Serialize;

/// The estimated number of copies of each string: the replica, the leader state, their indexes and checkpoints all hold
/// some.
const COPIES: usize = 8;
/// The estimated memory of one list or map entry, or of one level of a subject index.
const ENTRY_BYTES: usize = 192;
/// The fixed estimate for each stream and consumer already covers this many bytes of configuration.
const ORDINARY_BYTES: usize = 16 * 1024;

/// The estimate is based on the JSON, so that no field can be forgotten.
pub fn of(config: &impl Serialize) -> u64 {
    let json = crate::json::to_vec(config);
    let entries = json
        .iter()
        .filter(|byte| matches!(byte, b'.' | b','))
        .count();
    (json.len() * COPIES + entries * ENTRY_BYTES).saturating_sub(ORDINARY_BYTES) as u64
}
