//! Installs a received snapshot, by replacing the state or by merging into it.

use jetstream::StreamMachine;
use messages::{MemoryStore, MessageStore};

use super::{Owner, State};

impl Owner {
    /// Replaces the whole state, and returns the former one so that it is freed without the lock.
    pub(in crate::replica) fn replace(&self, machine: StreamMachine) -> StreamMachine {
        std::mem::replace(&mut **self.write(), State::new(machine)).machine
    }

    /// Takes out what a snapshot is about to replace, so that it is freed without the lock. The replica serves nothing
    /// and writes no checkpoint until it has the new state.
    pub(in crate::replica) fn release(&self, keeps_messages: bool) -> impl Sized + use<> {
        let mut state = self.write();
        state.is_merging = true;
        let mut store: Box<dyn MessageStore> = Box::new(MemoryStore::new());
        if !keeps_messages {
            state.machine.swap_store(&mut store);
        }
        (store, state.machine.take_tracking())
    }

    /// Runs one step of a merge. From the first step until [`Owner::finish_merge`], the replica serves nothing. The
    /// caller must write the store's backlog.
    pub(in crate::replica) fn merge<T>(&self, step: impl FnOnce(&mut dyn MessageStore) -> T) -> T {
        let mut state = self.write();
        state.is_merging = true;
        let store = state.machine.store_mut();
        store.defer_writes(true);
        let result = step(store);
        store.defer_writes(false);
        result
    }

    /// Continues with the received `machine` and the merged store, whose next sequence is `next_seq`.
    pub(in crate::replica) fn finish_merge(&self, mut machine: StreamMachine, next_seq: u64) {
        let mut state = self.write();
        let mut store: Box<dyn MessageStore> = Box::new(MemoryStore::new());
        state.machine.swap_store(&mut store);
        store.skip_to(next_seq);
        machine.swap_store(&mut store);
        **state = State::new(machine);
    }
}
