//! Times as the JetStream API writes them: RFC 3339 with nanoseconds, UTC.

use std::fmt;
use std::ops::Range;

use jiff::SignedDuration;
use jiff::civil::DateTime;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Nanoseconds since 1970 in UTC, serialised as RFC 3339 text.
///
/// [`Timestamp::UNSET`] stands for the API's empty time, `0001-01-01T00:00:00Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// The time of something that never happened.
    pub const UNSET: Timestamp = Timestamp(i64::MIN);

    /// Reads RFC 3339 text with any offset; `None` if it is no time. Times before 1677 and after 2262
    /// count as the first and the last there is: people write them for "always" and "never".
    pub fn parse(text: &str) -> Option<Timestamp> {
        if text == UNSET_TEXT {
            return Some(Timestamp::UNSET);
        }
        let (first, last) = (i128::from(i64::MIN + 1), i128::from(i64::MAX));
        let nanoseconds = unix_nanoseconds(text)?.clamp(first, last);
        i64::try_from(nanoseconds).ok().map(Timestamp)
    }

    pub fn is_unset(self) -> bool {
        self == Timestamp::UNSET
    }
}

const UNSET_TEXT: &str = "0001-01-01T00:00:00Z";
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Reads RFC 3339 text as nanoseconds since 1970.
///
/// jiff's own parser also takes other forms of ISO 8601, and refuses `9999-12-31T23:59:59Z` and more than nine decimals.
pub fn unix_nanoseconds(text: &str) -> Option<i128> {
    let (civil, rest) = text.split_at_checked("2026-01-01T00:00:00".len())?;
    // The RFC allows any character between the date and the time.
    let [_, _, _, _, b'-', _, _, b'-', .., b':', _, _, b':', _, _] = civil.as_bytes() else {
        return None;
    };
    let (decimals, offset) = match rest.strip_prefix('.') {
        Some(rest) => rest.split_at(rest.find(['Z', 'z', '+', '-']).filter(|at| *at > 0)?),
        None => ("", rest),
    };
    if !decimals.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = decimals.bytes().chain([b'0'; 9]).take(9);
    let fraction = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
    let second: i8 = number(civil, 17..19).filter(|second| *second <= 60)?;
    let local = DateTime::new(
        number(civil, 0..4)?,
        number(civil, 5..7)?,
        number(civil, 8..10)?,
        number(civil, 11..13)?,
        number(civil, 14..16)?,
        second.min(59),
        0,
    );
    let since = local.ok()?.duration_since(EPOCH) - offset_from_utc(offset)?;
    if second < 60 {
        return Some(since.as_nanos() + fraction);
    }
    // A leap second ends a month in UTC, and counts as that month's last nanosecond.
    let utc = EPOCH.checked_add(since).ok()?;
    (utc == utc.date().last_of_month().at(23, 59, 59, 0)).then_some(since.as_nanos() + 999_999_999)
}

fn offset_from_utc(text: &str) -> Option<SignedDuration> {
    let sign = match text.as_bytes() {
        [b'Z' | b'z'] => return Some(SignedDuration::ZERO),
        [b'+', _, _, b':', _, _] => 1,
        [b'-', _, _, b':', _, _] => -1,
        _ => return None,
    };
    let (hours, minutes): (i64, i64) = (number(text, 1..3)?, number(text, 4..6)?);
    (hours < 24 && minutes < 60).then_some(SignedDuration::from_mins(sign * (hours * 60 + minutes)))
}

fn number<T: std::str::FromStr>(text: &str, at: Range<usize>) -> Option<T> {
    let digits = text.get(at)?;
    let is_unsigned = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_unsigned)
}

impl Default for Timestamp {
    fn default() -> Timestamp {
        Timestamp::UNSET
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unset() {
            return f.write_str(UNSET_TEXT);
        }
        let time = jiff::Timestamp::from_nanosecond(self.0.into()).map_err(|_| fmt::Error)?;
        write!(f, "{time}")
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        Timestamp::parse(&text).ok_or_else(|| D::Error::custom(NotATime(&text)))
    }
}

struct NotATime<'a>(&'a str);

impl fmt::Display for NotATime<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "parsing time {:?} as RFC 3339: not a time", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_only_the_digits_it_needs() {
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(
            Timestamp(1_500_000_000).to_string(),
            "1970-01-01T00:00:01.5Z"
        );
        assert_eq!(Timestamp(123).to_string(), "1970-01-01T00:00:00.000000123Z");
        assert_eq!(Timestamp::UNSET.to_string(), "0001-01-01T00:00:00Z");
    }

    #[test]
    fn text_is_read_back() {
        for time in [
            Timestamp(0),
            Timestamp(1_763_913_600_123_456_789),
            Timestamp::UNSET,
        ] {
            assert_eq!(Timestamp::parse(&time.to_string()), Some(time));
        }
        assert_eq!(
            Timestamp::parse("1970-01-01T01:00:00+01:00"),
            Some(Timestamp(0))
        );
        assert_eq!(Timestamp::parse("yesterday"), None);
        assert_eq!(
            Timestamp::parse("9999-01-01T00:00:00Z"),
            Some(Timestamp(i64::MAX))
        );
        let first = Timestamp::parse("0002-01-01T00:00:00Z");
        assert!(first.is_some_and(|first| !first.is_unset() && first < Timestamp(0)));
    }

    #[test]
    fn all_of_rfc_3339_is_read() {
        for (text, nanoseconds) in [
            ("1970-01-01t00:00:00.5z", 500_000_000),
            ("1970-01-01 00:00:00-00:01", 60_000_000_000),
            ("1970-01-01T00:00:00.0000000019Z", 1),
            ("1969-12-31T23:59:59.25Z", -750_000_000),
            ("1970-01-01T00:59:60+01:00", -1),
            ("9999-12-31T23:59:59-23:59", i64::MAX),
        ] {
            assert_eq!(
                Timestamp::parse(text),
                Some(Timestamp(nanoseconds)),
                "{text}"
            );
        }
    }

    #[test]
    fn other_forms_of_iso_8601_and_impossible_times_are_refused() {
        for text in [
            "2026-01-01T00:00:00",
            "2026-01-01T00:00Z",
            "20260101T000000.000Z",
            "2026-01-01T00:00:00.Z",
            "2026-01-01T00:00:00,5Z",
            "2026-01-01T00:00:00+01",
            "2026-01-01T00:00:00+24:00",
            "2026-01-01T00:00:00Z[UTC]",
            "2026-+1-01T00:00:00Z",
            "2026-02-30T00:00:00Z",
            "2026-01-01T12:00:60Z",
            "2026-01-01T00:00:0éZ",
        ] {
            assert_eq!(Timestamp::parse(text), None, "{text}");
        }
    }
}
