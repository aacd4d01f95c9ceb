//! `limits`, within `jetstream`.

use super::{Field, Meaning, Part, Reload, Row, Section, read_block};
use crate::read::Reader;

const CHANGED: Reload = Reload::Named(Part::JetStream, "JetStream limits");

pub const ROWS: &[Row] = &[
    Row {
        section: Section::JetStream,
        names: &["limits"],
        kind: "{JetStream limits}",
        default: "",
        meaning: Meaning::Supported("Limits on streams and consumers."),
        field: Field::NONE.read_by(|reader, entry, options| {
            read_block(reader, entry, Section::JetStreamLimits, options)
        }),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::JetStreamLimits,
        names: &["max_ack_pending"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported("Highest `max_ack_pending` of a consumer."),
        field: field!(jetstream.limits.max_ack_pending, Reader::positive_limit),
        reload: CHANGED,
    },
    Row {
        section: Section::JetStreamLimits,
        names: &["max_request_batch"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported("Largest batch of a pull request."),
        field: field!(jetstream.limits.max_request_batch, Reader::positive_limit),
        reload: CHANGED,
    },
    Row {
        section: Section::JetStreamLimits,
        names: &["max_ha_assets"],
        kind: "integer",
        default: "unlimited",
        meaning: Meaning::Supported("Replicated streams on this server."),
        field: field!(jetstream.limits.max_ha_assets, Reader::positive_limit),
        reload: CHANGED,
    },
    Row {
        section: Section::JetStreamLimits,
        names: &["default_max_consumers"],
        kind: "integer",
        default: "`1000`",
        meaning: Meaning::Supported(
            "Consumers of a stream that sets no limit itself. Negative means unlimited.",
        ),
        field: field!(
            jetstream.limits.default_max_consumers,
            Reader::default_max_consumers
        ),
        reload: CHANGED,
    },
    Row {
        section: Section::JetStreamLimits,
        names: &["duplicate_window"],
        kind: "duration",
        default: "unlimited",
        meaning: Meaning::Supported("Longest duplicate window of a stream."),
        field: field!(jetstream.limits.duplicate_window, Reader::duration_string),
        reload: CHANGED,
    },
    Row {
        section: Section::JetStreamLimits,
        names: &["batch"],
        kind: "{Batch limits}",
        default: "",
        meaning: Meaning::Supported("Limits on atomic and fast batch publishing."),
        field: Field::NONE.read_by(|reader, entry, options| {
            read_block(reader, entry, Section::BatchLimits, options)
        }),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::BatchLimits,
        names: &["max_inflight_per_stream"],
        kind: "integer",
        default: "50 atomic, 1000 fast",
        meaning: Meaning::Supported("Open batches per stream."),
        field: field!(
            jetstream.limits.batch.max_inflight_per_stream,
            Reader::nonzero::<u64>
        ),
        reload: CHANGED,
    },
    Row {
        section: Section::BatchLimits,
        names: &["max_inflight_total"],
        kind: "integer",
        default: "1000 atomic, 50000 fast",
        meaning: Meaning::Supported("Open batches on this server."),
        field: field!(
            jetstream.limits.batch.max_inflight_total,
            Reader::nonzero::<u64>
        ),
        reload: CHANGED,
    },
    Row {
        section: Section::BatchLimits,
        names: &["max_msgs"],
        kind: "integer",
        default: "`1000`",
        meaning: Meaning::Supported("Messages in an atomic batch. Capped at 100000."),
        field: field!(jetstream.limits.batch.max_messages, Reader::nonzero::<u64>),
        reload: CHANGED,
    },
    Row {
        section: Section::BatchLimits,
        names: &["timeout"],
        kind: "duration",
        default: r#"`"10s"`"#,
        meaning: Meaning::Supported("Idle time after which a batch is abandoned."),
        field: field!(
            jetstream.limits.batch.timeout,
            Reader::nonzero_duration_string
        ),
        reload: CHANGED,
    },
];
