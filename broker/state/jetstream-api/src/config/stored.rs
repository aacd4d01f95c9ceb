//! Serializes stored stream configurations, including those that a newer server wrote. Use it with `#[serde(with)]`.
//!
//! After a downgrade, a server may find a stream with settings that it does not know. It does not serve that stream,
//! but still loads the other streams. When it writes the configuration again, it preserves the unknown settings.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;

use super::StreamConfig;
use crate::json;

/// A configuration that a newer server wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Newer {
    text: Value,
    /// Why this server does not support the configuration.
    pub(super) reason: String,
}

pub fn serialize<S: Serializer>(config: &StreamConfig, serializer: S) -> Result<S::Ok, S::Error> {
    match &config.newer {
        Some(newer) => newer.text.serialize(serializer),
        None => config.serialize(serializer),
    }
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StreamConfig, D::Error> {
    let text = Value::deserialize(deserializer)?;
    let error = match StreamConfig::deserialize(&text) {
        Ok(config) => return Ok(config),
        Err(error) => error,
    };
    let mut config: StreamConfig = json::understood(&text);
    if config.name.is_empty() {
        return Err(de::Error::custom(error));
    }
    let words = json::words(&error);
    let reason = words.strip_prefix("json: ").unwrap_or(&words);
    let reason = format!("unsupported - config error: {reason}");
    config.newer = Some(Box::new(Newer { text, reason }));
    Ok(config)
}

/// Like the parent module, but for an optional configuration.
pub mod optional {
    use super::*;

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Stored(#[serde(with = "super")] StreamConfig);

    pub fn serialize<S: Serializer>(
        config: &Option<Box<StreamConfig>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let stored = config.as_deref().cloned().map(Stored);
        stored.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Box<StreamConfig>>, D::Error> {
        let stored = Option::<Stored>::deserialize(deserializer)?;
        Ok(stored.map(|Stored(config)| Box::new(config)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_newer_server_wrote_is_kept_whole_and_read_as_far_as_it_goes() {
        let text = serde_json::json!({
            "name": "S", "subjects": ["a"], "storage": "tape", "colour": "red", "max_msgs": 5,
        });
        let config = deserialize(&text).unwrap();
        assert_eq!((config.name.as_str(), config.max_msgs), ("S", 5));
        assert_eq!(config.subjects, ["a"]);
        let reason = config.unsupported().expect("it is not served");
        assert!(
            reason.starts_with("unsupported - config error: "),
            "{reason}"
        );
        assert_eq!(
            serialize(&config, serde_json::value::Serializer).unwrap(),
            text
        );
    }

    #[test]
    fn a_configuration_of_this_version_is_as_it_always_was() {
        let config = StreamConfig {
            name: "S".into(),
            ..StreamConfig::default()
        };
        let text = serialize(&config, serde_json::value::Serializer).unwrap();
        assert_eq!(text, serde_json::to_value(&config).unwrap());
        assert_eq!(deserialize(&text).unwrap(), config);
        assert_eq!(config.unsupported(), None);
        assert!(deserialize(&serde_json::json!({ "colour": "red" })).is_err());
    }
}
