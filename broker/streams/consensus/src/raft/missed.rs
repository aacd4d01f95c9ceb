//! The entries that a follower receives after its group has committed them.
//!
//! A leader admits a command by the memory of the replicas that are current. So a follower's machine has to
//! [admit](Machine::admit_missed) whatever that follower has missed, before it is stored: a stored entry is applied, at the
//! latest at the next start.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::frame::Refused;
use super::types::{Entry, Types};
use crate::{Deferral, Machine, Reservation};

#[derive(Default)]
pub(super) struct Missed {
    /// Whether the latest entries were committed already.
    is_behind: AtomicBool,
    stored: Mutex<VecDeque<Admitted>>,
}

/// The committed entries of one request.
pub(super) struct Admitted {
    last_index: u64,
    _reservation: Reservation,
}

impl Missed {
    /// Returns `None` for a request that needs no admission.
    pub(super) fn admit(
        &self,
        rpc: &AppendEntriesRequest<Types>,
        machine: impl FnOnce() -> Option<Arc<dyn Machine>>,
    ) -> Result<Option<Admitted>, Refused> {
        let is_committed = |entry: &Entry| Some(entry.log_id) <= rpc.leader_commit;
        let missed = &rpc.entries[..rpc.entries.partition_point(is_committed)];
        let Some(last) = missed.last().map(|entry| entry.log_id) else {
            return Ok(None);
        };
        let machine = machine().ok_or(Refused::Stopped)?;
        let is_first = !self.is_behind.swap(true, Relaxed);
        let mut commands = missed.iter().filter_map(Entry::command);
        match machine.admit_missed(&mut commands, is_first) {
            Ok(reservation) => Ok(Some(Admitted {
                last_index: last.index,
                _reservation: reservation,
            })),
            Err(Deferral::Busy) => Err(Refused::Busy),
            Err(Deferral::NeedsSnapshot) => Err(Refused::NeedsSnapshot),
        }
    }

    /// Ends a catch-up, so that the next missed entries begin another.
    pub(super) fn end(&self) {
        self.is_behind.store(false, Relaxed);
    }

    pub(super) fn keep(&self, stored: Admitted) {
        self.stored.lock().push_back(stored);
    }

    /// Drops the reservations of what has been applied.
    pub(super) fn release(&self, applied_index: Option<u64>) {
        let is_pending = |it: &Admitted| Some(it.last_index) > applied_index;
        self.stored.lock().retain(is_pending);
    }
}
