//! How a log is set up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Error;
use crate::Now;

/// Called once, with the reason, when a write or sync fails: the process must stop.
pub type OnFatal = Arc<dyn Fn(&Error) + Send + Sync>;

/// The monotonic clock of the machine, for [`Options::new`].
#[expect(clippy::disallowed_methods, reason = "the real clock")]
pub fn monotonic_clock() -> Now {
    let start = Instant::now();
    Arc::new(move || start.elapsed())
}

/// When a batch counts as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Callbacks fire when the bytes are on stable storage.
    Always,
    /// Callbacks fire when the bytes are with the operating system, which gets a sync this often.
    /// A power failure loses what was written since, except for [`Log::set_state`](super::Log::set_state).
    Interval(Duration),
}

/// Settings of a log; [`Options::new`] fills in the defaults.
#[derive(Clone)]
pub struct Options {
    /// Size of one segment file.
    pub segment_size_bytes: u64,
    /// Largest entry, if more than half a segment. One that fits no segment gets a larger one.
    pub entry_limit_bytes: u64,
    /// Above this size of all segments together [`super::Wal::groups_to_checkpoint`] names groups.
    pub size_limit_bytes: u64,
    /// With less free space on the volume, the log [is full](super::Wal::is_full).
    pub free_bytes_min: u64,
    /// Memory for recent entries, over all groups.
    pub cache_limit_bytes: u64,
    /// Memory for what waits to be written; above it appends fail with [`Error::Busy`].
    pub queue_limit_bytes: u64,
    /// Most bytes one group commit writes.
    pub batch_limit_bytes: u64,
    pub sync: SyncPolicy,
    /// Identifies this log's segments, so that a foreign file is detected. It is used only for a new directory; an
    /// existing log keeps its own ID.
    pub store_id: u64,
    pub now: Now,
    pub on_fatal: OnFatal,
    /// Injects a bug, to check that the tests detect it.
    #[cfg(test)]
    pub(super) acknowledge_before_sync: bool,
}

impl Options {
    /// The defaults: 16 MiB segments, 1 GiB in all, 16 MiB of cache, sync before every answer.
    pub fn new(now: Now) -> Self {
        Options {
            segment_size_bytes: 16 << 20,
            entry_limit_bytes: 0,
            size_limit_bytes: 1 << 30,
            free_bytes_min: 0,
            cache_limit_bytes: 16 << 20,
            queue_limit_bytes: 256 << 20,
            batch_limit_bytes: 4 << 20,
            sync: SyncPolicy::Always,
            store_id: 0,
            now,
            on_fatal: Arc::new(|error| tracing::error!(%error, "WAL failed")),
            #[cfg(test)]
            acknowledge_before_sync: false,
        }
    }
}
