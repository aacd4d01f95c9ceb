//! Changes that would remove messages, or copies of them.

#[cfg(test)]
mod tests;

use api::FieldDiff;
use client::{ConsumerInfo, StreamInfo, StreamState};
use data_encoding::HEXLOWER;
use jetstream_api::config::Retention;
use jetstream_api::keys::DEAD_LETTER_STREAM;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::config::Difference;
use crate::permit::Loss;
use crate::validate::{Address, ValidatedAsset};

/// The length of the hash that distinguishes the changes of one resource.
const NAME_BYTES: usize = 4;

/// The message statistics of a stream or consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Contents {
    /// For a consumer, the messages that it has yet to deliver or that are unacknowledged.
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) subjects: u64,
    /// When the oldest message was stored, in Unix nanoseconds.
    pub(crate) first_time_ns: Option<i128>,
    pub(crate) unacknowledged: u64,
    /// The dead letters that a consumer has yet to copy.
    pub(crate) dead_letters: u64,
    /// Whether a consumer has delivered anything.
    pub(crate) has_position: bool,
}

impl Contents {
    pub(crate) fn of_stream(state: &StreamState) -> Contents {
        Contents {
            messages: state.messages,
            bytes: state.bytes,
            subjects: state.num_subjects,
            first_time_ns: (!state.first_ts.is_unset()).then_some(state.first_ts.0.into()),
            ..Contents::default()
        }
    }

    pub(crate) fn of_consumer(info: &ConsumerInfo) -> Contents {
        Contents {
            messages: info.num_pending.saturating_add(info.num_ack_pending),
            unacknowledged: info.num_ack_pending,
            dead_letters: info.dead_letter.as_ref().map_or(0, |it| it.pending),
            has_position: info.delivered.consumer_seq > 0,
            ..Contents::default()
        }
    }

    /// An interest stream keeps the messages that reached a consumer's `max_deliver`, but the consumer's info does not count them.
    /// If the stream has any message that the consumer has passed, this assumes the worst case.
    pub(crate) fn add_exhausted(&mut self, consumer: &ConsumerInfo, stream: &StreamInfo) {
        if stream.config.retention == Retention::Interest
            && consumer.config.max_deliver > 0
            && stream.state.first_seq <= consumer.delivered.stream_seq
        {
            self.messages = self.messages.max(stream.state.messages);
        }
    }
}

/// Decides from a difference, the contents and the time in Unix nanoseconds whether applying the difference loses something.
type Rule = fn(&Difference, &Contents, i128) -> bool;

/// What applying the differences would lose now.
pub(super) fn find(
    address: &Address,
    differences: &[Difference],
    contents: &Contents,
    now_ns: i128,
) -> Loss {
    let (rule_of, effect): (fn(&str) -> Option<Rule>, _) = match address {
        Address::Stream(_) => (stream_rule, "deletes messages"),
        Address::Consumer { .. } => (
            consumer_rule,
            "can drop the consumer's outstanding messages or its position",
        ),
    };
    let loses = |found: &&Difference| {
        rule_of(found.field.api).is_some_and(|rule| rule(found, contents, now_ns))
    };
    let describe = |found: &Difference| {
        let effect = match found.field.api {
            "num_replicas" => "removes copies of the messages",
            _ => effect,
        };
        let FieldDiff {
            field,
            observed,
            desired,
        } = found.shown();
        format!("changing {field} from {observed} to {desired} {effect}")
    };
    // One approval covers all differences, so every loss is named.
    let losses = Vec::from_iter(differences.iter().filter(loses).map(describe));
    match losses.is_empty() {
        true => Loss::Nothing,
        false => Loss::Unrequested(losses.join(", and ")),
    }
}

/// The name with which a user approves a change. It covers all differences and one generation of the resource.
/// It begins with letters, so that YAML parses it as a string.
pub(super) fn name_of_change(desired: &ValidatedAsset, differences: &[Difference]) -> String {
    let shown: Vec<FieldDiff> = differences.iter().map(Difference::shown).collect();
    let change = json!([desired.id.to_string(), desired.approval.generation, shown]);
    let hash = Sha256::digest(change.to_string());
    format!("loss-{}", HEXLOWER.encode(&hash[..NAME_BYTES]))
}

fn stream_rule(field: &str) -> Option<Rule> {
    Some(match field {
        // Also while the stream is empty, as a work queue often is.
        "num_replicas" => |found, _, _| is_lowered(found),
        "max_msgs" => |found, contents, _| exceeds(contents.messages, found),
        "max_bytes" => |found, contents, _| exceeds(contents.bytes, found),
        // Assume the worst case: one subject has all messages, except one for each other subject.
        "max_msgs_per_subject" => |found, contents, _| {
            let others = contents.subjects.saturating_sub(1);
            is_lowered(found) && exceeds(contents.messages.saturating_sub(others), found)
        },
        "max_age" => |found, contents, now_ns| {
            // Messages of unknown age may be older than any limit.
            let age = contents
                .first_time_ns
                .map_or(Some(u64::MAX), |first| u64::try_from(now_ns - first).ok());
            contents.messages > 0 && age.is_some_and(|age| exceeds(age, found))
        },
        // Interest retention would delete the messages that no consumer is interested in.
        "retention" => |found, contents, _| contents.messages > 0 && found.desired == "interest",
        _ => return None,
    })
}

fn consumer_rule(field: &str) -> Option<Rule> {
    Some(match field {
        // An interest stream deletes the messages that no longer match. On any other, the consumer can move past them.
        "filter_subjects" => |found, contents, _| {
            let desired = filters(&found.desired);
            let is_kept = |old: &&str| {
                desired
                    .iter()
                    .any(|new| subject::is_subset(old.as_bytes(), new.as_bytes()))
            };
            contents.messages > 0 && !filters(&found.observed).iter().all(is_kept)
        },
        "max_deliver" => |found, contents, _| contents.unacknowledged > 0 && is_lowered(found),
        // The server deletes an idle consumer.
        "inactive_threshold" => |found, contents, _| {
            (contents.messages > 0 || contents.has_position) && is_lowered(found)
        },
        "metadata" => |found, contents, _| {
            contents.dead_letters > 0 && found.desired[DEAD_LETTER_STREAM].is_null()
        },
        _ => return None,
    })
}

fn filters(list: &Value) -> Vec<&str> {
    match list.as_array().filter(|list| !list.is_empty()) {
        Some(list) => list.iter().filter_map(Value::as_str).collect(),
        None => vec![">"],
    }
}

fn is_lowered(found: &Difference) -> bool {
    exceeds(limit(&found.observed).unwrap_or(u64::MAX), found)
}

fn exceeds(held: u64, found: &Difference) -> bool {
    limit(&found.desired).is_some_and(|limit| held > limit)
}

fn limit(value: &Value) -> Option<u64> {
    value.as_u64().filter(|limit| *limit > 0)
}
