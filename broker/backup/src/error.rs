//! Why a backup cannot be read.

/// The bytes are no backup that this version reads.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("backup is not S2-compressed")]
    NotCompressed,
    #[error("compressed data is corrupt: {0}")]
    Damaged(&'static str),
    #[error(
        "not a nats-server 2.15 or Weir backup; restore older backups into nats-server 2.15 and \
         back them up again"
    )]
    NotAnArchive,
    #[error("unsupported backup format version {0}: restore it with a newer release")]
    Newer(u8),
    #[error("backup entry has a corrupt {0}")]
    Entry(&'static str),
    #[error("backup entry of {size_bytes} bytes exceeds the limit of {limit_bytes}")]
    TooLarge { size_bytes: u64, limit_bytes: u64 },
}
