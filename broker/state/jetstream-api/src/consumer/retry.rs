//! The settings that delay the redelivery after a plain NAK. See `docs/develop/retries.md`.

use primitives::duration;

use super::config::dead_letter::refusal;
use super::config::{AckPolicy, ConsumerConfig};
use crate::error::ApiError;
use crate::keys::{RETRY_MAX, RETRY_MIN};

/// The shortest delay that can be set: 1 ms.
pub const MIN_DELAY_NS: i64 = 1_000_000;
/// The longest delay that can be set: 365 days.
pub const MAX_DELAY_NS: i64 = 365 * 86_400 * 1_000_000_000;
/// Jitter moves a delay in either direction by up to the delay divided by this value.
const JITTER_DIVISOR: i64 = 4;

/// The bounds of the delay after a plain NAK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryDelays {
    min_ns: i64,
    max_ns: i64,
}

impl RetryDelays {
    /// The delay after a message's delivery with this count. `random` selects the jitter.
    pub fn delay_ns(&self, deliveries: u32, random: u64) -> i64 {
        let factor = 2_i64.saturating_pow(deliveries.saturating_sub(1));
        let nominal_ns = self.min_ns.saturating_mul(factor).min(self.max_ns);
        let jitter_ns = nominal_ns / JITTER_DIVISOR;
        let shortest_ns = (nominal_ns - jitter_ns).max(self.min_ns);
        let longest_ns = (nominal_ns + jitter_ns).min(self.max_ns);
        shortest_ns + (random % (longest_ns.abs_diff(shortest_ns) + 1)) as i64
    }
}

impl ConsumerConfig {
    /// `None` if a plain NAK redelivers at once. An older release may have stored invalid settings, which have no effect.
    pub fn retry_delays(&self) -> Option<RetryDelays> {
        self.parse_retry_delays().ok().flatten()
    }

    pub fn parse_retry_delays(&self) -> Result<Option<RetryDelays>, ApiError> {
        let problem = match (self.retry_bound(RETRY_MIN)?, self.retry_bound(RETRY_MAX)?) {
            (None, None) => return Ok(None),
            (Some(_), None) => format!("{RETRY_MIN} requires {RETRY_MAX}"),
            (None, Some(_)) => format!("{RETRY_MAX} requires {RETRY_MIN}"),
            (Some(min_ns), Some(max_ns)) if min_ns > max_ns => {
                format!("{RETRY_MIN} must not exceed {RETRY_MAX}")
            }
            _ if self.ack_policy != AckPolicy::Explicit => {
                format!("{RETRY_MIN} requires the ack policy explicit")
            }
            (Some(min_ns), Some(max_ns)) => return Ok(Some(RetryDelays { min_ns, max_ns })),
        };
        Err(refusal(format!("metadata {problem}")))
    }

    fn retry_bound(&self, key: &str) -> Result<Option<i64>, ApiError> {
        let Some(text) = self.metadata.get(key) else {
            return Ok(None);
        };
        match duration::parse(text.trim()) {
            Some(delay_ns @ MIN_DELAY_NS..=MAX_DELAY_NS) => Ok(Some(delay_ns)),
            _ => Err(refusal(format!(
                "metadata {key} must be a duration from 1ms to 8760h, such as 30s"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(min: Option<&str>, max: Option<&str>) -> ConsumerConfig {
        let settings = [(RETRY_MIN, min), (RETRY_MAX, max)].into_iter();
        let settings = settings.filter_map(|(key, text)| Some((key.to_owned(), text?.to_owned())));
        ConsumerConfig {
            ack_policy: AckPolicy::Explicit,
            metadata: settings.collect(),
            ..ConsumerConfig::default()
        }
    }

    #[test]
    fn invalid_settings_are_refused_and_have_no_effect() {
        let cumulative = ConsumerConfig {
            ack_policy: AckPolicy::All,
            ..consumer(Some("1s"), Some("1m"))
        };
        for (config, problem) in [
            (consumer(Some("1s"), None), "requires weir.dev/retry-max"),
            (consumer(None, Some("1s")), "requires weir.dev/retry-min"),
            (consumer(Some("2s"), Some("1s")), "must not exceed"),
            (consumer(Some("0"), Some("1s")), "must be a duration"),
            (consumer(Some("-1s"), Some("1s")), "must be a duration"),
            (consumer(Some("1s"), Some("1d")), "must be a duration"),
            (consumer(Some("1s"), Some("8761h")), "must be a duration"),
            (cumulative, "ack policy explicit"),
        ] {
            let error = config.parse_retry_delays().unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
            assert_eq!(config.retry_delays(), None);
        }
    }

    #[test]
    fn every_delay_is_within_the_bounds() {
        for (min, max) in [("1ms", "8760h"), ("1s", "1s"), ("8760h", "8760h")] {
            let delays = consumer(Some(min), Some(max)).retry_delays().unwrap();
            for deliveries in (0..100).chain([u32::MAX]) {
                for random in [0, 1, u64::MAX / 3, u64::MAX] {
                    let delay_ns = delays.delay_ns(deliveries, random);
                    assert!((delays.min_ns..=delays.max_ns).contains(&delay_ns));
                }
            }
        }
    }
}
