//! The fields of the streams that hold buckets and objects.

use super::{Field, STREAM_FIELDS};

/// A stream's field under another name. A name with spaces describes a setting that the spec has no field for.
const fn renamed(api: &str, shown: &'static str) -> Field {
    let mut row = 0;
    // Strings have no `==` in constants. An unknown field fails to compile.
    while !STREAM_FIELDS[row].api.eq_ignore_ascii_case(api) {
        row += 1;
    }
    Field {
        shown,
        ..STREAM_FIELDS[row]
    }
}

pub(crate) const BUCKET_FIELDS: &[Field] = &[
    renamed("description", "description"),
    renamed("subjects", "subjects of the bucket"),
    renamed("retention", "retention of the bucket"),
    renamed("storage", "storage"),
    renamed("num_replicas", "replicas"),
    renamed("placement", "placement"),
    renamed("max_consumers", "consumers of the bucket"),
    renamed("max_msgs", "messages of the bucket"),
    renamed("max_bytes", "maxBytes"),
    renamed("max_age", "ttl"),
    renamed("max_msg_size", "maxValueSize"),
    renamed("max_msgs_per_subject", "history"),
    renamed("discard", "discard policy of the bucket"),
    renamed("duplicate_window", "duplicate window of the bucket"),
    renamed("deny_delete", "deletion from the bucket"),
    renamed("deny_purge", "purging of the bucket"),
    renamed("allow_direct", "direct access to the bucket"),
    renamed("allow_rollup_hdrs", "rollup of the bucket"),
    renamed("allow_msg_ttl", "limitMarkerTTL (permission)"),
    renamed("subject_delete_marker_ttl", "limitMarkerTTL"),
    renamed("republish", "republish"),
    renamed("compression", "compression"),
    renamed("mirror_direct", "direct access to mirrors"),
    renamed("mirror", "mirror"),
    renamed("sources", "sources"),
    renamed("metadata", "metadata"),
];

pub(crate) const OBJECT_STORE_FIELDS: &[Field] = &[
    renamed("description", "description"),
    renamed("subjects", "subjects of the store"),
    renamed("retention", "retention of the store"),
    renamed("storage", "storage"),
    renamed("num_replicas", "replicas"),
    renamed("placement", "placement"),
    renamed("max_msgs", "messages of the store"),
    renamed("max_bytes", "maxBytes"),
    renamed("max_age", "ttl"),
    renamed("discard", "discard policy of the store"),
    renamed("deny_delete", "deletion from the store"),
    renamed("deny_purge", "purging of the store"),
    renamed("allow_direct", "direct access to the store"),
    renamed("allow_rollup_hdrs", "rollup of the store"),
    renamed("compression", "compression"),
    renamed("metadata", "metadata"),
];
