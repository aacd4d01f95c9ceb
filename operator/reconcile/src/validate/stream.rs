//! Validates Streams and builds their desired configuration.

use api::cluster::MQTT_STREAM;
use api::stream::{
    Compression, External, Placement, Republish, Storage, StreamSource, SubjectTransform,
};
use api::{Duration, Resource, Stream};
use client::fields::default_word;
use jetstream_api::keys::{DEAD_LETTERS_FROM, STALE_READS};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{
    Address, Approval, Invalid, ValidatedAsset, bytes, default_duplicate_window, invalid, limit,
    long_enough, message_bytes, nanos, stream_rates,
};
use crate::config::{Config, STREAM_FIELDS, Unit};
use crate::dereference::{AckCeilings, References};

pub(super) fn validate(stream: &Stream, to: References) -> Result<ValidatedAsset, Invalid> {
    if stream.stream_name() == MQTT_STREAM {
        return Err(invalid(
            "name",
            "is reserved for the brokers' MQTT sessions; choose another",
        ));
    }
    if stream.stream_name().contains('.') {
        let message = format!(
            "{:?} is not a valid stream name; set a name without dots",
            stream.stream_name()
        );
        return Err(invalid("name", message));
    }
    let resource = Resource::Stream(Box::new(stream.clone()));
    Ok(ValidatedAsset {
        id: resource.id(),
        place: to.place,
        domain: stream.spec.domain.clone(),
        address: Address::Stream(stream.stream_name()),
        config: config(stream)?,
        fields: STREAM_FIELDS,
        policies: stream.spec.policies(),
        approval: Approval::of(&resource),
        max_ack_pending: AckCeilings::default(),
    })
}

fn config(stream: &Stream) -> Result<Config, Invalid> {
    let spec = &stream.spec;
    let mut config = plain_fields(&json!(spec))?;
    let name = stream.stream_name();
    let subjects = match spec.subjects.as_slice() {
        // A mirror keeps the subjects of its origin, and a stream with sources needs none of its own.
        [] if spec.mirror.is_some() || !spec.sources.is_empty() => Vec::new(),
        [] => vec![name.clone()],
        subjects => subjects.to_vec(),
    };
    config.set("name", name);
    config.set("subjects", subjects);
    config.set("placement", placement(spec.placement.as_ref()));
    config.set("metadata", json!(spec.metadata));
    if spec.stale_reads == Some(true) {
        config.set_label(STALE_READS, "true");
    }
    if !spec.accept_dead_letters_from.is_empty() {
        config.set_label(DEAD_LETTERS_FROM, &spec.accept_dead_letters_from.join(","));
    }
    for (key, rate) in stream_rates(spec.rate_limits) {
        config.set_label(key, &rate);
    }
    set_limits(&mut config, stream)?;
    let marker = spec.subject_delete_marker_ttl;
    if marker.is_some_and(|ttl| ttl < Duration::from_secs(1)) {
        return Err(invalid("subjectDeleteMarkerTTL", "must be at least 1s"));
    }
    set_rewrites(&mut config, stream);
    config.set("mirror", spec.mirror.as_ref().map(source));
    config.set(
        "sources",
        spec.sources.iter().map(source).collect::<Vec<Value>>(),
    );
    if spec.sealed {
        // Servers set these fields when they seal a stream.
        config.set("max_age", 0);
        config.set("discard", "new");
        config.set("deny_delete", true);
        config.set("deny_purge", true);
        config.set("allow_rollup_hdrs", false);
    }
    Ok(config)
}

/// Converts the fields for which the table's unit says all that is needed.
fn plain_fields(spec: &Value) -> Result<Config, Invalid> {
    let mut config = Config::default();
    for field in STREAM_FIELDS {
        let convert = |given: &Value| -> serde_json::Result<Value> {
            Ok(match field.unit {
                Unit::Flag => (*given == true).into(),
                Unit::Inverse => (*given == false).into(),
                Unit::Count => given.as_u64().unwrap_or_default().into(),
                Unit::Limit => limit(given.as_u64()).into(),
                Unit::Bytes => bytes(Option::deserialize(given)?).into(),
                Unit::Nanos => nanos(Option::deserialize(given)?).into(),
                Unit::Text | Unit::Choice => {
                    given.as_str().or(default_word(field)).unwrap_or("").into()
                }
                _ => Value::Null,
            })
        };
        let given = field
            .shown
            .split('.')
            .fold(spec, |block, name| &block[name]);
        let value = convert(given).map_err(|error| invalid(field.shown, error.to_string()))?;
        let is_omitted = field.is_recent && convert(&Value::Null).is_ok_and(|unset| unset == value);
        config.set(field.api, (!is_omitted).then_some(value));
    }
    Ok(config)
}

