//! Keeps the runtime going while one worker is stuck in a write to the WAL.
//!
//! If the other workers are asleep, none polls the sockets and timers until something wakes it.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use storage::fs::DiskWatch;
use tokio::runtime::Handle;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Starts a thread that wakes a worker while a disk operation takes long. It ends with the watch.
pub(super) fn guard(watch: &Arc<DiskWatch>) -> io::Result<()> {
    let (watch, runtime) = (Arc::downgrade(watch), Handle::current());
    let run = move || {
        while let Some(symptoms) = watch.upgrade().map(|watch| watch.symptoms()) {
            if symptoms.stalled >= CHECK_INTERVAL {
                runtime.spawn(async {});
            }
            thread::sleep(CHECK_INTERVAL);
        }
    };
    let thread = thread::Builder::new().name("disk-watch".to_owned());
    thread.spawn(run).map(drop)
}
