//! Puts a complete transfer in the place of a replica's state.
//!
//! The replica frees what the snapshot replaces before the received state is built, so it never holds both. Its files
//! change only with the last step. A replica that fails or crashes earlier is reopened from its checkpoint and its log.

use std::collections::VecDeque;
use std::sync::Arc;

use budget::{Holding, Purpose};
use bytes::Bytes;
use consensus::{Machine, MachineError};
use jetstream::StreamMachine;
use messages::{Erase, MemoryStore, MessageStore};

use super::ids::IdPages;
use super::parts::{BATCH, Part, append, remove_some};
use super::record::{End, Summary};
use crate::disk::Reservation;
use crate::replica::Replica;
use crate::replica::archive::note_failed_snapshot;
use crate::replica::directory::Sealed;
use crate::replica::error::{check_writable, store_error};

/// During a merge, the staged copies are deleted each time this many bytes have been merged.
const MERGED_BYTES_MAX: u64 = 16 << 20;
/// A new store writes a checkpoint when its segments' indexes would take this much memory, or this part of what is free.
pub(super) const INDEX_BYTES_MAX: u64 = 4 << 20;
const FREE_PER_INDEXES: u64 = 32;
/// Installs that need more than this for a moment, besides the state, run one at a time.
const CONCURRENT_BYTES_MAX: u64 = 1 << 20;

/// Writes the indexes of a store that no replica uses yet, if they take much memory. Returns their size.
pub(super) fn bound_indexes(replica: &Replica, store: &mut dyn MessageStore) -> u64 {
    let bytes_max = INDEX_BYTES_MAX.min(replica.env.memory.pool.free() / FREE_PER_INDEXES);
    let index_bytes = store.pending_indexes().finished_bytes;
    // This checkpoint only frees memory, so its error is ignored. The same error would fail the final checkpoint.
    match index_bytes > bytes_max && store.checkpoint(b"").is_ok() {
        true => index_bytes,
        false => 0,
    }
}

/// A transfer that has been received completely. Each step of its install can be repeated after an error.
pub(super) struct Complete {
    pub(super) end: End,
    pub(super) summary: Summary,
    /// How a merge removes the local messages that the sender lacks. `None` if the whole store is replaced instead.
    pub(super) merge: Option<Erase>,
    /// The parts that have not been merged into another store. In a replacement, the first is that store.
    pub(super) parts: VecDeque<Part>,
    pub(super) ids: Option<IdPages>,
    /// The size of the indexes that the parts' checkpoints have written.
    pub(super) indexed_bytes: u64,
    pub(super) memory: super::charge::Charge,
    pub(super) space: Reservation,
    pub(super) progress: Progress,
}

/// The charge of a replica that has freed its state.
struct Released {
    /// Keeps the account's usage at what it was before, so that nothing takes its place.
    _freed: Holding,
    /// Keeps the replica from charging the new state a second time.
    _install: Arc<()>,
}

#[derive(Default)]
pub(super) struct Progress {
    released: Option<Released>,
    /// The received state with an empty store, from when it is built until the replica has it.
    machine: Option<StreamMachine>,
    is_adopted: bool,
}

impl Complete {
    pub(super) fn install(&mut self, replica: &Replica, seal: Bytes) -> Result<(), MachineError> {
        let copied_bytes = match self.merge.is_some() || self.parts.len() > 1 {
            true => self.indexed_bytes,
            false => 0,
        };
        let is_large = copied_bytes + self.end.machine.len() as u64 > CONCURRENT_BYTES_MAX;
        if let Some(reason) = replica.failure()
            && self.merge.is_some()
            && !self.progress.is_adopted
        {
            return Err(MachineError::new(reason));
        }
        // Checkpoints skip a replica from here on, so they do not wait while it waits for other installs.
        self.release(replica);
        let _alone = is_large.then(|| replica.env.memory.large_installs.lock());
        let installed = match self.merge {
            Some(erase) => self.merge(replica, erase, seal),
            None => self.replace(replica, seal),
        };
        installed.map_err(|error| self.abandon_if_full(replica, error))?;
        self.space.release();
        Ok(())
    }

