//! The owner of a replica's state: the only code that can change it.
//!
//! | Change | Made by | Module |
//! |---|---|---|
//! | A committed command | The group's applying task | [`apply`] |
//! | A received snapshot | The applying task, between commands | [`install`] |
//! | Where messages are stored, which the log does not determine | The disk request that moved them | [`placement`] |
//!
//! A change returns the disk work that it needs, and the caller runs that as a request. `docs/internals/engine.md` lists
//! the exceptions. Every other module gets a shared reference, so gets and deliveries run in parallel on the tasks that need them.

mod apply;
mod install;
mod placement;

use std::sync::Arc;

pub(super) use apply::{Blocked, Committed, Failure, Observer};
use jetstream::StreamMachine;
use jetstream::stream::Restoration;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::activity::{Activity, Tracked};
use crate::blocking;

/// A stream counts as large from this many messages. Each consumer counts as sixteen messages.
const LARGE_MESSAGES: u64 = 20_000;

/// Whether work that visits much of the stream would hold up other tasks.
pub(super) fn is_large(machine: &StreamMachine) -> bool {
    machine.store().state().messages + 16 * machine.consumers().len() as u64 >= LARGE_MESSAGES
}

pub(super) struct Owner {
    state: RwLock<Tracked<State>>,
}

/// The state that the log determines.
pub(super) struct State {
    pub machine: StreamMachine,
    /// Why this replica stopped applying; it then serves nothing.
    failed: Option<String>,
    /// A snapshot is being installed. The store may be ahead of the machine, and either may have been emptied.
    pub is_merging: bool,
    /// No command after this index has erased a message.
    pub erased_until: u64,
}

pub(super) type Reading<'a> = RwLockReadGuard<'a, Tracked<State>>;

impl State {
    fn new(machine: StreamMachine) -> State {
        State {
            erased_until: machine.applied_index(),
            machine,
            failed: None,
            is_merging: false,
        }
    }

    /// Why the machine has stopped. A failure to read the store's index stops it, whether a query or a command hit the
    /// failure.
    pub(super) fn failure(&self) -> Option<String> {
        let of_index = || Some(self.machine.store().check_index().err()?.to_string());
        self.failed.clone().or_else(of_index)
    }

    /// The machine, unless the replica has failed, or is installing a snapshot or a backup.
    pub(super) fn servable(&self) -> Option<&StreamMachine> {
        let is_complete = !self.is_merging && self.machine.restoration() == Restoration::Complete;
        (is_complete && self.failure().is_none()).then_some(&self.machine)
    }
}

impl Owner {
    pub(super) fn new(machine: StreamMachine, activity: Arc<Activity>) -> Owner {
        let state = RwLock::new(Tracked::new(State::new(machine), activity));
        Owner { state }
    }

    pub(super) fn read(&self) -> Reading<'_> {
        blocking::read(&self.state)
    }

    /// `None` while the state is being changed.
    pub(super) fn try_read(&self) -> Option<Reading<'_>> {
        self.state.try_read()
    }

    /// Whether the state is being read or changed.
    pub(super) fn is_locked(&self) -> bool {
        self.state.is_locked()
    }

    /// Takes the read lock on behalf of a task that already holds it, without queueing behind a waiting writer.
    pub(super) fn read_again(&self) -> Reading<'_> {
        self.state.read_recursive()
    }

    /// Stops applying and serving, until a snapshot replaces the state.
    pub(super) fn fail(&self, reason: String) {
        self.write().failed = Some(reason);
    }

    fn write(&self) -> RwLockWriteGuard<'_, Tracked<State>> {
        blocking::write(&self.state)
    }
}

#[cfg(test)]
impl Owner {
    /// Empties the store without the state machine's knowledge, to provoke an invariant failure.
    pub(super) fn break_invariant(&self) {
        self.write().machine.store_mut().reset();
    }
}
