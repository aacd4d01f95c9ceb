//! Stream and consumer configurations in the form of the JetStream API, and their comparison.
//!
//! A table of fields for each kind specifies which fields are compared, how they are displayed and which changes servers refuse.
//! A field that is in no table keeps the value that it has on the server.

mod consumer;
pub(crate) mod pause;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use api::consumer::{Retry, Scheduling};
use api::{Duration, FieldDiff, Quantity};
use jetstream_api::keys::{
    APPLIED, BYTE_RATE, DEAD_LETTER_EXPIRED, DEAD_LETTER_STREAM, DEAD_LETTERS_FROM, LEASES,
    MESSAGE_RATE, OWNER, SERVER_PREFIX, STALE_READS, WEIR_PREFIX,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::owner::Mark;

pub(crate) use client::fields::{Change, Field, STREAM_FIELDS, Unit};
pub(crate) use consumer::CONSUMER_FIELDS;
pub(crate) use stream::{BUCKET_FIELDS, OBJECT_STORE_FIELDS};

/// A configuration, keyed by the field names of the JetStream API.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Config(pub BTreeMap<String, Value>);

/// One field in which two configurations differ.
#[derive(Clone, Debug)]
pub(crate) struct Difference {
    pub(crate) field: &'static Field,
    pub(crate) observed: Value,
    pub(crate) desired: Value,
}

impl Config {
    pub(crate) fn is_in_memory(&self) -> bool {
        self.0
            .get("storage")
            .is_some_and(|storage| storage == "memory")
    }

    pub(crate) fn from_map(map: &Map<String, Value>) -> Config {
        let fields = map
            .iter()
            .map(|(name, value)| (name.clone(), value.clone()));
        let mut config = Config(fields.collect());
        // Servers have one field for a single filter and another for several. Normalize to the latter.
        if let Some(filter) = config.0.remove("filter_subject")
            && filter.as_str().is_some_and(|filter| !filter.is_empty())
        {
            config.set("filter_subjects", json!([filter]));
        }
        config
    }

    pub(crate) fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.0.insert(name.to_owned(), value.into());
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// The ownership mark, if the configuration has one.
    pub(crate) fn mark(&self) -> Option<Mark> {
        self.label(OWNER).map(Mark::read)
    }

    /// Removes the ownership mark.
    pub(crate) fn forget_mark(&mut self) {
        if let Some(Value::Object(labels)) = self.0.get_mut("metadata") {
            labels.remove(OWNER);
        }
    }

    /// The hash of the configuration that was last applied.
    pub(crate) fn applied(&self) -> Option<&str> {
        self.label(APPLIED)?.split(' ').next()
    }

    /// Adds an entry to the metadata. Does nothing unless `metadata` is already set.
    pub(crate) fn set_label(&mut self, key: &str, value: &str) {
        if let Some(Value::Object(labels)) = self.0.get_mut("metadata") {
            labels.insert(key.to_owned(), value.into());
        }
    }

    pub(crate) fn label(&self, key: &str) -> Option<&str> {
        self.0.get("metadata")?.get(key)?.as_str()
    }

    fn metadata(&self) -> &Value {
        self.get("metadata").unwrap_or(&Value::Null)
    }

    /// The settings that a resource could specify, and that the server has although this configuration lacks them.
    pub(crate) fn surplus_settings(&self, observed: &Config) -> Vec<String> {
        let managed = comparable_labels(observed.metadata());
        let mut keys = client::settings::omitted(self.metadata(), observed.metadata());
        keys.retain(|key| managed.get(key.as_str()).is_some());
        keys
    }

    /// This configuration as the server would show it, with the values of the policy that applies to `observed`.
    fn under_policy_of(&self, observed: &Config) -> Config {
        let mut effective = self.clone();
        for key in client::settings::from_policy(observed.metadata()) {
            let metadata = effective.0.entry("metadata".to_owned()).or_default();
            metadata[key] = observed.metadata()[key].clone();
        }
        effective
    }

    /// A hash of the desired configuration, used to distinguish a changed spec from drift on the server.
    pub(crate) fn hash(&self, fields: &'static [Field]) -> String {
        let normal: BTreeMap<_, _> = fields
            .iter()
            .map(|field| (field.api, normal(field, self.0.get(field.api))))
            .collect();
        // Serializing plain data with string keys cannot fail.
        let text = serde_json::to_vec(&normal).unwrap_or_default();
        let hash = Sha256::digest(text);
        data_encoding::HEXLOWER.encode(&hash[..16])
    }

    /// The configuration to send: this one merged over the server's, with the ownership mark.
    pub(crate) fn marked(
        &self,
        over: Option<&Config>,
        mark: &Mark,
        fields: &'static [Field],
    ) -> Map<String, Value> {
        let mut all = over.cloned().unwrap_or_default().0;
        all.retain(|name, _| fields.iter().all(|field| field.api != name));
        all.extend(self.0.clone());
        let mut labels = match all.remove("metadata") {
            Some(Value::Object(labels)) => labels,
            _ => Map::new(),
        };
        labels.insert(OWNER.to_owned(), mark.to_string().into());
        // The pause has no key of its own, because brokers of 0.4.0 refuse a consumer with a Weir key that they do not know.
        let hash = self.hash(fields);
        let applied = match pause::to_record(self, over) {
            Some(until) => format!("{hash} {until}"),
            None => hash,
        };
        labels.insert(APPLIED.to_owned(), applied.into());
        all.insert("metadata".to_owned(), labels.into());
        all.retain(|_, value| !value.is_null());
        all.into_iter().collect()
    }
}

/// The fields in which the observed configuration differs from the desired one. Settings that come from a policy do not.
pub(crate) fn compare(
    desired: &Config,
    observed: &Config,
    fields: &'static [Field],
) -> Vec<Difference> {
    let is_paused_manually = pause::manual(desired, observed).is_some();
    let desired = &desired.under_policy_of(observed);
    let differs = |field: &'static Field| {
        if field.api == pause::FIELD && is_paused_manually {
            return None;
        }
        let desired = normal(field, desired.0.get(field.api));
        let observed = normal(field, observed.0.get(field.api));
        let matters = field.change != Change::AtCreation && desired != observed;
        matters.then_some(Difference {
            field,
            observed,
            desired,
        })
    };
    fields.iter().filter_map(differs).collect()
}

