//! Types unquoted scalars as kubectl does: YAML 1.1 without base 60, then a round trip through JSON.

use serde_json::Value;

/// The value of an unquoted scalar; `None` for infinity and NaN, which JSON lacks.
pub(super) fn resolve(text: &str) -> Option<Value> {
    Some(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            true.into()
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            false.into()
        }
        ".nan" | ".NaN" | ".NAN" => return None,
        _ if matches!(unsigned(text), ".inf" | ".Inf" | ".INF") => return None,
        _ => number(text).unwrap_or_else(|| text.into()),
    })
}

pub(super) fn is_string_in_yaml_1_2(text: &str) -> bool {
    serde_yaml::from_str::<serde_yaml::Value>(text).is_ok_and(|value| value.is_string())
}

fn number(text: &str) -> Option<Value> {
    if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
        return None;
    }
    let text = text.replace('_', "").to_ascii_lowercase();
    let whole = match integer(&text) {
        Some(whole) => whole,
        None => {
            let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
            // Helm prints 1000000 as 1e+06.
            if float.fract() != 0.0 || float.abs() >= u64::MAX as f64 {
                return Some(float.into());
            }
            float as i128
        }
    };
    let exact = serde_json::Number::from_i128(whole);
    Some(exact.map_or_else(|| (whole as f64).into(), Value::Number))
}

fn integer(text: &str) -> Option<i128> {
    let digits = unsigned(text);
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let (digits, radix) = prefixes
        .into_iter()
        .find_map(|(prefix, radix)| Some((digits.strip_prefix(prefix)?, radix)))?;
    if digits.starts_with('+') {
        return None;
    }
    let magnitude = i128::from(u64::from_str_radix(digits, radix).ok()?);
    Some(if text.starts_with('-') {
        -magnitude
    } else {
        magnitude
    })
}

fn unsigned(text: &str) -> &str {
    text.strip_prefix(['+', '-']).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The expected values are those that kubectl 1.33 prints.
    #[test]
    fn scalars_have_the_types_that_kubectl_gives_them() {
        let check = |texts: &str, expected: Value| {
            let values: Option<Value> = texts.split(' ').map(resolve).collect();
            assert_eq!(values, Some(expected), "{texts}");
        };
        check("y n yes Off ~", json!([true, false, true, false, null]));
        check(
            "0 010 0o10 08 0x1F 0X1f 0b11 -0x10",
            json!([0, 8, 8, 8, 31, 31, 3, -16]),
        );
        check(
            "1_000 1e+06 1.5e3 1. 1.0 +1 .5",
            json!([1000, 1_000_000, 1500, 1, 1, 1, 0.5]),
        );
        for text in [
            "yEs",
            "_1",
            "1:30",
            "2030-01-01",
            "1e400",
            "0x",
            "--1",
            "inf",
            "-inf",
            "7d",
            "1E",
        ] {
            check(text, json!([text]));
        }
        assert_eq!([".inf", "-.Inf", ".nan"].map(resolve), [None, None, None]);
    }
}
