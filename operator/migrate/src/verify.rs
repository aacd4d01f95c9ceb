//! Compares a copy with its source.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use client::progress::Progress;
use client::{Endpoint, StreamInfo, StreamState};
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;

use crate::Migration;
use crate::reader::Reader;

/// Messages whose content is compared after a restore.
const SAMPLES: u64 = 200;
/// Publishes are stopped meanwhile, so the round trips overlap.
const SAMPLES_IN_FLIGHT: usize = 16;
/// By how much the target may expire a message before the source does.
const EXPIRY_SKEW: Duration = Duration::from_secs(1);

/// Compares every message in `range`, which the mirror must have reached, and deletes from the mirror what the source has
/// deleted since. Both may remove messages meanwhile. Returns how many were equal.
pub async fn mirror(migration: &Migration, name: &str, range: RangeInclusive<u64>) -> Result<u64> {
    let Migration { source, target, .. } = migration;
    let (original, copy) = tokio::try_join!(source.stream(name), target.stream(name))?;
    let first_seq = original.state.first_seq.min(copy.state.last_seq + 1).max(1);
    if copy.state.messages > 0 && copy.state.first_seq < first_seq {
        target
            .act(&format!("STREAM.PURGE.{name}"), &json!({"seq": first_seq}))
            .await?;
    }
    let range = first_seq.max(*range.start())..=*range.end();
    if range.is_empty() {
        return Ok(0);
    }
    let (mut originals, mut copies) = tokio::try_join!(
        Reader::open(source, name, range.clone()),
        Reader::open(target, name, range.clone())
    )?;
    let equal = walk(migration, name, &range, &mut originals, &mut copies).await;
    tokio::join!(originals.close(), copies.close());
    equal
}

async fn walk(
    migration: &Migration,
    name: &str,
    range: &RangeInclusive<u64>,
    originals: &mut Reader<'_>,
    copies: &mut Reader<'_>,
) -> Result<u64> {
    let mut progress = Progress::new(
        name,
        "verifying",
        range.end() - range.start() + 1,
        "sequences",
    );
    let mut gone = Gone {
        source: &migration.source,
        name,
        before_seq: 0,
    };
    let mut equal = 0;
    loop {
        if originals.ready.is_empty() || copies.ready.is_empty() {
            tokio::try_join!(originals.fill(), copies.fill())?;
        }
        let fronts = [originals.ready.front(), copies.ready.front()];
        let Some(seq) = fronts
            .into_iter()
            .flatten()
            .map(|message| message.seq)
            .min()
        else {
            return Ok(equal);
        };
        progress.set(seq - range.start());
        let original = originals.ready.pop_front_if(|message| message.seq == seq);
        match (
            original,
            copies.ready.pop_front_if(|message| message.seq == seq),
        ) {
            (Some(original), Some(copy)) => {
                ensure!(
                    original == copy,
                    "message {seq} differs on the target; start again with --undo"
                );
                equal += 1;
            }
            (Some(_), None) => ensure!(
                gone.has_or_expires(seq).await?,
                "message {seq} is missing on the target; start again with --undo, or pass --backup {name}"
            ),
            (None, _) => {
                ensure!(
                    gone.has(seq).await?,
                    "reading the source skipped message {seq}; try again"
                );
                migration.target.delete_message(name, seq).await?;
            }
        }
    }
}

/// Asks the source whether messages are gone, in ascending order, once for each run of them.
struct Gone<'a> {
    source: &'a Endpoint,
    name: &'a str,
    before_seq: u64,
}

impl Gone<'_> {
    async fn has(&mut self, seq: u64) -> Result<bool> {
        if seq >= self.before_seq {
            let next = self.source.first_from(self.name, seq).await?;
            self.before_seq = next.map_or(seq + 1, |next| next.seq);
        }
        Ok(seq < self.before_seq)
    }

    async fn has_or_expires(&mut self, seq: u64) -> Result<bool> {
        if !self.has(seq).await? {
            tokio::time::sleep(EXPIRY_SKEW).await;
        }
        self.has(seq).await
    }
}

/// Checks a restored stream, given the source's state `before` the backup and its own right after the restore. The backup
/// has checksums, and a work queue cannot be read without consuming it, so content is compared by samples.
pub async fn restored(
    migration: &Migration,
    name: &str,
    before: &StreamState,
    copy: &StreamState,
) -> Result<u64> {
    let Migration { source, target, .. } = migration;
    // Acknowledgements and expiry go on, and so may a mirror.
    let after = source.stream(name).await?;
    let lowest = before.messages.min(after.state.messages);
    let grown = after.state.last_seq.saturating_sub(before.last_seq);
    if !(before.last_seq..=after.state.last_seq).contains(&copy.last_seq) && !after.has_origins()
        || copy.last_seq < before.last_seq
        || copy.messages < lowest
        || copy.messages > before.messages + grown && !after.has_origins()
    {
        bail!(
            "the source has {} messages up to sequence {}, but the target {} up to {}",
            after.state.messages,
            after.state.last_seq,
            copy.messages,
            copy.last_seq
        );
    }
    let step = (before.last_seq.saturating_sub(before.first_seq) / SAMPLES).max(1);
    let starts = (before.first_seq..before.last_seq).step_by(usize::try_from(step)?);
    let samples = futures::stream::iter(starts.chain([before.last_seq])).map(|start| async move {
        let original = source.first_from(name, start).await?;
        let Some(original) = original.filter(|original| original.seq <= before.last_seq) else {
            return Ok(None);
        };
        let seq = original.seq;
        match target.first_from(name, seq).await? {
            Some(found) if found.seq == seq => {
                ensure!(found == original, "message {seq} differs on the target");
                Ok(Some(seq))
            }
            _ => {
                let mut gone = Gone {
                    source,
                    name,
                    before_seq: 0,
                };
                ensure!(
                    may_have_displaced(&target.stream(name).await?, before)
                        || gone.has_or_expires(seq).await?,
                    "message {seq} is missing on the target"
                );
                Ok(None)
            }
        }
    });
    let samples = samples.buffer_unordered(SAMPLES_IN_FLIGHT);
    let equal: BTreeSet<Option<u64>> = samples.try_collect().await?;
    Ok(equal.into_iter().flatten().count() as u64)
}

/// Whether a restored stream has stored new messages already, for which its limits may have removed old ones.
fn may_have_displaced(copy: &StreamInfo, before: &StreamState) -> bool {
    let config = &copy.config;
    let limits = [
        config.max_msgs,
        config.max_bytes,
        config.max_msgs_per_subject,
    ];
    copy.state.last_seq > before.last_seq
        && (copy.config.allow_rollup_hdrs || limits.iter().any(|limit| *limit > 0))
}
