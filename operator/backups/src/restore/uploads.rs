//! Keeps an object's upload from spanning a swap. Its first chunks would be in the safety backup and the rest in the
//! restored store, so it would be acknowledged but unreadable in both.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use client::StoredMessage;
use jetstream_api::timestamp::Timestamp;
use serde_json::Value;

use super::plan::Step;
use crate::account::StreamInfo;
use crate::format::now_ns;

const STREAM_PREFIX: &str = "OBJ_";
/// An upload whose last chunk is older than this has been abandoned.
const PAUSE_MAX_NS: i64 = 10 * 60 * 1_000_000_000;
const UPLOADING: &str = "an object is being uploaded; stop the uploads, and run the restore again. An upload that was abandoned counts for ten minutes";

/// Fails if an object store had a recent chunk when it was `live`, and no later metadata names that chunk's upload.
/// Uploads can overlap, so this reads all recent messages.
pub(super) async fn check_complete(step: &Step<'_>, live: &StreamInfo) -> Result<()> {
    let name = &step.stream.name;
    let Some(bucket) = name.strip_prefix(STREAM_PREFIX) else {
        return Ok(());
    };
    let api = &step.account.api;
    let chunk_prefix = format!("$O.{bucket}.C.");
    let since = Timestamp(now_ns().saturating_sub(PAUSE_MAX_NS));
    let mut unfinished = BTreeSet::new();
    let mut next = api.first_since(name, since).await?;
    while let Some(message) = next.filter(|it| it.seq <= live.state.last_seq) {
        if let Some(upload) = message.subject.strip_prefix(&chunk_prefix) {
            unfinished.insert(upload.to_owned());
        } else if let Some(upload) = completed_upload(&message) {
            unfinished.remove(&upload);
        }
        next = api.first_from(name, message.seq + 1).await?;
    }
    ensure!(unfinished.is_empty(), UPLOADING);
    Ok(())
}

/// The upload that an object's metadata completes, as the last token of its chunks' subject.
fn completed_upload(message: &StoredMessage) -> Option<String> {
    let metadata: Value = serde_json::from_slice(&message.payload().ok()?).ok()?;
    metadata["nuid"].as_str().map(str::to_owned)
}

/// Fails if an object store was written to between `live` and its freeze at `frozen_seq`.
pub(super) fn check_idle(step: &Step<'_>, live: &StreamInfo, frozen_seq: u64) -> Result<()> {
    let is_object_store = step.stream.name.starts_with(STREAM_PREFIX);
    ensure!(
        !is_object_store || frozen_seq == live.state.last_seq,
        UPLOADING
    );
    Ok(())
}
