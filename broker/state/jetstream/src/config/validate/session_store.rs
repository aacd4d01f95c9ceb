//! The rules for the stream of an MQTT session store, whose records only that store may remove.

use wire::mqtt::{STATE, STREAM};

use super::refuse;
use crate::config::{Retention, StreamConfig};
use crate::error::ApiError;

fn is_session_store(config: &StreamConfig) -> bool {
    config.name == STREAM && config.subjects.iter().any(|it| it == STATE)
}

/// Refuses the settings that would remove sessions, or add foreign records. One that `old` has already may stay, so that the
/// stream can still be moved and gain replicas.
///
/// A new stream may have `max_bytes`, because an account can require it. The store then keeps within that limit.
pub(super) fn check(old: Option<&StreamConfig>, new: &StreamConfig) -> Result<(), ApiError> {
    if !is_session_store(old.unwrap_or(new)) {
        return Ok(());
    }
    let initial = StreamConfig {
        subjects: vec![STATE.to_owned()],
        max_bytes: new.max_bytes,
        ..StreamConfig::default()
    };
    let old = old.unwrap_or(&initial);
    let lowers = |limit: fn(&StreamConfig) -> i64| {
        limit(new) > 0 && (limit(old) <= 0 || limit(new) < limit(old))
    };
    let settings = [
        ("max_age", lowers(|it| it.max_age_ns)),
        ("max_bytes", lowers(|it| it.max_bytes)),
        ("max_msgs", lowers(|it| it.max_msgs)),
        ("max_msgs_per_subject", lowers(|it| it.max_msgs_per_subject)),
        (
            "subject_delete_marker_ttl",
            lowers(|it| it.subject_delete_marker_ttl_ns),
        ),
        (
            "retention",
            new.retention != Retention::Limits && new.retention != old.retention,
        ),
        (
            "subjects",
            new.subjects != initial.subjects && new.subjects != old.subjects,
        ),
        ("sources", new.sources.len() > old.sources.len()),
    ];
    match settings.into_iter().find(|(_, is_harmful)| *is_harmful) {
        Some((setting, _)) => refuse(format_args!(
            "setting {setting} on {STREAM} would lose MQTT sessions; \
             to limit their storage, use the mqtt option max_backlog_bytes"
        )),
        None => Ok(()),
    }
}