    /// The generations that hold its files.
    pub(super) fn generations(&self) -> impl Iterator<Item = u64> {
        let parts = self.parts.iter().map(|it| it.generation);
        parts.chain(self.ids.as_ref().map(|it| it.generation))
    }

    /// Frees the replica's state, except for its messages in a merge.
    fn release(&mut self, replica: &Replica) {
        if self.progress.released.is_some() || self.progress.is_adopted {
            return;
        }
        let before_bytes = replica.read(StreamMachine::memory_bytes);
        drop(replica.owner.release(self.merge.is_some()));
        replica.admission.peak.forget();
        replica.update_memory();
        let freed_bytes = before_bytes.saturating_sub(replica.read(StreamMachine::memory_bytes));
        self.progress.released = Some(Released {
            _freed: replica.memory_share().hold(Purpose::State, freed_bytes),
            _install: replica.admission.installs.clone(),
        });
    }

    fn build_machine(&mut self, replica: &Replica) -> Result<StreamMachine, MachineError> {
        if let Some(machine) = self.progress.machine.take() {
            return Ok(machine);
        }
        let empty = Box::new(MemoryStore::new());
        let decoded = StreamMachine::decode_state(self.end.machine.clone(), empty);
        let mut machine = decoded.map_err(MachineError::new)?;
        if let Some(ids) = &self.ids {
            ids.load(replica, &mut machine)?;
            replica.delete_generation(ids.generation);
        }
        self.ids = None;
        self.end.machine = Bytes::new();
        Ok(machine)
    }

    /// Hands the charge of the new state over to the replica.
    fn note_adopted(&mut self, replica: &Replica) {
        self.progress.is_adopted = true;
        self.memory.clear();
        self.progress.released = None;
        replica.update_memory();
    }

    /// Replaces the replica's store with the first part, after adding the others to it.
    fn replace(&mut self, replica: &Replica, seal: Bytes) -> Result<(), MachineError> {
        while let [first, next, ..] = self.parts.make_contiguous() {
            let mut target = Target::New(&mut **first.open(replica)?);
            while target.take_batch(replica, &mut **next.open(replica)?)? {}
            replica.delete_generation(next.generation);
            self.parts.remove(1);
        }
        let (directory, fs) = (&replica.files.directory, &*replica.storage.fs);
        let built = self.build_machine(replica)?;
        let machine = self.progress.machine.insert(built);
        let generation = self.parts[0].generation;
        let store = self.parts[0].open(replica)?;
        store.skip_to(self.end.last_seq + 1);
        let mut pages = directory.pages.open(fs);
        let sealed = Sealed {
            consensus: seal,
            machine: machine.encode_paged_state(&mut pages),
        }
        .encode();
        let written = directory.pages.write(fs, &pages.retained);
        written.map_err(store_error)?;
        let checkpoint = store.begin_checkpoint(sealed).map_err(store_error)?;
        let ended = store.end_checkpoint(checkpoint.run());
        ended.map_err(store_error)?;
        let adopt = || {
            if let Some(mut machine) = self.progress.machine.take() {
                machine.swap_store(store);
                // Wait for running writes, because the former store's directory is deleted next.
                let _no_write = replica.files.writing.lock();
                replica.owner.replace(machine);
            }
        };
        let switched = directory.switch_to(fs, generation, adopt);
        switched.map_err(store_error)?;
        directory.pages.mark_used();
        directory.pages.checkpointed(fs, pages.retained);
        self.note_adopted(replica);
        Ok(())
    }

