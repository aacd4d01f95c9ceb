//! Why a backup cannot be read.

/// The bytes are no backup that this version reads.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("backup is not S2-compressed")]
    NotCompressed,
    #[error("compressed data is corrupt: {0}")]
    Damaged(&'static str),
    #[error("not a stream backup of nats-server or Weir")]
    NotAnArchive,
    #[error(
        "backup was made by nats-server 2.9 or earlier; restore it into nats-server 2.10 or later \
         and back it up again"
    )]
    TooOld,
    #[error("backup is corrupt: {path:?}: {reason}")]
    File { path: String, reason: &'static str },
    #[error("backup is incomplete; the server that made it reported {0:?}")]
    Unfinished(String),
    #[error("unsupported backup format version {0}: restore it with a newer release")]
    Newer(u8),
    #[error("backup entry has a corrupt {0}")]
    Entry(&'static str),
    #[error("backup entry of {size_bytes} bytes exceeds the limit of {limit_bytes}")]
    TooLarge { size_bytes: u64, limit_bytes: u64 },
}
