//! Copies entries out of the oldest segment, so that one group that retains them does not pin all later segments.
//!
//! A copy is an entry with the key [`MOVED`]. During recovery it replaces the entry with the same index, without
//! truncating later entries.

use bytes::Bytes;

use super::group::{Place, Releases};
use super::queue::Pending;
use super::record::{Body, Kind, MOVED, stored_len};
use super::shared::Shared;
use super::writer::Core;
use super::{Error, GroupId, read};

/// Bytes copied by one call.
const MOVE_BYTES_MAX: usize = 4 << 20;

impl Core {
    pub(super) fn move_entries(&self, group: GroupId) -> Result<(), Error> {
        let found = self.shared.lock().entries_to_move(group);
        for (index, place) in found {
            let body = match read::read(self, group, index..index + 1, u64::MAX) {
                Ok(mut entries) => entries.pop(),
                Err(Error::Damaged { .. }) => None,
                // It was dropped in the meantime.
                Err(Error::NotFound { .. }) => continue,
                Err(error) => return Err(error),
            };
            let mut shared = self.shared.lock();
            match body {
                Some(body) => shared.queue_moved(group, index, place, body)?,
                None => shared.lose_entry(group, index, place),
            }
        }
        self.wake_writer(self.shared.lock());
        Ok(())
    }
}

impl Shared {
    /// A group's last entries in the oldest segment, unless that is the only segment. The last ones move first, so that
    /// during recovery the copies directly precede the entries that are already loaded.
    fn entries_to_move(&self, id: GroupId) -> Vec<(u64, Place)> {
        let mut numbers = self.segments.0.keys();
        let (oldest, newest) = (numbers.next(), numbers.next_back());
        let (Some(oldest), Some(_), Some(group)) = (oldest, newest, self.groups.get(&id)) else {
            return Vec::new();
        };
        let mut bytes = 0;
        let last = group.entries_in(*oldest).take_while(|(_, place)| {
            let has_room = bytes < MOVE_BYTES_MAX;
            bytes += place.body_len();
            has_room
        });
        let mut last: Vec<(u64, Place)> = last.collect();
        last.reverse();
        last
    }

    fn queue_moved(
        &mut self,
        id: GroupId,
        index: u64,
        from: Place,
        body: Bytes,
    ) -> Result<(), Error> {
        self.check_open()?;
        // The entry was truncated during the read. After a restart, the copy would replace the new entry at its index.
        if self.groups.get(&id).and_then(|group| group.place(index)) != Some(from) {
            return Ok(());
        }
        let need = self.check_sizes([body.len()].into_iter())?;
        self.check_room(need)?;
        let record = Pending::new(Kind::Entry, id, index);
        self.push(Pending {
            key: MOVED,
            stored_len: stored_len(self.is_encrypted, body.len()),
            body: Body::Plain(body),
            from: Some(from),
            ..record
        });
        Ok(())
    }

    /// Points an entry at its copy, unless the entry has changed since it was copied.
    pub(super) fn entry_moved(&mut self, id: GroupId, index: u64, from: Place, to: Place) {
        let mut releases = Releases::default();
        let group = self.groups.get_mut(&id);
        let Some(group) = group.filter(|group| group.place(index) == Some(from)) else {
            return;
        };
        group.replace(index, to, &mut releases);
        if let Some(segment) = to.segment() {
            self.segments.add_entry(segment);
        }
        self.releases_at_sync.append(&mut releases.0);
    }

    /// Marks a corrupt entry as lost instead of copying it. The corruption that the read recorded keeps the segment
    /// from being reclaimed.
    fn lose_entry(&mut self, id: GroupId, index: u64, from: Place) {
        self.entry_moved(id, index, from, Place::lost());
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::fs::SimFs;
    use crate::wal::{Options, Wal, monotonic_clock};

    #[test]
    fn an_entry_that_is_truncated_while_it_is_moved_stays_gone() {
        let (fs, id) = (SimFs::new(1), GroupId(1));
        let options = || Options::new(monotonic_clock());
        let open = || Wal::open(Arc::new(fs.clone()), Path::new("/wal"), options()).unwrap();
        let wal = open();
        wal.log(id).append(0, vec!["old".into()], drop).unwrap();
        // Nothing is moved out of the only segment, and each start begins a new one.
        wal.close().unwrap();
        let wal = open();
        let (index, from) = wal.core.shared.lock().entries_to_move(id)[0];
        wal.log(id).truncate_from(0, drop).unwrap();
        wal.log(id).append(0, vec!["new".into()], drop).unwrap();
        let queued = wal
            .core
            .shared
            .lock()
            .queue_moved(id, index, from, "old".into());
        queued.and_then(|()| wal.close()).unwrap();
        assert_eq!(open().log(id).read(0..1, 0).unwrap(), ["new"]);
    }
}
