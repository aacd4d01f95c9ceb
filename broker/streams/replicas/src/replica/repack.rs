//! Rewrites finished segments whose compression or key is not the configured one.

use consensus::MachineError;
use messages::Repack;

use super::Replica;
use super::archive::{compression, spare_bytes};

/// Repacking writes a checkpoint when the unwritten segment indexes reach this size.
const REPACKED_INDEX_BYTES_MAX: u64 = 8 << 20;

impl Replica {
    /// Rewrites all such segments, while publishes and checkpoints continue. Returns whether there were any. Their former
    /// files take space until the second checkpoint from now, which follows each segment while the volume is short of space.
    ///
    /// # Errors
    /// The device has no room, or does not work. Nothing is lost, and it may be tried again.
    pub async fn repack(&self) -> Result<bool, MachineError> {
        let mut is_changed = false;
        loop {
            // A repacked segment has its index in memory until the next checkpoint.
            let indexes = self.read(|machine| machine.store().pending_indexes());
            if is_changed
                && indexes.finished_bytes >= REPACKED_INDEX_BYTES_MAX
                && !self.checkpoint().await
            {
                return Ok(true);
            }
            if self.next_repack().is_none() {
                return Ok(is_changed);
            }
            // Choose the segment again, because the wait for the files can be long.
            let repacked = self.with_files(|replica| match replica.next_repack() {
                Some(work) => replica.owner.repacked(work.run()?),
                None => Ok(false),
            });
            if repacked.await? != Some(true) {
                return Ok(is_changed);
            }
            is_changed = true;
            let is_short = self.with_files(|replica| Ok(spare_bytes(&replica.storage) == 0));
            if is_short.await? == Some(true) {
                for _ in 0..2 {
                    if !self.checkpoint().await {
                        return Err(MachineError::passing("the last checkpoint failed"));
                    }
                }
            }
        }
    }

    fn next_repack(&self) -> Option<Repack> {
        self.read(|machine| machine.store().repack(compression(machine)))
    }
}
