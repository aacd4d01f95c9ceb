//! How the JSON bodies of `INFO` and `CONNECT` are read.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::de::value::MapDeserializer;
use serde_json::value::RawValue;

/// Parses a JSON object the way peers expect it: keys in any case, unknown keys and nulls ignored.
pub(crate) fn parse_lenient<T: DeserializeOwned>(json: &[u8]) -> Result<T, serde_json::Error> {
    // Values are read by who knows their keys: others may be numbers that fit nowhere.
    let object: Option<BTreeMap<String, &RawValue>> = serde_json::from_slice(json)?;
    let known: BTreeMap<String, &RawValue> = object
        .unwrap_or_default()
        .into_iter()
        .filter(|(_, value)| value.get() != "null")
        .map(|(key, value)| (key.to_ascii_lowercase(), value))
        .collect();
    T::deserialize(MapDeserializer::new(known.into_iter()))
}
