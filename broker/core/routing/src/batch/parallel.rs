//! Shares the socket writes of a large fan-out with other threads.
//!
//! The publisher writes too, until no target is left. So it never waits for a busy thread, and cannot run ahead of its
//! writes.

use std::{
    sync::{Arc, OnceLock},
    vec,
};

use parking_lot::Mutex;

use crate::model::connection::Connection;

/// Fewer writes than this are not worth waking a thread.
pub(super) const TARGETS_PER_THREAD: usize = 64;
/// The targets that a thread takes at a time.
const CLAIMED_AT_ONCE: usize = 8;

/// Arranges for up to the given number of threads to call [`SharedFlush::run`]. It must not block, and may do nothing.
pub type FlushSpawner = fn(&Arc<SharedFlush>, usize);

static SPAWNER: OnceLock<FlushSpawner> = OnceLock::new();

/// The first call sets the spawner of this process.
pub fn set_flush_spawner(spawner: FlushSpawner) {
    SPAWNER.get_or_init(|| spawner);
}

/// The targets of a batch that no thread has taken yet.
pub struct SharedFlush(Mutex<vec::IntoIter<Arc<Connection>>>);

impl SharedFlush {
    pub fn run(&self) {
        loop {
            let mut targets = self.0.lock();
            let claimed = [(); CLAIMED_AT_ONCE].map(|()| targets.next());
            if claimed[0].is_none() {
                // A thread that starts late must not keep the list's memory.
                *targets = vec::IntoIter::default();
                return;
            }
            drop(targets);
            claimed.iter().flatten().for_each(|target| target.flush());
        }
    }
}

pub(super) fn flush(targets: Vec<Arc<Connection>>) {
    let threads = targets.len() / TARGETS_PER_THREAD;
    let shared = Arc::new(SharedFlush(Mutex::new(targets.into_iter())));
    if let Some(spawn) = SPAWNER.get() {
        spawn(&shared, threads);
    }
    shared.run();
}
