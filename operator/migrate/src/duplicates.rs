//! Warns of message IDs that a move drops from a stream's duplicate window.
//!
//! The target learns IDs from the messages that it gets. No API or backup has the IDs of removed messages.

use client::StreamInfo;
use jetstream_api::timestamp::Timestamp;

use crate::config;

/// For the plan. A stream that removes consumed messages gets it even while idle, because the cut-over may come later.
pub fn note(stream: &StreamInfo) -> Option<&'static str> {
    let is_at_risk = !stream.has_limits_retention() || may_have_removed_within_window(stream);
    (takes_ids(stream) && is_at_risk).then_some(
        "the Nats-Msg-Id of a consumed or removed message cannot be moved, so a retry could be stored again: \
         to prevent that, let its publishers finish their retries and stop them for the cut-over",
    )
}

/// For a source whose subjects have moved.
pub fn warning(stream: &StreamInfo) -> Option<String> {
    (takes_ids(stream) && may_have_removed_within_window(stream)).then(|| {
        format!(
            "warning: the target may lack the Nats-Msg-Id of consumed or removed messages that were published \
             between {} and {}, and would store their retries again",
            window_start(stream),
            stream.state.last_ts
        )
    })
}

/// The clients of buckets and object stores set no IDs.
fn takes_ids(stream: &StreamInfo) -> bool {
    let is_of_bucket = |subject: &str| subject.starts_with("$KV.") || subject.starts_with("$O.");
    let original = config::unfenced(stream);
    stream.config.duplicate_window_ns > 0
        && !stream.config.sealed
        && !config::subjects(&original).all(is_of_bucket)
}

fn window_start(stream: &StreamInfo) -> Timestamp {
    Timestamp(
        stream
            .ts
            .0
            .saturating_sub(stream.config.duplicate_window_ns),
    )
}

fn may_have_removed_within_window(stream: &StreamInfo) -> bool {
    let (state, start) = (&stream.state, window_start(stream));
    // If the first message is older than the window, so are those that were removed before it.
    let first_seq = match state.messages > 0 && state.first_ts <= start {
        true => state.first_seq,
        false => stream.config.first_seq.max(1),
    };
    state.last_ts > start && (state.last_seq + 1).saturating_sub(first_seq) > state.messages
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_removal_within_the_window_is_reported() {
        // Message N of 5 was stored at time N, and bit N - 1 is set if the stream still holds it.
        for (bits, now) in (0..32).flat_map(|bits| (5..10).map(move |now| (bits, now))) {
            let (held, removed): (Vec<i64>, Vec<i64>) =
                (1..=5_i64).partition(|seq| bits & (1 << (seq - 1)) != 0_i32);
            let mut stream = StreamInfo {
                config: json!({"name": "S", "subjects": ["s"], "duplicate_window": 3}).into(),
                ts: Timestamp(now),
                ..StreamInfo::default()
            };
            let first = held.first().copied();
            stream.state.messages = held.len() as u64;
            stream.state.first_seq = first.unwrap_or(6).unsigned_abs();
            stream.state.first_ts = first.map(Timestamp).unwrap_or_default();
            (stream.state.last_seq, stream.state.last_ts) = (5, Timestamp(5));
            let is_only_trimmed = removed.last() < held.first() && first <= Some(now - 3);
            if removed.iter().any(|time| *time > now - 3) {
                assert!(warning(&stream).is_some(), "{held:?} at {now}");
            } else if removed.is_empty() || is_only_trimmed || now >= 8 {
                assert_eq!(warning(&stream), None, "{held:?} at {now}");
            }
        }
    }
}
