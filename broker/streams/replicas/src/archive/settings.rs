//! The settings of a stream that decide whether and when it is archived.

use std::time::Duration;

use jetstream::config::Storage;
use jetstream::{ApiError, StreamConfig};

/// The metadata key that overrides, for one stream, when segments are archived: a duration such as `1h`, or `never`.
pub const AFTER_KEY: &str = jetstream::keys::ARCHIVE_AFTER;
const NEVER: &str = "never";

/// Whether a stream reads older messages while a command is applied, which cannot wait for a download.
pub fn reads_content(config: &StreamConfig) -> bool {
    config.allow_msg_counter
        || config.allow_msg_schedules
        || config.subject_delete_marker_ttl_ns > 0
}

/// Whether a stream can do without having all of its segments on the local disk. The MQTT journal cannot, because a new
/// leader replays all of it before it serves a client.
pub fn may_archive(config: &StreamConfig) -> bool {
    let after = config.metadata.get(AFTER_KEY).map(|text| text.trim());
    config.storage == Storage::File
        && !reads_content(config)
        && after != Some(NEVER)
        && config.name != mqtt::limits::STREAM
}

/// Refuses an invalid value of [`AFTER_KEY`], unless the stream already has it. Earlier releases stored any value.
pub fn check_after(config: &StreamConfig, old: Option<&StreamConfig>) -> Result<(), ApiError> {
    let stored = old.and_then(|it| it.metadata.get(AFTER_KEY));
    match config.metadata.get(AFTER_KEY) {
        Some(text) if Some(text) != stored && text.trim() != NEVER && parse_age(text).is_none() => {
            Err(ApiError::stream_invalid_config(format!(
                "metadata {AFTER_KEY} must be a duration such as 12h or 30d, or {NEVER}"
            )))
        }
        _ => Ok(()),
    }
}

/// Parses Go's duration syntax, which may follow a number of days.
pub(super) fn parse_age(text: &str) -> Option<Duration> {
    let parse = |text: &str| {
        let age_ns = u64::try_from(jetstream::duration::parse(text)?).ok()?;
        Some(Duration::from_nanos(age_ns))
    };
    match text.trim().split_once('d') {
        None => parse(text.trim()),
        Some((days, _)) if days.contains(char::is_alphabetic) => None,
        Some((days, rest)) => {
            let rest = parse(if rest.is_empty() { "0" } else { rest })?;
            Some(24 * parse(&format!("{days}h"))? + rest)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mqtt_journal_stays_on_disk() {
        let config = |name: &str| StreamConfig {
            name: name.to_owned(),
            storage: Storage::File,
            ..StreamConfig::default()
        };
        assert!(may_archive(&config("ORDERS")));
        assert!(!may_archive(&config(mqtt::limits::STREAM)));
    }

    #[test]
    fn an_invalid_age_is_refused_unless_it_is_stored() {
        let config = |text: &str| StreamConfig {
            metadata: [(AFTER_KEY.to_owned(), text.to_owned())].into(),
            ..StreamConfig::default()
        };
        for valid in ["never", " 30d ", "0", "1d1h"] {
            assert_eq!(check_after(&config(valid), None), Ok(()));
        }
        for invalid in ["", "d", "30", "30days", "-1d", "1h2d", "1d5", "Never"].map(config) {
            assert!(check_after(&invalid, Some(&config("1h"))).is_err());
            assert_eq!(check_after(&invalid, Some(&invalid)), Ok(()));
        }
    }
}
