//! Reads messages without waiting for the disk under the state's lock, which applying needs.

use jetstream::StreamMachine;
use messages::{ColdRead, Error, Loaded, StoredMessage};

use super::Replica;
use crate::blocking;

/// Disk reads for one call, enough for a binary search. After that it waits under the lock, so that it ends even if
/// what it looks for keeps moving.
const COLD_READS_MAX: usize = 64;

impl Replica {
    /// As [`Replica::read`], for calls that read messages. `read` is repeated after each wait for the disk.
    pub(crate) async fn read_messages<T>(
        &self,
        mut read: impl FnMut(&StreamMachine) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.retry_cold(|| self.read(&mut read)).await
    }

    /// The same for an `attempt` that takes its locks itself.
    pub(crate) async fn retry_cold<T>(
        &self,
        mut attempt: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut loaded = Vec::new();
        for _ in 0..COLD_READS_MAX {
            match messages::without_waiting(&mut attempt) {
                Err(Error::Cold(read)) => loaded.push(self.load(*read).await),
                outcome => return outcome,
            }
        }
        attempt()
    }

    pub(crate) async fn message(&self, seq: u64) -> Result<Option<StoredMessage>, Error> {
        self.read_messages(|machine| machine.store().get(seq)).await
    }

    /// Runs a disk read on another thread.
    pub(crate) async fn load(&self, read: ColdRead) -> Loaded {
        let slot = self.env.memory.disk_reads.clone().acquire_owned().await;
        blocking::spawn(move || {
            let _slot = slot;
            read.run()
        })
        .await
    }
}
