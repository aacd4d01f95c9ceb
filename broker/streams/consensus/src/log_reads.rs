//! Bounds the memory of the entries that are read from the logs to be applied, across all groups of a server.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use storage::wal::{self, Log};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The size of a piece, unless it is a single entry. The allocator reuses buffers of this size, whereas larger ones leave
/// it holding megabytes.
const PIECE_BYTES_MAX: u64 = 64 << 10;
/// Pieces are counted in whole units. A smaller one never waits, and is part of what an idle group may hold.
const UNIT_BYTES: usize = 16 << 10;

/// The only way to read entries for a machine. Clones share the limit.
#[derive(Clone)]
pub(crate) struct LogReads {
    units: Arc<Semaphore>,
    units_max: usize,
}

/// Consecutive entries of one log.
pub(crate) struct Piece {
    pub(crate) records: Vec<Bytes>,
    /// Keep it until the entries are applied.
    pub(crate) memory: Option<OwnedSemaphorePermit>,
}

impl LogReads {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let units_max = (bytes_max / UNIT_BYTES).clamp(1, u32::MAX as usize);
        Self {
            units: Arc::new(Semaphore::new(units_max)),
            units_max,
        }
    }

    /// Reads the first entries of a range, once there is memory for them. An entry beyond the limit is applied alone.
    pub(crate) async fn next(&self, log: &Log, range: Range<u64>) -> Result<Piece, wal::Error> {
        let mut records = log.read(range.clone(), PIECE_BYTES_MAX)?;
        let bytes: usize = records.iter().map(Bytes::len).sum();
        let units = (bytes / UNIT_BYTES).min(self.units_max) as u32;
        let mut memory = None;
        if units > 0 {
            memory = self.units.clone().try_acquire_many_owned(units).ok();
            if memory.is_none() {
                // A group that waits holds nothing.
                let range = range.start..range.start + records.len() as u64;
                drop(records);
                let wait = self.units.clone().acquire_many_owned(units);
                memory = Box::pin(wait).await.ok();
                records = log.read(range, PIECE_BYTES_MAX)?;
            }
        }
        Ok(Piece { records, memory })
    }
}