fn set_limits(config: &mut Config, stream: &Stream) -> Result<(), Invalid> {
    let spec = &stream.spec;
    let limits = spec.limits.clone().unwrap_or_default();
    long_enough("limits.maxAge", limits.max_age)?;
    long_enough("duplicateWindow", spec.duplicate_window)?;
    let max_age = limits.max_age.filter(|age| !age.is_zero());
    let window = spec
        .duplicate_window
        .unwrap_or_else(|| default_duplicate_window(max_age));
    if max_age.is_some_and(|age| window > age) {
        let message = "must not exceed limits.maxAge; shorten it or raise maxAge";
        return Err(invalid("duplicateWindow", message));
    }
    message_bytes("limits.maxMessageSize", limits.max_message_size)?;
    config.set("duplicate_window", window.as_nanos());
    let consumers = spec.consumer_limits.clone().unwrap_or_default();
    config.set(
        "consumer_limits",
        json!({
            "inactive_threshold": nanos(consumers.inactive_threshold),
            "max_ack_pending": consumers.max_ack_pending.unwrap_or_default(),
        }),
    );
    Ok(())
}

fn set_rewrites(config: &mut Config, stream: &Stream) {
    let transform = stream.spec.subject_transform.as_ref().map(transform);
    config.set("subject_transform", transform);
    config.set("republish", republish(stream.spec.republish.as_ref()));
}

fn transform(transform: &SubjectTransform) -> Value {
    json!({
        "src": transform.source.as_deref().unwrap_or(">"),
        "dest": transform.destination,
    })
}

fn source(source: &StreamSource) -> Value {
    let transforms = source.subject_transforms.iter().map(transform);
    let mut config = json!({
        "name": source.name,
        "opt_start_seq": source.start_sequence.unwrap_or_default(),
        "opt_start_time": source.start_time.as_ref().map(|time| time.0.to_string()),
        "filter_subject": source.filter_subject.as_deref().unwrap_or_default(),
        "subject_transforms": transforms.collect::<Vec<Value>>(),
        "external": external(source.domain.as_deref(), source.external.as_ref()),
    });
    // Older servers reject this field, so it is sent only when set.
    if let Some(consumer) = &source.consumer {
        config["consumer"] = json!({
            "name": consumer.name,
            "deliver_subject": consumer.deliver_subject,
        });
    }
    config
}

pub(super) fn external(domain: Option<&str>, external: Option<&External>) -> Value {
    if let Some(domain) = domain {
        return json!({ "api": format!("$JS.{domain}.API"), "deliver": "" });
    }
    external.map_or(Value::Null, |external| {
        json!({
            "api": external.api_prefix,
            "deliver": external.deliver_prefix.as_deref().unwrap_or_default(),
        })
    })
}

pub(super) fn republish(republish: Option<&Republish>) -> Value {
    republish.map_or(Value::Null, |republish| {
        json!({
            "src": republish.source.as_deref().unwrap_or(">"),
            "dest": republish.destination,
            "headers_only": republish.headers_only,
        })
    })
}

pub(super) fn placement(placement: Option<&Placement>) -> Value {
    match placement {
        Some(placement) if placement.cluster.is_some() || !placement.tags.is_empty() => json!({
            "cluster": placement.cluster.as_deref().unwrap_or_default(),
            "tags": placement.tags,
        }),
        _ => Value::Null,
    }
}

/// The default is omitted, because older servers do not know the field.
pub(super) fn compression(compression: Compression) -> Option<&'static str> {
    match compression {
        Compression::None => None,
        Compression::S2 => Some("s2"),
    }
}

pub(super) fn storage(storage: Storage) -> &'static str {
    match storage {
        Storage::File => "file",
        Storage::Memory => "memory",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_plain_field_survives_an_export_and_an_apply() {
        for field in STREAM_FIELDS {
            let value = match (field.api, field.unit) {
                ("first_seq", _) => continue,
                ("retention", _) => json!("workqueue"),
                ("storage", _) => json!("memory"),
                ("discard", _) => json!("new"),
                ("compression", _) => json!("s2"),
                ("persist_mode", _) => json!("async"),
                (_, Unit::Text | Unit::Choice) => json!("some_text"),
                (_, Unit::Flag | Unit::Inverse) => json!(true),
                (_, Unit::Count | Unit::Limit) => json!(3),
                (_, Unit::Bytes | Unit::Nanos) => json!(1_234_567_891),
                _ => continue,
            };
            let spec = crate::export::spec::stream(&json!({field.api: value}));
            let stream = Stream::new("s", serde_json::from_value(spec.into()).unwrap());
            assert_eq!(config(&stream).unwrap().0[field.api], value, "{field:?}");
        }
    }
}
