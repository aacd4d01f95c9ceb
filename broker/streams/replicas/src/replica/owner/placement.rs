//! Changes of where and how messages are stored. None of them changes what a stream holds, so they need no log entry.

use bytes::Bytes;
use consensus::MachineError;
use jetstream::StreamMachine;
use messages::{
    Checkpoint, Checkpointed, Downloaded, Error, NewFile, Repacked, Rewrite, Rewritten,
    StoredMessage, Uploaded,
};
use parking_lot::{RwLockUpgradableReadGuard, RwLockWriteGuard};

use super::{Owner, State, Tracked};
use crate::replica::error::store_error;

impl Owner {
    /// Captures a checkpoint with the blob that `encode` makes, while readers continue. Also returns the memory that it
    /// takes beyond what is charged as state.
    pub(in crate::replica) fn begin_checkpoint(
        &self,
        encode: impl FnOnce(&StreamMachine) -> Bytes,
    ) -> Result<(Checkpoint, u64), MachineError> {
        let state = self.state.upgradable_read();
        if state.is_merging {
            return Err(MachineError::passing("a snapshot is being installed"));
        }
        if let Some(reason) = &state.failed {
            // Refuse the checkpoint, which would otherwise cover a command that was not applied.
            return Err(MachineError::new(reason.as_str()));
        }
        let blob = encode(&state.machine);
        let mut state = RwLockUpgradableReadGuard::upgrade(state);
        let store = state.machine.store_mut();
        let checkpoint = store.begin_checkpoint(blob).map_err(store_error)?;
        let charged_bytes = store.pending_indexes().reserved_bytes;
        let memory_bytes = checkpoint.memory_bytes().saturating_sub(charged_bytes);
        Ok((checkpoint, memory_bytes))
    }

    pub(in crate::replica) fn end_checkpoint(&self, done: Checkpointed) -> Result<(), Error> {
        self.write().machine.store_mut().end_checkpoint(done)
    }

    pub(in crate::replica) fn plan_rewrites(&self) -> Vec<Rewrite> {
        self.write().machine.store_mut().plan_rewrites()
    }

    pub(in crate::replica) fn rewritten(&self, done: Rewritten) {
        self.write().machine.store_mut().rewritten(done);
    }

    /// Adopts a repacked segment. Like the next two functions, it returns false if the segment has changed meanwhile.
    pub(in crate::replica) fn repacked(&self, mut done: Repacked) -> Result<bool, Error> {
        let mut state = self.lock_to_adopt(&mut done.file)?;
        state.machine.store_mut().repacked(done)
    }

    pub(in crate::replica) fn uploaded(&self, done: Uploaded) -> bool {
        self.write().machine.store_mut().uploaded(done)
    }

    pub(in crate::replica) fn downloaded(&self, mut done: Downloaded) -> Result<bool, Error> {
        let mut state = self.lock_to_adopt(&mut done.file)?;
        state.machine.store_mut().returned(done)
    }

    /// Renames the file while readers continue, and only then takes the write lock.
    fn lock_to_adopt(
        &self,
        file: &mut NewFile,
    ) -> Result<RwLockWriteGuard<'_, Tracked<State>>, Error> {
        let state = self.state.upgradable_read();
        state.machine.store().name_file(file)?;
        Ok(RwLockUpgradableReadGuard::upgrade(state))
    }

    /// The archived objects that no manifest names any more.
    pub(in crate::replica) fn take_unused_objects(&self) -> Vec<String> {
        let mut state = self.write();
        let store = state.untracked_mut().machine.store_mut();
        store.take_unused_objects()
    }

    /// Replaces a corrupt message with another replica's copy.
    pub(in crate::replica) fn repair(&self, message: StoredMessage) -> Result<(), Error> {
        self.write().machine.store_mut().repair(message)
    }

    /// Frees the buffers and files that were not used since the last call, and then calls `then` with the state. Returns
    /// false if it must be called again: the stream is busy, or has a token index that may have to give way later.
    pub(in crate::replica) fn release_idle_buffers(
        &self,
        then: impl FnOnce(&StreamMachine),
    ) -> bool {
        let Some(mut state) = self.state.try_write() else {
            return false;
        };
        let machine = &mut state.untracked_mut().machine;
        machine.store_mut().relax();
        let is_released = machine.store_mut().release_token_index();
        then(machine);
        is_released
    }
}
