//! The delays of a consumer's retries, and the metadata from which brokers read them.

use jetstream_api::keys::{RETRY_MAX, RETRY_MIN};
use primitives::duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::Duration;

/// How long a message waits after a NAK that names no delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Retry {
    /// The delay after the first delivery, at least `1ms`. It doubles with each further delivery.
    pub min: Duration,
    /// The longest delay, from `min` to `365d`.
    pub max: Duration,
}

impl Retry {
    /// The settings as Go durations, which have no unit for days.
    pub fn to_metadata(&self) -> Map<String, Value> {
        let entry = |(key, delay): (&str, Duration)| {
            let delay_ns = i64::try_from(delay.as_nanos()).unwrap_or(i64::MAX);
            (key.to_owned(), Value::from(duration::go_text(delay_ns)))
        };
        Map::from_iter([(RETRY_MIN, self.min), (RETRY_MAX, self.max)].map(entry))
    }

    /// `None` unless a consumer's metadata has both settings, as durations.
    pub fn from_metadata(metadata: &Value) -> Option<Retry> {
        let delay = |key: &str| {
            let delay_ns = duration::parse(metadata[key].as_str()?.trim())?;
            u64::try_from(delay_ns).ok().map(Duration::from_nanos)
        };
        Some(Retry {
            min: delay(RETRY_MIN)?,
            max: delay(RETRY_MAX)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn days_become_hours_and_are_read_back() {
        let retry: Retry = serde_json::from_value(json!({"min": "1.5s", "max": "2d"})).unwrap();
        let metadata = Value::from(retry.to_metadata());
        assert_eq!(metadata, json!({RETRY_MIN: "1.5s", RETRY_MAX: "48h0m0s"}));
        assert_eq!(Retry::from_metadata(&metadata), Some(retry));
        assert_eq!(Retry::from_metadata(&json!({RETRY_MIN: "1s"})), None);
    }
}
