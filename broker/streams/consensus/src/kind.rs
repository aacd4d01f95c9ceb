//! Marks a log as local or replicated. The two entry formats differ, so the wrong driver would misread them.

use bytes::Bytes;
use storage::format::{Format, NewerFormat};
use storage::wal::{Log, Peek};

use crate::{GroupId, StorageError};

/// The WAL key of the mark. It shares a key space with the values of the replicated log.
const KEY: u8 = 0;

/// The driver that writes a group's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Local,
    Replicated,
}

impl Kind {
    fn mark(self) -> Bytes {
        Bytes::from_static(match self {
            Kind::Local => b"local",
            Kind::Replicated => b"replicated",
        })
    }

    /// Whether the log of a group is of this kind.
    pub(crate) fn is_of(self, log: &Log) -> bool {
        log.state(KEY) == Some(self.mark())
    }

    /// The same for a log that is not open.
    pub(crate) fn is_marked_in(self, log: &Peek) -> bool {
        log.state(KEY) == Some(self.mark())
    }

    /// Waits until the mark of a log, and everything queued in the WAL before, is durable.
    pub(crate) async fn sync(log: &Log) -> Result<(), storage::wal::Error> {
        let Some(mark) = log.state(KEY) else {
            return Ok(());
        };
        let (done, durable) = tokio::sync::oneshot::channel();
        log.set_state(KEY, mark, move |result| drop(done.send(result)))?;
        durable.await.unwrap_or(Err(storage::wal::Error::Closed))
    }

    /// Marks a new log; refuses one of the other kind.
    pub(crate) fn claim(self, group: GroupId, log: &Log) -> Result<(), StorageError> {
        match log.state(KEY) {
            Some(mark) if mark == self.mark() => Ok(()),
            Some(mark) => Err(StorageError::Inconsistent {
                group,
                reason: format!(
                    "log type is {}, expected {self:?}; remove the group first",
                    String::from_utf8_lossy(&mark)
                ),
            }),
            None => log
                .set_state_lazy(KEY, self.mark())
                .map_err(|error| StorageError::log(group, error)),
        }
    }
}

/// First byte of a seal of a local group.
pub(crate) const LOCAL_SEAL: u8 = 0x81;

/// First byte of a seal of a replicated group.
pub(crate) const REPLICATED_SEAL: u8 = 1;

/// The same, for a seal that ends with the checksum of the applied entries.
pub(crate) const CHECKSUMMED_SEAL: u8 = 2;

/// The bits of a seal's first byte that hold its version; the top bit tells the kind.
const SEAL_VERSION_MASK: u8 = 0x7f;
const SEAL_FORMAT: Format = Format::new("Raft checkpoint metadata", CHECKSUMMED_SEAL as u32);

/// Refuses a seal written by a newer release. Machines call it before they change anything they stored.
pub fn check_seal(seal: &[u8]) -> Result<(), NewerFormat> {
    let version = seal.first().map_or(0, |first| first & SEAL_VERSION_MASK);
    SEAL_FORMAT.check(version.into())
}
