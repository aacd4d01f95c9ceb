//! Numbers and names as people read them.

use serde_json::Value;

pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// With a capital letter and a full stop.
pub fn sentence(text: &str) -> String {
    let (first, rest) = text.split_at_checked(1).unwrap_or(("", text));
    format!("{}{}.", first.to_uppercase(), rest.trim_end_matches('.'))
}

/// In its largest whole unit.
pub fn duration(seconds: f64) -> String {
    let units = [
        (172_800.0, 86_400.0, "days"),
        (3600.0, 3600.0, "h"),
        (60.0, 60.0, "min"),
        (1.0, 1.0, "s"),
    ];
    let unit = units.into_iter().find(|(from, ..)| seconds >= *from);
    let (_, size, name) = unit.unwrap_or((0.0, 0.001, "ms"));
    format!("{} {name}", (seconds / size).floor().max(0.0))
}

pub fn bytes(count: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| count >> shift > 0) {
        Some((shift, name)) => format!("{:.1} {name}", count as f64 / (1_u64 << shift) as f64),
        None => format!("{count} B"),
    }
}

/// Clients choose names and subjects, which must not control a terminal or add lines.
pub fn printable(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\'' | '\\' => c.to_string(),
        _ if c.is_alphanumeric() => c.to_string(),
        _ => c.escape_debug().to_string(),
    };
    text.chars().map(escape).collect()
}

/// Servers omit fields that are empty or zero.
pub fn string(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// An RFC 3339 time, in seconds since 1970.
pub fn unix_seconds(field: &Value) -> Option<f64> {
    let time: jiff::Timestamp = field.as_str()?.parse().ok()?;
    Some(time.as_duration().as_secs_f64())
}
