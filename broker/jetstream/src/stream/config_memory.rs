//! An estimate of the memory that a configuration takes. Its author chooses the size, up to `max_payload`.

use serde::Serialize;

/// The replica, its leader and their indexes each hold a copy of a text, and a checkpoint makes more.
const COPIES: usize = 8;
/// An entry of a list or map, or a level of a subject index.
const ENTRY_BYTES: usize = 192;
/// This much is part of the fixed estimate for each stream and consumer.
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
