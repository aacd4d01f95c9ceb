//! Keeps the received message IDs on disk until the replica has freed its own.

use consensus::MachineError;
use jetstream::StreamMachine;
use storage::fs::{read_either_copy, replace_file_twice};

use crate::replica::Replica;
use crate::replica::error::store_error;
use crate::replica::pages::PAGE_BYTES_MAX;

/// Pages of message IDs, as files in a generation of their own.
pub(super) struct IdPages {
    pub(super) generation: u64,
    count: u64,
}

impl IdPages {
    pub(super) fn create(replica: &Replica) -> Result<IdPages, MachineError> {
        let created = replica.files.directory.next_scratch(&*replica.storage.fs);
        Ok(IdPages {
            generation: created.map_err(store_error)?,
            count: 0,
        })
    }

    fn path(&self, replica: &Replica, number: u64) -> std::path::PathBuf {
        let dir = replica.files.directory.generation_dir(self.generation);
        dir.join(format!("{number}.ids"))
    }

    pub(super) fn push(&mut self, replica: &Replica, page: &[u8]) -> Result<(), MachineError> {
        let path = self.path(replica, self.count);
        replace_file_twice(&*replica.storage.fs, &path, page).map_err(store_error)?;
        self.count += 1;
        Ok(())
    }

    pub(super) fn load(
        &self,
        replica: &Replica,
        machine: &mut StreamMachine,
    ) -> Result<(), MachineError> {
        (0..self.count).try_for_each(|number| {
            let path = self.path(replica, number);
            let page = read_either_copy(&*replica.storage.fs, &path, PAGE_BYTES_MAX);
            let added = machine.add_id_page(&page.map_err(store_error)?);
            added.ok_or_else(|| MachineError::new("snapshot has corrupt message IDs"))
        })
    }
}
