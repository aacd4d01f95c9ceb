//! Runs the callbacks of finished records in order, while other threads go on writing.

use std::io;

use parking_lot::{Mutex, MutexGuard};

use super::Error;
use super::queue::{Done, KEEP_RECORDS};
use crate::failure::catch_panic;

type Calls = Vec<(Done, Result<(), Error>)>;

#[derive(Default)]
pub(super) struct Callbacks {
    ready: Mutex<Calls>,
    /// Held by the one thread that runs callbacks. It takes and releases this under `ready`, so that it misses none.
    running: Mutex<Calls>,
}

impl Callbacks {
    pub(super) fn push(&self, callbacks: impl Iterator<Item = Done>, result: &Result<(), Error>) {
        let calls = callbacks.map(|done| (done, result.clone()));
        self.ready.lock().extend(calls);
    }

    /// Runs the callbacks that are ready, or leaves them to the thread that is running earlier ones. Fails if one panics.
    pub(super) fn run(&self) -> io::Result<()> {
        let mut ready = self.ready.lock();
        let Some(mut running) = self.running.try_lock() else {
            return Ok(());
        };
        let mut outcome = Ok(());
        while !ready.is_empty() {
            std::mem::swap(&mut *ready, &mut *running);
            MutexGuard::unlocked(&mut ready, || {
                for (done, result) in running.drain(..) {
                    if let Err(panic) = catch_panic(|| done(result)) {
                        outcome = Err(panic);
                    }
                }
                running.shrink_to(KEEP_RECORDS);
            });
        }
        drop(running);
        outcome
    }

    /// Waits for the callbacks that another thread is running. No more may be pushed.
    pub(super) fn join(&self) {
        drop(self.running.lock());
    }
}
