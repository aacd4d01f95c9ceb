//! The options of `jetstream` that it reads only when it starts.

use super::{Field, Meaning, Reload, Row, Section, show};
use crate::options::SyncInterval;
use crate::read::Reader;
use crate::read::read_tpm;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::JetStream,
        names: &["domain"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("JetStream domain of this server."),
        field: field!(jetstream.domain, Reader::text),
        reload: Reload::Fixed("JetStreamDomain", |options| {
            show::text(&options.jetstream.domain)
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["unique_tag"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "Tag prefix, such as `az:`, in which the servers of a stream's replicas must differ.",
        ),
        field: field!(jetstream.unique_tag, Reader::unique_tag),
        reload: Reload::Fixed("JetStreamUniqueTag", |options| {
            show::text(&options.jetstream.unique_tag)
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["extension_hint"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "For a leafnode that shares its hub's system account and domain. `will_extend`: create no stream before joining the hub. `no_extend`: never join it. On a hub server without JetStream or a domain, `will_extend` lets leafnodes join through it.",
        ),
        field: field!(jetstream.extension_hint, Reader::extension_hint),
        reload: Reload::Fixed("JetStreamExtHint", |options| {
            show::text(&options.jetstream.extension_hint)
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["strict"],
        kind: "boolean",
        default: "`true`",
        meaning: Meaning::Supported("Reject API requests with unknown fields."),
        field: field!(jetstream.strict, Reader::boolean),
        reload: Reload::Fixed("NoJetStreamStrict", |options| {
            (!options.jetstream.strict).to_string()
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["sync_interval", "sync"],
        kind: "duration or `always`",
        default: "`always`",
        meaning: Meaning::Supported(
            "When the write-ahead log is fsynced. With an interval, a power failure can lose acknowledged messages.",
        ),
        field: field!(jetstream.sync_interval, Reader::sync),
        reload: Reload::Fixed("SyncInterval", |options| {
            match options.jetstream.sync_interval {
                SyncInterval::Unset => "unset".to_owned(),
                SyncInterval::Always => "always".to_owned(),
                SyncInterval::Every(interval) => show::duration(interval),
            }
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["encryption_key", "key", "ek"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Key for encryption at rest."),
        field: field!(jetstream.encryption_key, Reader::text),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::JetStream,
        names: &["prev_encryption_key", "prev_key", "prev_ek"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Previous encryption key, during a key rotation."),
        field: field!(jetstream.previous_encryption_key, Reader::text),
        // Only a start looks for data of the previous key.
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["cipher"],
        kind: "string",
        default: "`chacha`",
        meaning: Meaning::Supported(
            "Cipher for encryption at rest: `chacha` (or `chachapoly`) or `aes`.",
        ),
        field: field!(jetstream.cipher, Reader::cipher),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::JetStream,
        names: &["import"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported(
            "[Imports](../migrate/import.md) the streams that nats-server has left in `store_dir`. Weir only.",
        ),
        field: field!(jetstream.import, Reader::boolean),
        // The options of an import only matter at a start, and are removed once it is done.
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["import_dry_run"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Logs the plan of an import, and exits. Weir only."),
        field: field!(jetstream.import_dry_run, Reader::boolean),
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["import_skip"],
        kind: "strings",
        default: "",
        meaning: Meaning::Supported(
            "What the import [leaves out](../migrate/import.md#on-the-same-volumes), such as `ACCOUNT/STREAM`. Weir only.",
        ),
        field: field!(jetstream.import_skip, Reader::strings),
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["max_rtt"],
        kind: "duration",
        default: r#"`"375ms"`"#,
        meaning: Meaning::Supported(
            "Longest round-trip time between servers. A higher value slows failover. Weir only.",
        ),
        field: field!(jetstream.max_rtt, Reader::duration_string),
        reload: Reload::Fixed("JetStreamMaxRtt", |options| {
            show::or_unset(options.jetstream.max_rtt.map(show::duration))
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["max_buffered_msgs"],
        kind: "integer",
        default: "`100000`",
        meaning: Meaning::Supported(
            "Publishes that may be queued for a stream that has stalled. A low value also pauses publishers sooner.",
        ),
        field: field!(jetstream.max_buffered_messages, Reader::nonzero::<u64>),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::JetStream,
        names: &["max_buffered_size"],
        kind: "size",
        default: "`128MB`",
        meaning: Meaning::Supported(
            "The same in bytes. Publishers are paused at this size, or at 16 MiB if that is less.",
        ),
        field: field!(jetstream.max_buffered_bytes, Reader::nonzero_size),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::JetStream,
        names: &["max_outstanding_catchup"],
        kind: "size",
        default: "",
        meaning: Meaning::Ignored("Bytes in flight to replicas that are catching up."),
        field: field!(
            jetstream.max_outstanding_catchup_bytes,
            Reader::nonzero_size
        ),
        reload: Reload::Fixed("JetStreamMaxCatchup", |options| {
            options.jetstream.max_outstanding_catchup_bytes.to_string()
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["request_queue_limit"],
        kind: "integer",
        default: "`10000`",
        meaning: Meaning::Supported(
            "API requests that may be queued for one stream or for the rest of an account.",
        ),
        field: field!(jetstream.request_queue_limit, Reader::nonzero::<u64>),
        reload: Reload::Fixed("JetStreamRequestQueueLimit", |options| {
            options.jetstream.request_queue_limit.to_string()
        }),
    },
    Row {
        section: Section::JetStream,
        names: &["info_queue_limit"],
        kind: "integer",
        default: "",
        meaning: Meaning::Ignored(
            "Separate queue limit for info requests. `request_queue_limit` covers all requests.",
        ),
        field: field!(jetstream.info_queue_limit, Reader::nonzero::<u64>),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::JetStream,
        names: &["max_concurrent_io"],
        kind: "integer",
        default: "",
        meaning: Meaning::Ignored("Concurrent disk operations, from 4 to 8192."),
        field: field!(jetstream.max_concurrent_io, Reader::concurrent_io),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::JetStream,
        names: &["meta_compact"],
        kind: "integer",
        default: "",
        meaning: Meaning::Ignored("Entries after which the meta log is compacted."),
        field: field!(jetstream.meta_compact, Reader::meta_compact),
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["meta_compact_size"],
        kind: "size",
        default: "",
        meaning: Meaning::Ignored("Bytes after which the meta log is compacted."),
        field: field!(jetstream.meta_compact_bytes, Reader::nonzero_size),
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["meta_compact_sync"],
        kind: "boolean",
        default: "",
        meaning: Meaning::Ignored("Compact the meta log synchronously."),
        field: field!(jetstream.meta_compact_sync, Reader::boolean),
        reload: Reload::Silent,
    },
    Row {
        section: Section::JetStream,
        names: &["tpm"],
        kind: "block",
        default: "",
        meaning: Meaning::Unsupported("Keep the encryption key in a TPM."),
        field: Field::NONE.read_by(read_tpm),
        reload: Reload::Indirect,
    },
];
