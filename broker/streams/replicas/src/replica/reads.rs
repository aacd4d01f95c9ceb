//! Reads messages without holding the state's lock during disk I/O, because applying commands needs that lock.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::thread;
use std::time::Duration;

use jetstream::StreamMachine;
use messages::{ColdRead, Error, Loaded, StoredMessage};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Replica;
use crate::blocking;
use crate::disk::RequestTimeout;
use crate::memory::Memory;

/// The disk reads that one call may do without the lock, enough for a binary search. Further reads happen under the
/// lock, so that the call ends even if its target keeps changing.
const COLD_READS_MAX: usize = 64;
/// The limit on the rounds of a [`Preload`]. It is enough for all the messages that a command prefetches.
const ROUNDS_MAX: usize = 1024;
/// A read that takes longer did not come from the page cache.
const SLOW_READ: Duration = Duration::from_micros(500);

/// Loads uncached (cold) data for work that cannot await the disk. It keeps the latest [`COLD_READS_MAX`] reads in memory.
#[derive(Default)]
pub struct Preload {
    loaded: VecDeque<Loaded>,
    rounds: usize,
}

impl Preload {
    pub(super) fn may_continue(&self) -> bool {
        self.rounds < ROUNDS_MAX
    }

    /// Runs the reads off the runtime's workers, in parallel as far as the broker has free slots.
    pub(super) fn load(&mut self, memory: &Memory, reads: Vec<ColdRead>) {
        self.rounds += 1;
        let others = reads.iter().skip(1).filter(|_| blocking::has_threads());
        let slots =
            Vec::from_iter(others.map_while(|it| memory.try_admit_disk_read(it.size_bytes())));
        self.loaded
            .truncate(COLD_READS_MAX.saturating_sub(reads.len()));
        let (queue, loaded) = (Mutex::new(reads.into_iter()), Mutex::new(&mut self.loaded));
        let drain = || {
            for done in std::iter::from_fn(|| queue.lock().next()).map(run_timed) {
                loaded.lock().push_front(done);
            }
        };
        blocking::hand_off(&mut || {
            thread::scope(|scope| {
                for _ in &slots {
                    // If a thread cannot be started, the other threads do its share.
                    thread::Builder::new().spawn_scoped(scope, drain).ok();
                }
                drain();
            })
        });
    }
}

fn run_timed(read: ColdRead) -> Loaded {
    let (started, loaded) = (Instant::now(), read.run());
    if started.elapsed() > SLOW_READ {
        loaded.note_slow();
    }
    loaded
}

impl Replica {
    /// As [`Replica::read`], unless the replica has failed, or is installing a snapshot or a backup.
    pub(crate) fn serve<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> Option<T> {
        self.owner.read().servable().map(read)
    }

    /// As [`Replica::serve`], but also returns `None` while the state is being changed.
    pub(crate) fn try_serve<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> Option<T> {
        self.owner.try_read()?.servable().map(read)
    }

    /// Reads on behalf of a task that is already inside [`Replica::read`], without queueing behind a waiting writer.
    pub(crate) fn read_while_locked<T>(&self, read: impl FnOnce(&StreamMachine) -> T) -> T {
        read(&self.owner.read_again().machine)
    }

    /// As [`Replica::read`], for calls that read messages. `read` is repeated after each wait for the disk.
    pub async fn read_messages<T>(
        &self,
        mut read: impl FnMut(&StreamMachine) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.retry_cold(|| self.read(&mut read)).await
    }

    /// As [`Replica::read_messages`], but without a timeout. For background work that must not mistake a hung disk for
    /// an unreadable message.
    pub async fn read_in_background<T>(
        &self,
        mut read: impl FnMut(&StreamMachine) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let load = |read| async move { Ok(Box::pin(self.load_in_turn(read)).await) };
        retry_cold(|| self.read(&mut read), load).await
    }

    /// As [`Replica::read_messages`], for an `attempt` that takes its locks itself.
    pub(crate) async fn retry_cold<T>(
        &self,
        attempt: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        retry_cold(attempt, |read| self.load(read)).await
    }

    /// As [`Replica::read_messages`], for a caller that cannot await or a `read` that hides the store's errors. `read`
    /// must have no effects.
    pub fn query<T>(&self, read: impl Fn(&StreamMachine) -> T) -> T {
        self.preload(read).0
    }

    /// As [`Replica::query`], and also returns the data loaded from disk, which stays in memory until it is dropped.
    pub fn preload<T>(&self, read: impl Fn(&StreamMachine) -> T) -> (T, Preload) {
        let mut preload = Preload::default();
        for _ in 0..COLD_READS_MAX {
            match self.read(|machine| messages::collect_cold(|| read(machine))) {
                Ok(result) => return (result, preload),
                Err(reads) => preload.load(&self.env.memory, reads),
            }
        }
        (self.read(read), preload)
    }

    pub(crate) async fn message(&self, seq: u64) -> Result<Option<StoredMessage>, Error> {
        self.read_messages(|machine| machine.store().get(seq)).await
    }

    /// See [`Replica::read_in_background`].
    pub(crate) async fn message_in_background(
        &self,
        seq: u64,
    ) -> Result<Option<StoredMessage>, Error> {
        self.read_in_background(|machine| machine.store().get(seq))
            .await
    }

    /// Runs a read as a [disk request](crate::disk::Disk::request).
    pub async fn load(&self, read: ColdRead) -> Result<Loaded, RequestTimeout> {
        // Boxed, so that the rare disk read does not enlarge the futures of all callers.
        Box::pin(self.env.disk.request(self.load_in_turn(read))).await
    }

    async fn load_in_turn(&self, read: ColdRead) -> Loaded {
        let slot = self.env.memory.admit_disk_read(read.size_bytes()).await;
        let work = move || {
            let _slot = slot;
            run_timed(read)
        };
        blocking::spawn(work).await
    }
}

/// Runs `attempt`, and repeats it each time `load` has read the data that it missed in memory.
async fn retry_cold<T, F: Future<Output = Result<Loaded, RequestTimeout>>>(
    mut attempt: impl FnMut() -> Result<T, Error>,
    load: impl Fn(ColdRead) -> F,
) -> Result<T, Error> {
    let mut loaded = Vec::new();
    for _ in 0..COLD_READS_MAX {
        match messages::without_waiting(&mut attempt) {
            Err(Error::Cold(read)) => loaded.push(load(*read).await?),
            outcome => return outcome,
        }
    }
    attempt()
}
