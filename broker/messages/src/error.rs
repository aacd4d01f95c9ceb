//! What can go wrong in a store.

use std::io;
use std::sync::Arc;

use storage::format::NewerFormat;

use crate::cold::{ColdRead, DiskRead};

/// An error of a message store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stored bytes of this message do not match their checksum or are missing. The message
    /// still counts in [`State`](crate::State); [`repair`](crate::MessageStore::repair) puts it
    /// right with a copy from elsewhere, removing it ends the matter too.
    #[error("message {seq} is corrupt on disk; restore it from a replica or delete it")]
    Damaged { seq: u64 },
    /// The message is not on this disk. [`Archival::download`](crate::Archival::download) tells what to
    /// bring back to read it; all but its content is known meanwhile.
    #[error("message {seq} is archived and must be fetched first; retry the request")]
    Archived { seq: u64 },
    /// The read would wait for the disk. Occurs only within [`without_waiting`](crate::without_waiting) and
    /// [`collect_cold`](crate::collect_cold).
    #[error("message must be read from disk first; retry the request")]
    Cold(Box<ColdRead>),
    /// The sequence to append is not above the last one.
    #[error("sequence {seq} is not above the last sequence {last_seq}")]
    OutOfOrder { seq: u64, last_seq: u64 },
    /// A message cannot be represented in a record: subject above 65535 bytes, or the whole above
    /// [`MESSAGE_SIZE_BYTES_MAX`](crate::MESSAGE_SIZE_BYTES_MAX).
    #[error("message of {size_bytes} bytes exceeds the maximum record size")]
    TooLarge { size_bytes: u64 },
    /// No room left on the device. Nothing is lost: what could not be written stays in memory
    /// and the next checkpoint tries again.
    #[error("disk is full; free space in the store directory")]
    Full,
    /// The state beside the messages is too large for a checkpoint. The log has to be kept.
    #[error(
        "checkpoint of {size_bytes} bytes would exceed the limit of {limit_bytes}, so the WAL \
         cannot be truncated; delete consumers or messages with a per-message TTL"
    )]
    CheckpointTooLarge { size_bytes: u64, limit_bytes: u64 },
    /// The store directory is not what a store wrote, and no earlier generation is usable either.
    #[error("invalid store manifest: {reason}")]
    Manifest { reason: String },
    /// The index of a segment can be neither read nor rebuilt. Reopening the store recovers what the records still tell.
    #[error("cannot read the stream's index, so the stream must be reopened: {reason}")]
    Index { reason: String },
    /// Not what [`Reference::encode`](crate::Reference::encode) wrote, or given to a store in memory.
    #[error("cannot store a reference to archived messages")]
    InvalidReference,
    /// A newer release wrote one of the files. Nothing was changed.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// To repair means to put back the message with the same sequence that was damaged.
    #[error("message {seq} is not corrupt, so there is nothing to repair")]
    NotDamaged { seq: u64 },
    /// The device failed to sync, so nothing written since can be trusted. The log has it all.
    #[error("message store fsync failed; check the disk")]
    SyncFailed,
    #[error("message store I/O error: {0}")]
    Io(io::Error),
}

impl Error {
    pub(crate) fn cold(read: Arc<dyn DiskRead>) -> Error {
        Error::Cold(Box::new(ColdRead::new(read)))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::Full,
            _ => NewerFormat::of(&error).map_or(Error::Io(error), Error::Newer),
        }
    }
}
