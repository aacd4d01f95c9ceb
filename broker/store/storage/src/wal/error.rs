//! The errors of the log, with messages written for operators.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::GroupId;

/// An error of the write-ahead log. Cheap to clone: one failure answers many callers.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// There is no space for new entries. Appends succeed again once there is.
    #[error("WAL disk is full: free space or expand the volume")]
    Full,
    /// The writer is behind by more than `queue_limit_bytes`; try again later.
    #[error("WAL write queue is full, the disk cannot keep up: queued_bytes={queued_bytes}")]
    Busy { queued_bytes: u64 },
    /// The log was closed.
    #[error("WAL is closed")]
    Closed,
    /// Another process holds the directory.
    #[error("WAL {} is locked by another process: stop that process first", .dir.display())]
    Locked { dir: PathBuf },
    /// A write or a sync failed, so durability can no longer be guaranteed. The process must stop.
    #[error("cannot {operation} {}: {source}: check the disk, then restart", .path.display())]
    Io {
        operation: &'static str,
        path: PathBuf,
        source: Arc<io::Error>,
    },
    /// An append that does not continue the log, or a truncation outside of it.
    #[error("index {got} is out of order for the log of Raft group {group}: expected={expected}")]
    OutOfOrder {
        group: GroupId,
        expected: u64,
        got: u64,
    },
    /// An entry or value that can never be stored.
    #[error("entry of {bytes} bytes is too large for the WAL: limit_bytes={limit_bytes}")]
    TooLarge { bytes: u64, limit_bytes: u64 },
    /// The index was purged or never written.
    #[error("Raft group {group} has no entry {index}: first={first} next={next}")]
    NotFound {
        group: GroupId,
        index: u64,
        first: u64,
        next: u64,
    },
    /// The entry was stored but its bytes are corrupt or lost.
    #[error(
        "WAL entry {index} of Raft group {group} is corrupt: restore the replica or the stream"
    )]
    Damaged { group: GroupId, index: u64 },
    /// The directory holds something this version cannot use.
    #[error("{} is not a usable WAL segment: {reason}", .path.display())]
    Unusable { path: PathBuf, reason: String },
}

impl Error {
    pub(super) fn io(operation: &'static str, path: &Path, source: io::Error) -> Self {
        Error::Io {
            operation,
            path: path.to_owned(),
            source: Arc::new(source),
        }
    }
}
