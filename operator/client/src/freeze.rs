//! Freezes a live stream for its [staged](crate::snapshot::Upload::stage) replacement.
//!
//! The stream then accepts no write until the replacement has taken its place or has been discarded. The server discards
//! it after a minute.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{Endpoint, StreamInfo, code, codes};

#[derive(Deserialize)]
struct Frozen {
    last_seq: u64,
}

/// Freezes the stream, or confirms that it is frozen. Returns its last sequence.
pub async fn begin(endpoint: &Endpoint, staged: &StreamInfo) -> Result<u64> {
    let frozen: Frozen = endpoint.call(&call(staged), &body(staged)).await?;
    Ok(frozen.last_seq)
}

/// Discards the replacement, which ends the freeze. It has no effect after the swap.
pub async fn cancel(endpoint: &Endpoint, staged: &StreamInfo) -> Result<()> {
    let mut body = body(staged);
    body["cancel"] = true.into();
    endpoint.act(&call(staged), &body).await
}

/// The server's refusal, if it cannot freeze streams. This changes nothing.
pub async fn refusal(endpoint: &Endpoint, live: &StreamInfo) -> Result<Option<anyhow::Error>> {
    // No replacement has the live stream's creation time.
    let Err(error) = endpoint.act(&call(live), &body(live)).await else {
        return Ok(None);
    };
    match code(&error) {
        Some(codes::RESTORE_FAILED | codes::STREAM_NOT_FOUND) => Ok(None),
        Some(
            codes::BAD_REQUEST
            | codes::INVALID_JSON
            | codes::INVALID_DELIVER_SUBJECT
            | codes::SNAPSHOT_FAILED,
        ) => Ok(Some(error)),
        _ => Err(error),
    }
}

fn call(stream: &StreamInfo) -> String {
    format!("STREAM.SNAPSHOT.{}", stream.name())
}

fn body(staged: &StreamInfo) -> Value {
    json!({"weir_freeze_for": staged.created})
}
