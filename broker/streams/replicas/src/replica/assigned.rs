//! A replica's copy of its assignment, and the notifications of changes to it.

use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Replica;
use crate::meta::{Assignment, Ownership};

pub(crate) struct Assigned {
    current: RwLock<Assignment>,
    since: Mutex<Instant>,
    /// Notified when the assignment has been replaced.
    pub(super) replaced: Notify,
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

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Assignment> {
        self.current.read()
    }

    /// Returns the previous assignment.
    pub(super) fn replace(&self, assignment: Assignment) -> Assignment {
        *self.since.lock() = Instant::now();
        std::mem::replace(&mut *self.current.write(), assignment)
    }
}

impl Replica {
    pub fn assignment(&self) -> RwLockReadGuard<'_, Assignment> {
        self.assignment.read()
    }

    /// Returns once the assignment has been replaced. Only one task may wait for this.
    pub async fn reassigned(&self) {
        self.assignment.replaced.notified().await;
    }

    /// Records the stream's ownership at the time of its removal, which decides the status that waiting clients get.
    pub fn set_final_ownership(&self, ownership: Option<Ownership>) {
        self.assignment.current.write().ownership = ownership;
        self.activity.note_change();
    }

    /// When the current assignment arrived.
    pub fn assigned_at(&self) -> Instant {
        *self.assignment.since.lock()
    }

    /// Makes the leader, if it is here, compare the log with the assignment again.
    pub fn request_convergence(&self) {
        self.assignment.changes.send_replace(());
    }

    /// A receiver that is notified whenever the assignment may have changed.
    pub fn assignment_changes(&self) -> watch::Receiver<()> {
        self.assignment.changes.subscribe()
    }
}
