//! What backups of every format consist of.

use bytes::Bytes;

/// One part of a backup: a message, or a file that describes the stream or a consumer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// A message's subject, or a path.
    pub name: Bytes,
    /// Nanoseconds since 1970.
    pub time_ns: i64,
    /// A message's sequence; 0 for what is no message.
    pub seq: u64,
    pub headers: Bytes,
    pub payload: Bytes,
}
