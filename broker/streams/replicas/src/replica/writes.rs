//! Writes applied messages to their segments, on another thread and while further commands are applied.

use std::sync::atomic::Ordering;

use jetstream::StreamMachine;
use storage::failure::catch_panic;

use super::Replica;
use crate::activity::Duty;
use crate::blocking;

/// A follower stops when a failing disk has left this much unwritten. It cannot refuse messages, which would
/// otherwise fill its memory. They remain in the log.
const UNWRITTEN_BYTES_MAX: usize = 8 << 20;

impl Replica {
    /// Starts a background write, unless one is running. Each write takes a thread, so if many already wait for the
    /// disk, the backlog is left to the next command or checkpoint.
    pub(super) fn write_backlog_in_background(&self) {
        if let Some(slot) = self.env.memory.try_admit_disk_write()
            && let Some(replica) = self.this()
            && !self.files.is_write_requested.swap(true, Ordering::AcqRel)
        {
            blocking::detach(move || {
                let is_written = replica.write_backlog();
                (replica.files.is_write_requested).store(false, Ordering::Release);
                drop(slot);
                let is_queued = |machine: &StreamMachine| {
                    machine.store().backlog().is_some_and(|it| it.bytes() > 0)
                };
                if is_written && replica.read(is_queued) {
                    replica.write_backlog_in_background();
                }
            });
        }
    }

    /// Blocks until the backlog is written. False if the write has failed, or the replica has ended.
    pub(super) fn write_backlog(&self) -> bool {
        let _writing = self.files.writing.lock();
        !self.has_ended() && self.write_queued()
    }

    /// Writes the backlog during the installation of a snapshot. It writes even if the replica has ended, because the
    /// installation continues and the files still exist.
    pub(super) fn write_backlog_of_snapshot(&self) {
        let _writing = self.files.writing.lock();
        self.write_queued();
    }

    fn write_queued(&self) -> bool {
        let Some(backlog) = self.read(|machine| machine.store().backlog().cloned()) else {
            return true;
        };
        let fatal = match catch_panic(|| backlog.write()) {
            Ok(Ok(())) => return true,
            Ok(Err(_)) => backlog
                .error()
                .filter(|_| backlog.bytes() > UNWRITTEN_BYTES_MAX && !self.is_leader()),
            Err(panic) => Some(panic.to_string()),
        };
        match fatal {
            Some(error) => self.take_out_of_service(format!("cannot write messages: {error}")),
            None => self.activity.revisit(Duty::RetryFull),
        }
        false
    }

    /// Why messages cannot be written, if the cause is not a full disk.
    pub fn write_error(&self) -> Option<String> {
        let of_store = self.read(|machine| machine.store().backlog()?.error());
        of_store.or_else(|| self.env.disk.error())
    }
}
