//! The rules for the `weir.dev/` metadata of a consumer, which holds Weir's own settings.

use crate::config::StreamConfig;
use crate::consumer::config::ConsumerConfig;
use crate::consumer::config::dead_letter::{TARGET_KEY, refusal};
use crate::error::ApiError;
use crate::keys::{self, WEIR_PREFIX};

/// Checks the settings of a new consumer, or of one that replaces `old`.
pub(super) fn check(
    config: &ConsumerConfig,
    old: Option<&ConsumerConfig>,
    stream: &StreamConfig,
) -> Result<(), ApiError> {
    let is_added = |key: &&String| old.is_none_or(|old| !old.metadata.contains_key(*key));
    let mut added = config.metadata.keys().filter(is_added);
    added.try_for_each(|key| check_key(key))?;
    config.check_dead_letter_stream(&stream.name)?;
    config.check_scheduling()?;
    config.parse_delivery_rates()?;
    config.parse_retry_delays()?;
    match old {
        None => config.check_scheduling_fits(stream),
        Some(old) => old.check_same_lanes(config),
    }
}

fn settings() -> impl Iterator<Item = &'static str> {
    keys::SCHEDULING
        .into_iter()
        .chain(keys::RETRY)
        .chain(keys::DELIVERY_RATES)
        .chain([TARGET_KEY, keys::DEAD_LETTER_EXPIRED])
}

/// Refuses an unknown `weir.dev/` key or a misspelled Weir setting, because it would silently have no effect.
fn check_key(key: &str) -> Result<(), ApiError> {
    if matches!(key, keys::OWNER | keys::APPLIED) || settings().any(|known| known == key) {
        return Ok(());
    }
    if key == keys::DENY_DELETE || keys::POLICY_RECORD.contains(&key) {
        return Ok(());
    }
    let written = letters(key);
    let is_meant = |known: &&str| {
        let name = letters(&known[WEIR_PREFIX.len()..]);
        matches!(
            written.strip_suffix(&name),
            Some("weir" | "weirdev" | "weirio")
        )
    };
    let advice = match settings().find(is_meant) {
        Some(meant) => format!("use {meant}"),
        None if key
            .trim_start()
            .to_ascii_lowercase()
            .starts_with(WEIR_PREFIX) =>
        {
            format!("the settings are {}", Vec::from_iter(settings()).join(", "))
        }
        None => return Ok(()),
    };
    Err(refusal(format!("metadata {key} is unknown; {advice}")))
}

/// Normalizes a key to its lower-case letters and digits.
fn letters(key: &str) -> String {
    let letters = key.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::AckPolicy;

    fn consumer(key: &str, value: &str) -> ConsumerConfig {
        ConsumerConfig {
            ack_policy: AckPolicy::Explicit,
            metadata: [(key.to_owned(), value.to_owned())].into(),
            ..ConsumerConfig::default()
        }
    }

    fn stream() -> StreamConfig {
        StreamConfig {
            name: "S".to_owned(),
            subjects: vec!["t.*.*".to_owned(), "u.>".to_owned()],
            ..StreamConfig::default()
        }
    }

    #[test]
    fn a_mistyped_key_is_refused_unless_the_consumer_has_it_already() {
        for (key, advice) in [
            ("weir.dev/order_by", "use weir.dev/order-by"),
            ("Weir.dev/fairBy", "use weir.dev/fair-by"),
            ("weir.order-by", "use weir.dev/order-by"),
            ("weir.dev/ordered-by", "the settings are"),
            ("weir.dev/order", "the settings are"),
            ("weir.dev/dead-letter", "weir.dev/dead-letter-stream"),
        ] {
            let config = consumer(key, "2");
            let error = check(&config, None, &stream()).unwrap_err().to_string();
            assert!(error.contains(advice), "{key}: {error}");
            assert_eq!(check(&config, Some(&config), &stream()), Ok(()));
        }
        for key in ["order-by", "example.com/order-by", "weir.dev/owner"] {
            assert_eq!(check(&consumer(key, "2"), None, &stream()), Ok(()));
        }
    }

    #[test]
    fn settings_must_fit_the_subjects_that_the_consumer_gets() {
        for (key, value, filter, fits) in [
            ("order-by", "4", "", true),
            ("order-by", "2,3", "t.>", true),
            ("order-by", "2,4", "t.>", false),
            ("fair-by", "4", "t.>", false),
            ("priorities", "t.high.*=2", "", true),
            ("priorities", "t.high=2", "", false),
        ] {
            let mut config = consumer(&format!("{WEIR_PREFIX}{key}"), value);
            config.filter_subject = filter.to_owned();
            let checked = check(&config, None, &stream());
            assert_eq!(checked.is_ok(), fits, "{key} {value}: {checked:?}");
            // It also stores subjects that it does not list.
            let mut dead_letters = stream();
            dead_letters
                .metadata
                .insert(crate::dead_letter::ORIGINS_KEY.to_owned(), "S".to_owned());
            assert_eq!(check(&config, None, &dead_letters), Ok(()));
        }
    }
}
