//! Writes applied messages to their segments, on another thread and while further commands are applied.

use std::sync::atomic::Ordering;

use super::Replica;
use crate::activity::Duty;
use crate::blocking;

impl Replica {
    /// Starts a write, unless one is running. Each takes a thread, so while many wait for the disk, the backlog is left
    /// to the next command or checkpoint.
    pub(super) fn write_backlog_in_background(&self) {
        if let Some(slot) = self.env.memory.try_admit_disk_write()
            && let Some(replica) = self.this()
            && !self.files.is_write_requested.swap(true, Ordering::AcqRel)
        {
            blocking::detach(move || {
                replica.write_backlog();
                (replica.files.is_write_requested).store(false, Ordering::Release);
                drop(slot);
            });
        }
    }

    /// Blocks until the backlog is written, or the write has failed.
    pub(super) fn write_backlog(&self) {
        let _writing = self.files.writing.lock();
        if !self.has_ended()
            && let Some(backlog) = self.read(|machine| machine.store().backlog().cloned())
            && backlog.write().is_err()
        {
            self.activity.revisit(Duty::RetryFull);
        }
    }
}