/// Normalizes a value, so that equivalent values compare equal.
fn normal(field: &Field, value: Option<&Value>) -> Value {
    let value = value.unwrap_or(&Value::Null);
    match field.unit {
        Unit::Text => value.as_str().unwrap_or_default().into(),
        Unit::Flag | Unit::Inverse => value.as_bool().unwrap_or_default().into(),
        Unit::Count | Unit::Nanos => value.as_i64().unwrap_or_default().into(),
        Unit::Limit | Unit::Bytes => {
            let limit = value.as_i64().unwrap_or_default();
            if limit < 1 { json!(-1) } else { json!(limit) }
        }
        Unit::NanosList => match value {
            Value::Array(items) => items.clone().into(),
            _ => json!([]),
        },
        Unit::Texts => {
            let mut texts: Vec<&str> = value
                .as_array()
                .map(|texts| texts.iter().filter_map(Value::as_str).collect())
                .unwrap_or_default();
            texts.sort_unstable();
            json!(texts)
        }
        Unit::Time => match value
            .as_str()
            .and_then(|text| text.parse::<Timestamp>().ok())
        {
            Some(time) => time.to_string().into(),
            None => Value::Null,
        },
        Unit::Choice => match value.as_str() {
            None | Some("" | "none" | "default") => "none".into(),
            Some(word) => word.into(),
        },
        Unit::Block => without_empty(value),
        Unit::Blocks => {
            let blocks = value.as_array().into_iter().flatten();
            let mut blocks: Vec<Value> = blocks.map(without_empty).collect();
            blocks.sort_by_cached_key(Value::to_string);
            blocks.into()
        }
        Unit::Labels => comparable_labels(value),
    }
}

fn show(field: &Field, value: &Value) -> String {
    let number = value.as_i64().unwrap_or_default();
    let positive = u64::try_from(number).unwrap_or_default();
    match field.unit {
        Unit::Limit | Unit::Bytes if number < 1 => "unlimited".to_owned(),
        Unit::Bytes => Quantity::from_bytes(positive).to_string(),
        Unit::Inverse => (*value != true).to_string(),
        Unit::Nanos if number == 0 => "none".to_owned(),
        Unit::Nanos => Duration::from_nanos(positive).to_string(),
        _ => match value {
            Value::String(text) if text.is_empty() => "none".to_owned(),
            Value::String(text) => text.clone(),
            Value::Null => "none".to_owned(),
            Value::Array(items) if items.is_empty() => "none".to_owned(),
            other => other.to_string(),
        },
    }
}

impl Difference {
    pub(crate) fn shown(&self) -> FieldDiff {
        FieldDiff {
            field: self.field.shown.to_owned(),
            observed: show(self.field, &self.observed),
            desired: show(self.field, &self.desired),
        }
    }
}

/// Removes the fields of an object that are null, false, zero or empty, which are equivalent to absent ones.
fn without_empty(value: &Value) -> Value {
    let Value::Object(fields) = value else {
        return match value {
            Value::String(text) => normalize_time(text).into(),
            other => other.clone(),
        };
    };
    let is_set = |value: &Value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Number(number) => number.as_i64() != Some(0),
        _ => true,
    };
    let fields: Map<String, Value> = fields
        .iter()
        .map(|(name, value)| (name.clone(), without_empty(value)))
        .filter(|(_, value)| is_set(value))
        .collect();
    if fields.is_empty() {
        Value::Null
    } else {
        fields.into()
    }
}

/// Normalizes a timestamp, because servers vary the number of fractional digits.
fn normalize_time(text: &str) -> String {
    let time = text.parse::<Timestamp>();
    time.map_or_else(|_| text.to_owned(), |time| time.to_string())
}

/// The streams whose dead letters a stream with this metadata accepts, sorted.
pub(crate) fn dead_letter_origins(metadata: &Value) -> Vec<&str> {
    let list = metadata[DEAD_LETTERS_FROM].as_str().unwrap_or_default();
    let names = list.split(',').map(str::trim);
    let mut names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
    names.sort_unstable();
    names
}

fn comparable_labels(value: &Value) -> Value {
    let empty = Map::new();
    let labels = value.as_object().unwrap_or(&empty);
    let is_theirs = |key: &str| !key.starts_with(SERVER_PREFIX) && !key.starts_with(WEIR_PREFIX);
    let mut labels: Map<String, Value> = labels
        .iter()
        .filter(|(key, _)| {
            is_theirs(key)
                || Scheduling::KEYS.contains(&key.as_str())
                || [
                    DEAD_LETTER_STREAM,
                    DEAD_LETTER_EXPIRED,
                    MESSAGE_RATE,
                    BYTE_RATE,
                    STALE_READS,
                    LEASES,
                ]
                .contains(&key.as_str())
        })
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    let origins = dead_letter_origins(value);
    if !origins.is_empty() {
        labels.insert(DEAD_LETTERS_FROM.to_owned(), origins.join(",").into());
    }
    if let Ok(scheduling) = Scheduling::from_metadata(value) {
        labels.extend(scheduling.to_metadata());
    }
    if let Some(retry) = Retry::from_metadata(value) {
        labels.extend(retry.to_metadata());
    }
    labels.into()
}
