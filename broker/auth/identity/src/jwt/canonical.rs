//! Reads the JSON of claims as nats-server does: field names in any case, and null as absent.
//!
//! Ignoring a `Deny` or an `EXP` as an unknown field would grant more than the issuer meant to.

use serde::de::Error as _;
use serde_json::{Error, Map, Value};

/// Fields whose keys are data (public keys, subjects, tiers) and keep their case.
const MAPS: [&str; 4] = ["revocations", "mappings", "tiered_limits", "password_users"];

/// Parses claims, with field names in lower case and without null fields.
pub(super) fn parse(json: &[u8]) -> Result<Value, Error> {
    canonical(serde_json::from_slice(json)?, false)
}

fn canonical(value: Value, is_map: bool) -> Result<Value, Error> {
    match value {
        Value::Object(fields) => {
            let mut object = Map::new();
            for (mut key, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
                if !is_map {
                    key.make_ascii_lowercase();
                }
                if object.contains_key(&key) {
                    return Err(Error::custom(format!("duplicate field {key:?}")));
                }
                let value = canonical(value, !is_map && MAPS.contains(&key.as_str()))?;
                object.insert(key, value);
            }
            Ok(Value::Object(object))
        }
        Value::Array(items) => items
            .into_iter()
            .map(|item| canonical(item, false))
            .collect(),
        other => Ok(other),
    }
}

/// Fails if an object lacks a field for which there is no default.
pub(super) fn require(object: &Value, field: &'static str) -> Result<(), super::Error> {
    match object.is_object() && object.get(field).is_none() {
        true => Err(super::Error::Incomplete(field)),
        false => Ok(()),
    }
}
