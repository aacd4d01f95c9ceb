//! A replica's copy of its assignment, and the notifications of changes to it.

use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::meta::{Assignment, Ownership};

pub struct Assigned {
    current: RwLock<Assignment>,
    since: Mutex<Instant>,
    /// Notified when the assignment has been replaced.
    pub replaced: Notify,
    changes: watch::Sender<()>,
}

impl Assigned {
    pub(super) fn new(assignment: Assignment) -> Assigned {
        Assigned {
            current: RwLock::new(assignment),
            since: Mutex::new(Instant::now()),
            replaced: Notify::new(),
            changes: watch::Sender::new(()),
        }
    }

    pub fn read(&self) -> RwLockReadGuard<'_, Assignment> {
        self.current.read()
    }

    /// Returns the previous assignment.
    pub(super) fn replace(&self, assignment: Assignment) -> Assignment {
        *self.since.lock() = Instant::now();
        std::mem::replace(&mut *self.current.write(), assignment)
    }

    /// Records the stream's ownership at the time of its removal, which decides the status that waiting clients get.
    pub fn set_final_ownership(&self, ownership: Option<Ownership>) {
        self.current.write().ownership = ownership;
    }

    /// When the current assignment arrived.
    pub fn since(&self) -> Instant {
        *self.since.lock()
    }

    /// Makes the leader, if it is here, compare the log with the assignment again.
    pub fn notify_changed(&self) {
        self.changes.send_replace(());
    }

    /// A receiver that is notified whenever the assignment may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}
