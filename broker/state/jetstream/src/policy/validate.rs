//! Validates a policy by itself, without the streams and consumers that it matches.

use super::Policy;
use crate::config::{
    Context, MAX_NAME_BYTES, StreamConfig, is_valid_name, metadata_bytes, validate_create,
};
use crate::consumer::config::check_settings;
use crate::consumer::{AckPolicy, ConsumerConfig};
use crate::dead_letter::refusal;
use crate::error::ApiError;
use crate::keys;

/// Most bytes of a policy's settings, keys and values together. Each stream or consumer that it matches has a copy.
const MAX_SETTINGS_BYTES: usize = 4096;
const MAX_OWNER_BYTES: usize = 1024;

const STREAM_SETTINGS: &[&str] = &[
    keys::STALE_READS,
    keys::MESSAGE_RATE,
    keys::BYTE_RATE,
    keys::DEAD_LETTERS_FROM,
    keys::DENY_DELETE,
    keys::DENY_PURGE,
    keys::LEASES,
    keys::ARCHIVE_AFTER,
];

/// Checks a policy's name and patterns, and that its settings suit at least one stream or consumer.
pub fn validate(policy: &Policy) -> Result<(), ApiError> {
    check_name("name", &policy.name)?;
    check_name("streams", &policy.streams.replace('*', "_"))?;
    if policy.owner.len() > MAX_OWNER_BYTES {
        return Err(refusal(format!(
            "policy owner exceeds {MAX_OWNER_BYTES} bytes"
        )));
    }
    if metadata_bytes(&policy.settings) > MAX_SETTINGS_BYTES {
        return Err(refusal(format!(
            "policy settings exceed {MAX_SETTINGS_BYTES} bytes"
        )));
    }
    for (key, value) in &policy.settings {
        check_entry(key, value)?;
    }
    if policy.consumers.is_empty() {
        return check_for_streams(policy);
    }
    check_name("consumers", &policy.consumers.replace('*', "_"))?;
    let consumer = ConsumerConfig {
        ack_policy: AckPolicy::Explicit,
        metadata: policy.settings.clone(),
        ..ConsumerConfig::default()
    };
    check_settings(&consumer, None, &StreamConfig::default())
}

fn check_name(field: &str, name: &str) -> Result<(), ApiError> {
    match is_valid_name(name) && name.len() <= MAX_NAME_BYTES {
        true => Ok(()),
        false => Err(refusal(format!(
            r"policy {field} must have 1 to {MAX_NAME_BYTES} bytes, without whitespace, '.', '>', '/' or '\'; only patterns may have '*'"
        ))),
    }
}

fn check_entry(key: &str, value: &str) -> Result<(), ApiError> {
    let is_record =
        keys::POLICY_RECORD.contains(&key) || matches!(key, keys::OWNER | keys::APPLIED);
    let problem = if !keys::is_weir(key) || is_record {
        "is not one of Weir's settings"
    } else if value.is_empty() {
        "has no value"
    } else if matches!(key, keys::DENY_DELETE | keys::DENY_PURGE) && value != "true" {
        "must be true, or be left out"
    } else {
        return Ok(());
    };
    Err(refusal(format!("policy setting {key} {problem}")))
}

fn check_for_streams(policy: &Policy) -> Result<(), ApiError> {
    let mut names = policy.settings.keys();
    if let Some(key) = names.find(|key| !STREAM_SETTINGS.contains(&key.as_str())) {
        return Err(refusal(format!(
            "{key} is not a setting of streams; those are {}. A policy for consumers needs the pattern consumers",
            STREAM_SETTINGS.join(", ")
        )));
    }
    // A bucket with a history of one can have every setting of streams.
    let bucket = StreamConfig {
        name: "KV_sample".to_owned(),
        subjects: vec!["$KV.sample.>".to_owned()],
        max_msgs_per_subject: 1,
        allow_msg_ttl: true,
        metadata: policy.settings.clone(),
        ..StreamConfig::default()
    };
    validate_create(&bucket, &Context::default()).map(drop)
}
