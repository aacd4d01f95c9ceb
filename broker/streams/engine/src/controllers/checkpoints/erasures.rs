//! Removes erased messages from the disk, in rounds that all streams share.
//!
//! Only the streams that have erased something must write checkpoints. The WAL is then evacuated, for which the short
//! logs of other groups are copied.

use std::time::Duration;

use consensus::{GroupId, MachineError};
use futures::StreamExt;
use replicas::replica::{Replica, has_files};
use storage::wal::{self, Erasure, Wal};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{CONCURRENCY, Checkpointer, SHORT_LOG_BYTES, is_shrinking, serving};

/// Time between two checks for erasures.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between the starts of two rounds that evacuate the WAL.
const ROUND_INTERVAL: Duration = Duration::from_secs(120);
/// The same after a round in which no stream could drop its log.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a replicated group gets to drop its log, which it does after its checkpoint has returned.
const PURGE_DELAY: Duration = Duration::from_secs(1);
/// Time between two steps of an evacuation.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// An evacuation that makes no progress for this long is left to the next round.
const STALL_MAX: Duration = Duration::from_secs(10);

impl Checkpointer {
    pub(super) async fn erase(&self) {
        // The erasures whose evacuation has begun. It ends before another begins, because each adds two segments.
        let mut evacuating = Vec::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let pending = self.env.wal.erasures();
            if pending.is_empty() {
                continue;
            }
            let start = Instant::now();
            let purged = self.purge_erased(pending).await;
            if evacuating.is_empty() && !purged.is_empty() && self.sync_log().await.is_ok() {
                self.env.wal.begin_evacuation();
                evacuating = purged;
            }
            if evacuating.is_empty() {
                tokio::time::sleep_until(start + RETRY_INTERVAL).await;
                continue;
            }
            match self.evacuate(evacuating.clone()).await {
                Ok(()) => {
                    let streams = std::mem::take(&mut evacuating).len();
                    tracing::info!(streams, "removed erased messages from the WAL");
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot remove erased messages from the WAL; will retry");
                }
            }
            tokio::time::sleep_until(start + ROUND_INTERVAL).await;
        }
    }

    /// Erases the messages in their streams' files. Returns the erasures whose entries have left their logs.
    async fn purge_erased(&self, pending: Vec<Erasure>) -> Vec<Erasure> {
        let erase = |erasure: Erasure| async move { (erasure, self.erase_in(erasure.group).await) };
        let all = futures::stream::iter(pending).map(erase);
        let erased: Vec<_> = all.buffer_unordered(CONCURRENCY).collect().await;
        tokio::time::sleep(PURGE_DELAY).await;
        let mut purged = Vec::new();
        for (erasure, erased_until) in erased {
            let log = self.env.wal.log(erasure.group);
            let is_purged = match erased_until {
                Some(index) => index == 0 || log.first_index() > index,
                // The replica is either out of service or deleted.
                None => log.size_bytes() == 0 && !has_files(&self.env, erasure.group.0),
            };
            if is_purged {
                purged.push(erasure);
            }
        }
        purged
    }

    /// Returns the index up to which the group's log must be dropped, or `None` if it cannot write checkpoints now.
    async fn erase_in(&self, group: GroupId) -> Option<u64> {
        let local = serving(&self.registry, group)?;
        let replica = &local.replica;
        let erased_until = replica.erased_until();
        // A checkpoint rewrites only a bounded number of segments.
        let mut before = [u64::MAX; 2];
        loop {
            checkpoint(replica).await?;
            let left = pending_in_files(replica);
            if left == 0 || !is_shrinking(&mut before, left) {
                break;
            }
        }
        // This one syncs the overwritten records, and deletes the replaced files and the older manifest.
        checkpoint(replica).await?;
        if pending_in_files(replica) > 0 {
            self.env.wal.note_erasure(group);
        }
        Some(erased_until)
    }

    async fn evacuate(&self, erasures: Vec<Erasure>) -> Result<(), MachineError> {
        let stall = "the volume has no space for new segments";
        self.repeat(Wal::roll_for_evacuation, stall).await?;
        // A long log costs more to copy than its checkpoint does.
        let long = self.env.wal.groups_above(SHORT_LOG_BYTES);
        self.checkpoint_all(long).await;
        let stall = "a segment is corrupt, or there is no space to move its entries";
        self.repeat(Wal::move_for_evacuation, stall).await?;
        let wal = self.env.wal.clone();
        let finish = move || {
            wal.finish_erasures(&erasures);
            Ok(())
        };
        self.env.consensus.blocking(finish).await
    }

    /// Repeats a step until it reports that nothing is left. Fails with `stall` if that number stops falling.
    async fn repeat(
        &self,
        step: fn(&Wal) -> Result<usize, wal::Error>,
        stall: &'static str,
    ) -> Result<(), MachineError> {
        let mut least = usize::MAX;
        let mut progress_at = Instant::now();
        loop {
            self.sync_log().await?;
            let wal = self.env.wal.clone();
            let run = move || step(&wal).map_err(MachineError::new);
            let left = self.env.consensus.blocking(run).await?;
            if left == 0 {
                return Ok(());
            }
            if left < least {
                least = left;
                progress_at = Instant::now();
            } else if progress_at.elapsed() >= STALL_MAX {
                return Err(MachineError::new(stall));
            }
            tokio::time::sleep(STEP_INTERVAL).await;
        }
    }

    async fn sync_log(&self) -> Result<(), MachineError> {
        let (sender, synced) = oneshot::channel();
        let done = move |outcome: Result<(), wal::Error>| drop(sender.send(outcome));
        self.env.wal.sync_queued(done).map_err(MachineError::new)?;
        let outcome = synced.await.map_err(MachineError::new)?;
        outcome.map_err(MachineError::new)
    }
}

async fn checkpoint(replica: &Replica) -> Option<()> {
    (!replica.is_merging() && replica.checkpoint().await).then_some(())
}

fn pending_in_files(replica: &Replica) -> u64 {
    replica.read(|machine| machine.store().pending_erasures())
}
