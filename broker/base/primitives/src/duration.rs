//! Durations as people and clients write them: `1h30m`, `250ms`.

const UNITS: [(&str, i64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    // Both the micro sign and the Greek letter.
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Writes nanoseconds the way the API's messages do: `2m0s`, `100ms`, `1.5s`.
pub fn go_text(nanoseconds: i64) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let magnitude = nanoseconds.unsigned_abs();
    let text = match magnitude {
        0 => "0s".to_owned(),
        1..1_000 => format!("{magnitude}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(magnitude, 1_000)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(magnitude, 1_000_000)),
        _ => {
            let minutes = magnitude / 60_000_000_000;
            let seconds = decimal(magnitude % 60_000_000_000, 1_000_000_000);
            match (minutes / 60, minutes % 60) {
                (0, 0) => format!("{seconds}s"),
                (0, minutes) => format!("{minutes}m{seconds}s"),
                (hours, minutes) => format!("{hours}h{minutes}m{seconds}s"),
            }
        }
    };
    format!("{sign}{text}")
}

fn decimal(value: u64, unit: u64) -> String {
    let digits = unit.ilog10() as usize;
    let fraction = format!("{:0digits$}", value % unit);
    match fraction.trim_end_matches('0') {
        "" => (value / unit).to_string(),
        fraction => format!("{}.{fraction}", value / unit),
    }
}

/// Why a text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error<'a> {
    Invalid,
    MissingUnit,
    UnknownUnit(&'a str),
}

/// One number with its unit, such as `1.5h`.
#[derive(Clone, Copy, Debug)]
pub struct Term<'a> {
    /// The digits before the point; at least `0`.
    pub whole: &'a str,
    /// The digits after it, if any.
    pub fraction: &'a str,
    pub unit_ns: i64,
}

/// Reads a duration such as `1h30m`, `-1.5s`, `100ms` or `0` as nanoseconds. Each digit of a fraction is rounded down by itself.
pub fn parse(text: &str) -> Option<i64> {
    let total = sum(text, |term| {
        let mut value = term.whole.parse::<i64>().ok()?.checked_mul(term.unit_ns)?;
        let mut place = term.unit_ns;
        for digit in term.fraction.bytes() {
            place /= 10;
            value = value.checked_add(place * i64::from(digit - b'0'))?;
        }
        Some(value.into())
    });
    let total = i64::try_from(total.ok()?).ok()?;
    (total != i64::MIN).then_some(total)
}

/// Checks the syntax of a duration and adds up the nanoseconds that `value` gives for its terms.
pub fn sum(text: &str, value: impl Fn(Term<'_>) -> Option<i128>) -> Result<i128, Error<'_>> {
    sum_with_units(text, &UNITS, value)
}

/// Like [`sum`], with these units and their nanoseconds in place of Go's.
pub fn sum_with_units<'a>(
    text: &'a str,
    units: &[(&str, i64)],
    value: impl Fn(Term<'_>) -> Option<i128>,
) -> Result<i128, Error<'a>> {
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    match rest {
        "" => return Err(Error::Invalid),
        "0" => return Ok(0),
        _ => {}
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total: i128 = 0;
    while !rest.is_empty() {
        let (number, tail) =
            rest.split_at(rest.find(|c| !is_numeric(c)).ok_or(Error::MissingUnit)?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let known = units.iter().find(|(name, _)| *name == unit);
        let &(_, unit_ns) = known.ok_or(Error::UnknownUnit(unit))?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if fraction.contains('.') || (whole.is_empty() && fraction.is_empty()) {
            return Err(Error::Invalid);
        }
        let whole = if whole.is_empty() { "0" } else { whole };
        let term = value(Term {
            whole,
            fraction,
            unit_ns,
        });
        total = term
            .and_then(|ns| total.checked_add(ns))
            .ok_or(Error::Invalid)?;
        rest = tail;
    }
    Ok(sign * total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_with_the_largest_units() {
        let cases = [
            (0, "0s"),
            (1, "1ns"),
            (1_500, "1.5µs"),
            (100_000_000, "100ms"),
            (1_500_000_000, "1.5s"),
            (120_000_000_000, "2m0s"),
            (3_661_000_000_000, "1h1m1s"),
            (-1_000_000_000, "-1s"),
        ];
        for (nanoseconds, text) in cases {
            assert_eq!(go_text(nanoseconds), text);
            assert_eq!(parse(text), Some(nanoseconds), "{text}");
        }
    }

    #[test]
    fn what_is_not_a_duration_is_refused() {
        for text in [
            "",
            "1",
            "s",
            "1x",
            "1h2",
            ".s",
            "99999999999h",
            "1..5s",
            "-",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