    /// Moves the staged messages into the replica's store. After a crash during the merge, the store returns to its
    /// previous checkpoint.
    fn merge(&mut self, replica: &Replica, erase: Erase, seal: Bytes) -> Result<(), MachineError> {
        if !self.progress.is_adopted {
            for gap in self.summary.gaps(self.end.first_seq) {
                while replica.owner.merge(|own| remove_some(own, &gap, erase))? {}
            }
            while let Some(part) = self.parts.front_mut() {
                while Target::Own.take_batch(replica, &mut **part.open(replica)?)? {}
                replica.delete_generation(part.generation);
                self.parts.pop_front();
            }
            let machine = self.build_machine(replica)?;
            replica.owner.finish_merge(machine, self.end.last_seq + 1);
            self.note_adopted(replica);
        }
        Machine::checkpoint(replica, seal)
    }

    /// An install that waits for space blocks the checkpoints that delete archived segments. So with an archive, the
    /// replica is reopened from its last checkpoint instead, as after a crash.
    fn abandon_if_full(&self, replica: &Replica, error: MachineError) -> MachineError {
        let (directory, storage) = (&replica.files.directory, &replica.storage);
        // A switch that failed only in its last sync has made the generation current, and must be completed.
        let current = directory.read_current(&*storage.fs);
        let is_unused = current.is_ok_and(|current| self.generations().all(|it| it != current));
        let needs_archiving = storage.archive.is_some() && storage.disk.is_full();
        if !error.may_pass() || !is_unused || !needs_archiving {
            return error;
        }
        replica.take_out_of_service(format!("cannot install a snapshot: {error}"));
        (self.generations()).for_each(|it| replica.delete_generation(it));
        directory.pages.delete_unused(&*storage.fs);
        note_failed_snapshot(replica);
        MachineError::new(error)
    }
}

/// The store into which a part is merged.
enum Target<'a> {
    Own,
    New(&'a mut dyn MessageStore),
}

impl Target<'_> {
    fn change<T>(&mut self, replica: &Replica, step: impl FnOnce(&mut dyn MessageStore) -> T) -> T {
        match self {
            Target::Own => replica.owner.merge(step),
            Target::New(store) => step(&mut **store),
        }
    }

    /// Merges one batch of staged messages. Returns false when none is left.
    fn take_batch(
        &mut self,
        replica: &Replica,
        staged: &mut dyn MessageStore,
    ) -> Result<bool, MachineError> {
        let next_seq = self.change(replica, |store| store.last_seq()) + 1;
        staged.compact(next_seq).map_err(store_error)?;
        // This only frees space, so a failure does not matter.
        if staged.reclaimable_bytes() >= MERGED_BYTES_MAX {
            staged.checkpoint(b"").ok();
        }
        if let Some(reference) = staged.reference(next_seq) {
            let encoded = reference
                .encode()
                .and_then(|it| it.ok_or(messages::Error::InvalidReference));
            let appended =
                encoded.and_then(|it| self.change(replica, |store| store.append_reference(&it)));
            return appended.map(|()| true).map_err(store_error);
        }
        match staged.read_batch(next_seq, BATCH) {
            Ok(batch) if batch.is_empty() => return Ok(false),
            Ok(batch) => self.change(replica, |store| {
                batch.iter().try_for_each(|it| append(store, it))
            })?,
            Err(error @ messages::Error::Damaged { seq }) => {
                let message = staged.damaged_message(seq).ok_or(store_error(error))?;
                let appended = self.change(replica, |store| store.append_damaged(&message));
                appended.map_err(store_error)?;
            }
            Err(error) => return Err(store_error(error)),
        }
        match self {
            Target::Own => {
                replica.write_backlog_of_snapshot();
                replica.read(|machine| check_writable(machine.store()))?;
            }
            Target::New(store) => {
                bound_indexes(replica, &mut **store);
                // A store counts as full until a checkpoint succeeds.
                if store.is_full() {
                    store.checkpoint(b"").map_err(store_error)?;
                }
                check_writable(&**store)?;
            }
        }
        Ok(true)
    }
}
