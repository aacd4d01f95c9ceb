//! A replica's part in removing erased messages from the disk.

use super::{Replica, is_volatile};

impl Replica {
    /// Records that this replica's files and log may hold an erased message.
    pub(super) fn note_erasure(&self) {
        let group = {
            let assignment = self.assignment.read();
            if is_volatile(&self.env, &assignment) {
                return;
            }
            assignment.group_id()
        };
        self.storage.wal.note_erasure(group);
    }

    /// An index after which no applied command has erased a message.
    pub fn erased_until(&self) -> u64 {
        self.owner.read().erased_until
    }
}
