//! Keeps an object's upload from spanning a swap. Its first chunks would be in the safety backup and the rest in the
//! restored store, so it would be acknowledged but unreadable in both.

use anyhow::{Result, ensure};

use super::plan::Step;
use crate::account::StreamInfo;
use crate::format::now_ns;

const STREAM_PREFIX: &str = "OBJ_";
/// An upload whose last chunk is older than this has been abandoned.
const PAUSE_MAX_NS: i64 = 10 * 60 * 1_000_000_000;
const UPLOADING: &str = "an object is being uploaded; stop the uploads, and run the restore again. An upload that was abandoned counts for ten minutes, or until another one completes";

/// Fails if an object store ended with a recent chunk when it was `live`. A complete object ends with its metadata.
pub(super) async fn check_complete(step: &Step<'_>, live: &StreamInfo) -> Result<()> {
    let name = &step.stream.name;
    let Some(bucket) = name.strip_prefix(STREAM_PREFIX) else {
        return Ok(());
    };
    if now_ns().saturating_sub(live.state.last_ts.0) > PAUSE_MAX_NS {
        return Ok(());
    }
    let chunks = format!("$O.{bucket}.C.>");
    let api = &step.account.api;
    let chunk = api
        .first_matching(name, &chunks, live.state.last_seq)
        .await?;
    ensure!(chunk.is_none(), UPLOADING);
    Ok(())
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
