//! Copies a stream by passing a backup from the source straight into a restore on the target.

use anyhow::Result;
use client::progress::Progress;
use client::snapshot::{Download, Upload};
use client::{StreamInfo, StreamState};
use serde_json::{Value, json};

use crate::Migration;
use crate::outcome::unknown_unless_refused;

/// Returns the state of the source before the backup, and that of the restored stream.
pub async fn transfer(
    migration: &Migration,
    original: &StreamInfo,
    config: &Value,
    chunk_bytes: usize,
) -> Result<(StreamState, StreamState)> {
    let Migration { source, target, .. } = migration;
    let name = original.name();
    // The restore comes first: the source does not wait long for its chunks to be taken.
    let state = json!({"messages": original.state.messages, "bytes": original.state.bytes});
    let upload = Upload::begin(target, name, config, &state).await?;
    let options = json!({"chunk_size": chunk_bytes});
    let (before, mut download) = Download::begin(source, name, options).await?;

    // Backups are compressed, so this usually ends early.
    let mut progress = Progress::new(name, "copying", before.state.bytes, "bytes");
    let mut sent = 0;
    while let Some(chunk) = download.next_chunk().await? {
        sent += chunk.len() as u64;
        // Servers have a smallest chunk size.
        for part in chunk.chunks(chunk_bytes) {
            upload.send(chunk.slice_ref(part)).await?;
        }
        progress.set(sent);
    }
    let copy = upload.finish().await.map_err(unknown_unless_refused)?;
    Ok((before.state, copy.state))
}
