//! The errors of a message store.

use std::io;
use std::sync::Arc;

use storage::failure::Cause;
use storage::format::NewerFormat;

use crate::cold::{ColdRead, DiskRead};

/// An error of a message store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stored bytes of this message are missing or fail their checksum. The message still counts in
    /// [`State`](crate::State) until it is removed. [`repair`](crate::MessageStore::repair) restores it from another
    /// copy.
    #[error("message {seq} is corrupt on disk; restore it from a replica or delete it")]
    Damaged { seq: u64 },
    /// The disk cannot read this message. It is repaired like a corrupt one, but never given up or overwritten without
    /// a copy, because the next read may succeed.
    #[error("cannot read message {seq} from disk: {error}")]
    Unreadable { seq: u64, error: io::Error },
    /// The message's content is not on this disk, although its metadata is.
    /// [`Archival::download`](crate::Archival::download) returns the segment to download.
    #[error("message {seq} is archived and must be fetched first; retry the request")]
    Archived { seq: u64 },
    /// The read would wait for the disk. Occurs only within [`without_waiting`](crate::without_waiting) and
    /// [`collect_cold`](crate::collect_cold).
    #[error("message must be read from disk first; retry the request")]
    Cold(Box<ColdRead>),
    /// The message has expired if the broker's clock is right, which is not known yet. No store returns this itself.
    #[error(
        "message {seq} may have expired while this server was down; start another server of the \
         cluster to confirm the time"
    )]
    Withheld { seq: u64 },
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
    /// The state that is saved with the messages is too large for a checkpoint, so the log cannot be truncated.
    #[error(
        "checkpoint of {size_bytes} bytes would exceed the limit of {limit_bytes}, so the WAL \
         cannot be truncated; delete consumers or messages with a per-message TTL"
    )]
    CheckpointTooLarge { size_bytes: u64, limit_bytes: u64 },
    /// The manifest is invalid, and no earlier generation is usable either.
    #[error("invalid store manifest: {reason}")]
    Manifest { reason: String },
    /// The index of a segment can be neither read nor rebuilt. Reopening the store recovers what it can from the
    /// records.
    #[error("cannot read the stream's index, so the stream must be reopened: {reason}")]
    Index { reason: String },
    /// The bytes were not written by [`Reference::encode`](crate::Reference::encode), or were passed to a memory store.
    #[error("cannot store a reference to archived messages")]
    InvalidReference,
    /// A newer release wrote one of the files. Nothing was changed.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// A repair was requested for a message that is not corrupt.
    #[error("message {seq} is not corrupt, so there is nothing to repair")]
    NotDamaged { seq: u64 },
    /// An fsync failed, so nothing written since can be trusted. The log still has all of the data.
    #[error("message store fsync failed; check the disk")]
    SyncFailed,
    #[error("message store I/O error: {0}")]
    Io(io::Error),
}

impl Error {
    /// The message that another replica should supply.
    pub fn seq_to_repair(&self) -> Option<u64> {
        match self {
            Error::Damaged { seq } | Error::Unreadable { seq, .. } => Some(*seq),
            _ => None,
        }
    }

    /// The message whose stored bytes are corrupt. Unlike an unreadable one, it may be given up.
    pub fn corrupt_seq(&self) -> Option<u64> {
        match self {
            Error::Damaged { seq } => Some(*seq),
            _ => None,
        }
    }

    pub(crate) fn cold(read: Arc<dyn DiskRead>) -> Error {
        Error::Cold(Box::new(ColdRead::new(read)))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match Cause::of(&error) {
            Cause::NoSpace => Error::Full,
            _ => NewerFormat::of(&error).map_or(Error::Io(error), Error::Newer),
        }
    }
}
