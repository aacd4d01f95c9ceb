//! Has finished segments stored as the stream asks for.

use consensus::MachineError;
use jetstream::config;
use messages::Compression;

use super::Replica;

/// A checkpoint is written when the indexes that wait for one reach this size.
const REPACKED_INDEX_BYTES_MAX: u64 = 8 << 20;

impl Replica {
    /// Stores anew what should be stored another way, as long as there is any. Publishes and
    /// checkpoints go on meanwhile. Returns whether there was any; then the former files take room
    /// until the second checkpoint from now.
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
            let _working = self.files.repacking.lock().await;
            let work = self.read(|machine| {
                let compression = match machine.config().compression {
                    config::Compression::None => Compression::None,
                    config::Compression::S2 => Compression::S2,
                };
                machine.store().repack(compression)
            });
            let Some(work) = work.filter(|_| !self.has_ended()) else {
                return Ok(is_changed);
            };
            let done = self.env.consensus.blocking(move || {
                let done = work.run();
                done.map_err(MachineError::new)
            });
            let done = done.await?;
            let mut state = crate::blocking::write(&self.state);
            let taken_over = state.machine.store_mut().repacked(done);
            if !taken_over.map_err(MachineError::new)? {
                return Ok(is_changed);
            }
            is_changed = true;
        }
    }
}
