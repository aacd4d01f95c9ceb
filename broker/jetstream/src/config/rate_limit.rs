//! A stream's limit on publishes, which its metadata holds.

use crate::StreamConfig;

pub const MESSAGES_KEY: &str = "weir.dev/max-messages-per-second";
pub const BYTES_KEY: &str = "weir.dev/max-bytes-per-second";

impl StreamConfig {
    /// The value of one of these keys; 0 if there is no limit, and `None` if it is no number.
    pub fn rate_limit(&self, key: &str) -> Option<u64> {
        self.metadata
            .get(key)
            .map_or(Some(0), |rate| rate.parse().ok())
    }
}
