//! The table of a stream's fields, by which the operator and the tools apply, compare, export and copy them.
//!
//! A new flag, number, size, duration or word needs a field in `StreamConfig`, one in `StreamSpec`, and a row here.

use std::sync::LazyLock;

use jetstream_api::config::StreamConfig;
use serde_json::{Value, json};

use self::{Change::*, Copies::*, Unit::*};

/// The order of the rows is that of a resource's differences, from which the names of approvals are derived.
#[rustfmt::skip]
pub const STREAM_FIELDS: &[Field] = &[
    row("description", "description", Text, Free, Both),
    row("subjects", "subjects", Texts, Free, ProofOnly),
    row("retention", "retention", Text, Retention, MirrorOnly),
    row("storage", "storage", Text, Fixed, MirrorOnly),
    row("num_replicas", "replicas", Count, Free, Both),
    row("placement", "placement", Block, Free, Both),
    row("max_consumers", "limits.maxConsumers", Limit, Free, Both),
    row("max_msgs", "limits.maxMessages", Limit, Free, MirrorOnly),
    row("max_bytes", "limits.maxBytes", Bytes, Free, MirrorOnly),
    row("max_age", "limits.maxAge", Nanos, Free, MirrorOnly),
    // The limit may have been lowered since larger messages were stored.
    row("max_msg_size", "limits.maxMessageSize", Bytes, Free, ProofOnly),
    row("max_msgs_per_subject", "limits.maxMessagesPerSubject", Limit, Free, MirrorOnly),
    row("discard", "discard.policy", Text, Free, Neither),
    row("discard_new_per_subject", "discard.perSubject", Flag, Free, Neither),
    row("duplicate_window", "duplicateWindow", Nanos, Free, Both),
    row("no_ack", "acknowledgePublishes", Inverse, Free, Both),
    row("first_seq", "firstSequence", Count, AtCreation, ProofOnly),
    row("sealed", "sealed", Flag, OneWay, Both),
    row("deny_delete", "denyDelete", Flag, OneWay, ProofOnly),
    row("deny_purge", "denyPurge", Flag, OneWay, ProofOnly),
    row("allow_direct", "allow.direct", Flag, Free, Both),
    row("allow_rollup_hdrs", "allow.rollup", Flag, Free, Both),
    row("allow_msg_ttl", "allow.messageTTL", Flag, OneWay, MirrorOnly),
    row("subject_delete_marker_ttl", "subjectDeleteMarkerTTL", Nanos, Free, Neither),
    row("subject_transform", "subjectTransform", Block, Free, ProofOnly),
    row("republish", "republish", Block, Free, ProofOnly),
    row("consumer_limits", "consumerLimits", Block, Free, MirrorOnly),
    row("compression", "compression", Choice, Free, Both).recent(),
    row("persist_mode", "persistMode", Choice, Fixed, Both).recent(),
    row("mirror_direct", "allow.mirrorDirect", Flag, Free, Both),
    row("allow_msg_counter", "allow.counters", Flag, Fixed, Both).recent(),
    row("allow_atomic", "allow.atomicPublish", Flag, Free, ProofOnly).recent(),
    row("allow_batched", "allow.batchPublish", Flag, Free, ProofOnly).recent(),
    row("allow_msg_schedules", "allow.schedules", Flag, OneWay, MirrorOnly).recent(),
    row("mirror", "mirror", Block, OnlyRemoved, Both),
    row("sources", "sources", Blocks, Free, Both),
    row("metadata", "metadata", Labels, Free, Both),
];

/// Describes how one configuration field is compared, displayed and changed.
#[derive(Debug, PartialEq)]
pub struct Field {
    /// The field's name in the JetStream API.
    pub api: &'static str,
    /// The field's name in the resource.
    pub shown: &'static str,
    pub unit: Unit,
    pub change: Change,
    /// The field is sent only when it is set, because older servers reject it.
    pub is_recent: bool,
    pub copies: Copies,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Unit {
    Text,
    Flag,
    /// A flag whose meaning is inverted in the resource.
    Inverse,
    Count,
    /// A number. An absent value, or one below 1, means unlimited.
    Limit,
    /// A size in bytes. An absent value, or one below 1, means unlimited.
    Bytes,
    Nanos,
    /// A list of durations whose order matters.
    NanosList,
    /// A list of strings whose order does not matter.
    Texts,
    Time,
    /// An enum value. An absent value, `none` and `default` are equivalent.
    Choice,
    Block,
    /// A list of objects whose order does not matter.
    Blocks,
    Labels,
}

/// Which changes of a field servers accept.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    Free,
    /// The field is immutable.
    Fixed,
    /// The field cannot change from `true` back to `false`.
    OneWay,
    /// The field can only be removed.
    OnlyRemoved,
    /// The field applies only at creation, so later differences are ignored.
    AtCreation,
    /// The field cannot change to or from `workqueue`.
    Retention,
}

/// Which temporary copies of a stream keep a field.
///
/// A migration's mirror omits what a mirror cannot have or would apply a second time. It also omits what would refuse
/// the source's deletions when they are repeated on it, or stall it until then. A backup's proof omits what removes or
/// adds messages by itself.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Copies {
    Both,
    MirrorOnly,
    ProofOnly,
    Neither,
}

pub fn is_kept_in_mirror(name: &str) -> bool {
    matches!(copies(name), Both | MirrorOnly)
}

pub fn is_kept_in_proof(name: &str) -> bool {
    matches!(copies(name), Both | ProofOnly)
}

/// The fields of newer servers pass through.
fn copies(name: &str) -> Copies {
    let field = STREAM_FIELDS.iter().find(|field| field.api == name);
    field.map_or(Both, |field| field.copies)
}

/// The word that a stream's enum field has by default. `None` for other fields.
pub fn default_word(field: &Field) -> Option<&'static str> {
    static DEFAULTS: LazyLock<Value> = LazyLock::new(|| json!(StreamConfig::default()));
    let omitted = (field.unit == Choice).then_some("default");
    DEFAULTS[field.api].as_str().or(omitted)
}

const fn row(
    api: &'static str,
    shown: &'static str,
    unit: Unit,
    change: Change,
    copies: Copies,
) -> Field {
    Field {
        api,
        shown,
        unit,
        change,
        is_recent: false,
        copies,
    }
}

impl Field {
    /// A field of a consumer.
    pub const fn new(api: &'static str, shown: &'static str, unit: Unit) -> Field {
        row(api, shown, unit, Free, Both)
    }

    pub const fn change(self, change: Change) -> Field {
        Field { change, ..self }
    }

    const fn recent(mut self) -> Field {
        self.is_recent = true;
        self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_field_of_a_stream_is_classified() {
        // The error about an unknown field lists the known ones.
        let error = serde_json::from_value::<StreamConfig>(json!({"?": 0}))
            .unwrap_err()
            .to_string();
        let declared = BTreeSet::from_iter(error.split('`').skip(3).step_by(2));
        let classified = STREAM_FIELDS.iter().map(|field| field.api).chain(["name"]);
        assert_eq!(declared, classified.collect(), "update STREAM_FIELDS");
    }
}
