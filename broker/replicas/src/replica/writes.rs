//! Writes applied messages to their segments. The state is not locked meanwhile, so a hung disk holds up no reader.

use messages::Backlog;

use super::Replica;
use crate::activity::Duty;
use crate::blocking;

/// From this size on, a backlog is written before the next command is applied.
const BACKLOG_BYTES_MAX: usize = 512 << 10;

pub(super) fn is_long_backlog(backlog: &Backlog) -> bool {
    backlog.bytes() >= BACKLOG_BYTES_MAX
}

impl Replica {
    /// Each write takes a thread. While many wait for the disk, a short backlog is left to the next command or checkpoint.
    pub(super) fn write_backlog(&self, backlog: &Backlog) {
        let _writing = self.files.writing.lock();
        let slot = self.env.memory.try_admit_disk_write();
        if (slot.is_some() || is_long_backlog(backlog))
            && !self.has_ended()
            && blocking::run(true, || backlog.write()).is_err()
        {
            self.activity.revisit(Duty::RetryFull);
        }
    }
}
