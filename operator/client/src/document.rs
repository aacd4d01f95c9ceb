//! Reads what servers of any version send.

use std::ops::Deref;

use jetstream_api::json::{self, Unknown};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// A configuration that is read as a `T` and written exactly as it arrived. So a newer server keeps the fields that
/// this release does not know, and an older one gets none that it would reject.
///
/// An unknown enum value reads as the default. Where that would be unsafe, check [`Document::json`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Document<T> {
    json: Value,
    known: Box<T>,
}

impl<T: DeserializeOwned + Default> Document<T> {
    pub fn json(&self) -> &Value {
        &self.json
    }

    pub fn edit(&mut self, change: impl FnOnce(&mut Value)) {
        change(&mut self.json);
        *self = self.json.take().into();
    }
}

impl<T: DeserializeOwned + Default> From<Value> for Document<T> {
    fn from(json: Value) -> Self {
        let known = Box::new(T::deserialize(&json).unwrap_or_else(|_| json::understood(&json)));
        Document { json, known }
    }
}

impl<T> Deref for Document<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.known
    }
}

impl<T> Serialize for Document<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(to)
    }
}

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for Document<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(from)?;
        if let Ok(known) = Box::<T>::deserialize(&json) {
            return Ok(Document { json, known });
        }
        // Only a string can be an unknown enum value. An unreadable `mirror` or `metadata` must not count as absent.
        let mut others = json.as_object().cloned().unwrap_or_default();
        others.retain(|_, value| !value.is_string());
        known_fields::<_, T>(Value::Object(others)).map_err(D::Error::custom)?;
        Ok(json.into())
    }
}

/// Ignores unknown fields at any depth. A known field of the wrong type is an error.
pub(crate) fn known_fields<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<T, D::Error> {
    json::read(&Value::deserialize(from)?, Unknown::PassedOver)
        .map_err(|error| D::Error::custom(error.description))
}

pub(crate) fn with_counts<T: DeserializeOwned>(
    json: Value,
    counts: &[&'static str],
) -> serde_json::Result<T> {
    match counts.iter().find(|count| json[**count].is_null()) {
        Some(count) => Err(serde_json::Error::missing_field(count)),
        None => T::deserialize(json),
    }
}
