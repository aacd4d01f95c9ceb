//! Reads messages without waiting for the disk under the state's lock, which applying needs.

use jetstream::StreamMachine;
use jetstream::stream::Restoration;
use messages::{ColdRead, Error, Loaded, StoredMessage};

use super::{Replica, State};
use crate::blocking;

/// Disk reads for one call, enough for a binary search. After that it waits under the lock, so that it ends even if
/// what it looks for keeps moving.
const COLD_READS_MAX: usize = 64;

impl State {
    fn servable(&self) -> Option<&StreamMachine> {
        let is_complete = !self.is_merging && self.machine.restoration() == Restoration::Complete;
        (is_complete && self.failed.is_none()).then_some(&self.machine)
    }
}

impl Replica {
    /// As [`Replica::read`], unless the replica has failed, or is installing a snapshot or a backup.
    pub(crate) fn serve<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> Option<T> {
        blocking::read(&self.state).servable().map(read)
    }

    /// The same, but also `None` while the state is being changed.
    pub(crate) fn try_serve<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> Option<T> {
        self.state.try_read()?.servable().map(read)
    }

    /// Reads on behalf of a task that is inside [`Replica::read`], and so does not queue behind a waiting writer.
    pub(crate) fn read_while_locked<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> T {
        read(&self.state.read_recursive().machine)
    }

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
        let slot = self.env.memory.admit_disk_read(read.size_bytes()).await;
        blocking::spawn(move || {
            let _slot = slot;
            read.run()
        })
        .await
    }
}
