//! Values as Go prints them: people compare the log with that of nats-server.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use crate::options::Port;

pub fn port(port: Option<Port>) -> String {
    match port {
        None => "0".to_owned(),
        Some(Port::Random) => "-1".to_owned(),
        Some(Port::Fixed(port)) => port.to_string(),
    }
}

pub fn text(text: &Option<String>) -> String {
    text.clone().unwrap_or_default()
}

pub fn path(path: &Option<PathBuf>) -> String {
    let path = path.as_ref().map(|path| path.display().to_string());
    path.unwrap_or_default()
}

pub fn or_unset(value: Option<impl Display>) -> String {
    value.map_or_else(|| "unset".to_owned(), |value| value.to_string())
}

/// `map[a:1 b:2]`.
pub fn map<V: Display>(map: &BTreeMap<String, V>) -> String {
    let entries = map.iter().map(|(key, value)| format!("{key}:{value}"));
    format!("map[{}]", entries.collect::<Vec<_>>().join(" "))
}

/// `1h0m0s`, `2m0s`, `1.5s`, `300ms`.
pub fn duration(duration: Duration) -> String {
    primitives::duration::go_text(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_look_like_those_of_go() {
        let shown = [0, 7, 1_500, 300_000_000, 1_500_000_000].map(Duration::from_nanos);
        let shown = shown.map(duration);
        assert_eq!(shown, ["0s", "7ns", "1.5\u{b5}s", "300ms", "1.5s"]);
        assert_eq!(duration(Duration::from_secs(120)), "2m0s");
        assert_eq!(duration(Duration::from_millis(3_661_500)), "1h1m1.5s");
    }
}
