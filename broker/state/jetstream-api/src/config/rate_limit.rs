//! A stream's publish rate limits, which are set in its metadata.

use super::StreamConfig;
pub use crate::keys::{BYTE_RATE as BYTES_KEY, MESSAGE_RATE as MESSAGES_KEY};

impl StreamConfig {
    /// The limit under the metadata key `key`: 0 if there is no limit, and `None` if the value is not a number.
    pub fn rate_limit(&self, key: &str) -> Option<u64> {
        self.metadata
            .get(key)
            .map_or(Some(0), |rate| rate.parse().ok())
    }
}
