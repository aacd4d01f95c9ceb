//! Copies a stream by passing a backup from the source straight into a restore on the target.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use futures::StreamExt as _;
use serde_json::{Value, json};

use crate::Migration;
use crate::cutover::outcome_unknown;
use crate::endpoint::parse;
use crate::model::{State, Stream};
use crate::progress::Progress;

const CHUNK_BYTES: usize = 128 * 1024;
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// nats-server does all its work after the last chunk.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the state of the source before the backup, and that of the restored stream.
pub async fn transfer(
    migration: &Migration,
    original: &Stream,
    config: &Value,
) -> Result<(State, State)> {
    let Migration { source, target, .. } = migration;
    let name = original.name();
    // The restore comes first: the source does not wait long for its chunks to be taken.
    let state = json!({"messages": original.state.messages, "bytes": original.state.bytes});
    let body = json!({"config": config, "state": state});
    let restore: Value = target
        .call_once(&format!("STREAM.RESTORE.{name}"), &body)
        .await?;
    let to = restore["deliver_subject"]
        .as_str()
        .context("the restore has no subject")?;

    let inbox = source.client.new_inbox();
    let mut chunks = source.client.subscribe(inbox.clone()).await?;
    let chunk_size = CHUNK_BYTES.min(target.client.max_payload());
    let body = json!({"deliver_subject": inbox, "chunk_size": chunk_size});
    let before: Stream = source
        .call_once(&format!("STREAM.SNAPSHOT.{name}"), &body)
        .await?;

    // Backups are compressed, so this usually ends early.
    let mut progress = Progress::new(name, "copying", before.state.bytes, "bytes");
    let mut sent = 0;
    loop {
        let next = tokio::time::timeout(SILENCE_MAX, chunks.next()).await;
        let chunk = next
            .ok()
            .flatten()
            .context("the source stopped sending its backup")?;
        if chunk.payload.is_empty() {
            if let Some(status) = chunk.status.filter(|status| !status.is_success()) {
                bail!(
                    "the source aborted its backup: {status} {}",
                    chunk.description.unwrap_or_default()
                );
            }
            break;
        }
        sent += chunk.payload.len() as u64;
        let answer = target.client.request(to.to_owned(), chunk.payload).await;
        let answer = answer.context("the target stopped taking the backup")?;
        if !answer.payload.is_empty() {
            parse::<Value>(&answer.payload).context("the target refused the backup")?;
        }
        if let Some(reply) = chunk.reply {
            source.client.publish(reply, Bytes::new()).await?;
        }
        progress.set(sent);
    }
    let end = async_nats::Request::new().timeout(Some(COMPLETION_TIMEOUT));
    let answer = target.client.send_request(to.to_owned(), end).await;
    let answer = answer.map_err(|error| outcome_unknown(error.into()))?;
    let copy: Stream = parse(&answer.payload).context("the target refused the backup")?;
    Ok((before.state, copy.state))
}
