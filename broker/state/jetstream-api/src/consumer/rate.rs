//! The settings that limit how often a consumer delivers. See `docs/develop/ordering.md`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::config::ConsumerConfig;
use super::config::dead_letter::refusal;
use crate::error::ApiError;
use crate::keys::{BURST, FAIR_BY, RATE, TENANT_BURST, TENANT_RATE};

/// Largest count and burst.
const MAX_COUNT: u64 = 1_000_000;
/// Longest period, in its unit.
const MAX_PERIOD: u64 = 9999;
/// Timers fire late, which would lower a high rate. A bucket may therefore catch up on this much delay: 2 ms.
const LATENESS_NS: i64 = 2_000_000;
/// The units with their lengths in nanoseconds, the longest first.
const UNITS: [(&str, i64); 4] = [
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
];

/// A sustained rate of `count` deliveries in a period. After a pause, `burst` messages may be sent at once, so one
/// period can hold the count plus the burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    pub count: u64,
    pub period_ns: i64,
    pub burst: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryRates {
    pub total: Option<Rate>,
    pub per_tenant: Option<Rate>,
}

impl Rate {
    fn lateness_ns(&self) -> i64 {
        LATENESS_NS.min(self.period_ns / 100)
    }

    /// The time to refill one token. The period is extended by the tolerated lateness, so that catching up never
    /// exceeds `count` deliveries in a period.
    pub fn interval_ns(&self) -> i64 {
        let period_ns = (self.period_ns + self.lateness_ns()).unsigned_abs();
        period_ns.div_ceil(self.count) as i64
    }

    /// The time in which an empty bucket fills.
    pub fn fill_ns(&self) -> i64 {
        let tokens_ns = self.interval_ns().saturating_mul(self.burst as i64);
        tokens_ns.saturating_add(self.lateness_ns())
    }
}

/// Formats the rate as in the metadata, such as `100/1m`. The burst is omitted.
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fitting = UNITS.into_iter().find(|(_, ns)| self.period_ns % ns == 0);
        let (unit, unit_ns) = fitting.unwrap_or(("ns", 1));
        write!(f, "{}/{}{unit}", self.count, self.period_ns / unit_ns)
    }
}

impl ConsumerConfig {
    /// `None` without a limit. An older release may have stored invalid settings, which have no effect.
    pub fn delivery_rates(&self) -> Option<DeliveryRates> {
        let rates = self.parse_delivery_rates().ok();
        rates.filter(|rates| *rates != DeliveryRates::default())
    }

    pub fn parse_delivery_rates(&self) -> Result<DeliveryRates, ApiError> {
        let rates = DeliveryRates {
            total: self.rate(RATE, BURST)?,
            per_tenant: self.rate(TENANT_RATE, TENANT_BURST)?,
        };
        if rates.per_tenant.is_some() && self.scheduling().is_none_or(|it| it.fair_by.is_none()) {
            return Err(refusal(format!(
                "metadata {TENANT_RATE} requires {FAIR_BY}"
            )));
        }
        Ok(rates)
    }

    fn rate(&self, key: &str, burst_key: &str) -> Result<Option<Rate>, ApiError> {
        let burst = self.metadata.get(burst_key);
        let Some(text) = self.metadata.get(key) else {
            return match burst {
                Some(_) => Err(refusal(format!("metadata {burst_key} requires {key}"))),
                None => Ok(None),
            };
        };
        let Some((count, period_ns)) = count_and_period(text.trim()) else {
            return Err(refusal(format!(
                "metadata {key} must be COUNT/PERIOD, such as 100/1m, with a count from 1 to {MAX_COUNT} and a period of 1 to {MAX_PERIOD} ms, s, m or h"
            )));
        };
        let Some(burst) = burst.map_or(Some(1), |text| number(text.trim(), MAX_COUNT)) else {
            return Err(refusal(format!(
                "metadata {burst_key} must be a number from 1 to {MAX_COUNT}"
            )));
        };
        Ok(Some(Rate {
            count,
            period_ns,
            burst,
        }))
    }
}

fn count_and_period(text: &str) -> Option<(u64, i64)> {
    let (count, period) = text.split_once('/')?;
    let (length, unit) = period.split_at(period.find(|c: char| !c.is_ascii_digit())?);
    let (_, unit_ns) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
    let length = match length {
        "" => 1,
        length => number(length, MAX_PERIOD)?,
    };
    Some((number(count, MAX_COUNT)?, length as i64 * unit_ns))
}

fn number(text: &str, max: u64) -> Option<u64> {
    text.parse()
        .ok()
        .filter(|number| (1..=max).contains(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(settings: &[(&str, &str)]) -> Result<DeliveryRates, ApiError> {
        let pairs = settings
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()));
        let config = ConsumerConfig {
            metadata: pairs.collect(),
            ..ConsumerConfig::default()
        };
        config.parse_delivery_rates()
    }

    #[test]
    fn a_rate_is_a_count_and_a_period() {
        for (text, shown) in [
            ("100/1m", "100/1m"),
            (" 5/s ", "5/1s"),
            ("1/120s", "1/2m"),
            ("3/250ms", "3/250ms"),
            ("1000000/9999h", "1000000/9999h"),
        ] {
            let rate = parsed(&[(RATE, text)]).unwrap().total.unwrap();
            assert_eq!((rate.to_string().as_str(), rate.burst), (shown, 1));
        }
    }

    #[test]
    fn invalid_settings_are_refused() {
        for text in [
            "",
            "100",
            "0/1s",
            "-1/1s",
            "1.5/1s",
            "1/0s",
            "1/1",
            "1/1d",
            "1/10000s",
            "1000001/1s",
            "/s",
        ] {
            assert!(parsed(&[(RATE, text)]).is_err(), "{text}");
        }
        assert!(parsed(&[(RATE, "1/s"), (BURST, "0")]).is_err());
        assert!(parsed(&[(BURST, "2")]).is_err());
        assert!(parsed(&[(TENANT_RATE, "1/s")]).is_err());
    }
}
