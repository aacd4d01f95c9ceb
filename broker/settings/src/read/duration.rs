//! Durations as Go writes them: `1h30m`, `1.5s`, `300ms`.

use std::time::Duration;

use primitives::duration::{Error, Term, sum};

/// A duration that may be negative, in nanoseconds.
pub type SignedNanos = i64;

/// Parses a sequence of numbers with units. A bare number is only allowed if it is zero.
pub fn parse(text: &str) -> Result<SignedNanos, String> {
    let nanos = sum(text, scaled).map_err(|error| match error {
        Error::Invalid => {
            format!("invalid duration {text:?}, expected one like \"30s\" or \"1h30m\"")
        }
        Error::MissingUnit => format!("missing unit in duration {text:?}"),
        Error::UnknownUnit(unit) => format!("unknown unit {unit:?} in duration {text:?}"),
    })?;
    i64::try_from(nanos).map_err(|_| format!("duration {text:?} is out of range"))
}

pub fn from_nanos(nanos: SignedNanos) -> Option<Duration> {
    u64::try_from(nanos).ok().map(Duration::from_nanos)
}

/// A decimal number times its unit. Digits beyond a nanosecond are dropped.
fn scaled(term: Term<'_>) -> Option<i128> {
    const DIGITS_MAX: usize = 18;
    if term.whole.len() > DIGITS_MAX + 1 {
        return None;
    }
    let digits = term.fraction.bytes().take(DIGITS_MAX);
    let (fraction, scale) = digits.fold((0, 1), |(fraction, scale), digit| {
        (fraction * 10 + i128::from(digit - b'0'), scale * 10)
    });
    let unit = i128::from(term.unit_ns);
    Some(term.whole.parse::<i128>().ok()? * unit + fraction * unit / scale)
}
