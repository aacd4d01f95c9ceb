//! Decides whether a stream may grow, and turns the limit that stops it into a counted error.

use std::sync::Arc;

use budget::{Holding, Pressure, Purpose, Reason};
use jetstream::{ApiError, StreamMachine};
use parking_lot::RwLock;

use super::Replica;
use super::quota::Share;
use crate::batches::OpenBatches;
use crate::env::Env;
use crate::memory;

/// A replica's usage against the limits of its account and its server.
pub struct Admission {
    /// The memory charged for the replica's state.
    pub(super) memory: Holding,
    storage: RwLock<Share>,
    /// The stream's open fast batches.
    pub(crate) batches: OpenBatches,
}

impl Admission {
    pub(super) fn new(env: &Env, account: &str) -> Admission {
        Admission {
            memory: env.memory.pool.share(account).holding(Purpose::State),
            storage: RwLock::default(),
            batches: env.batches.fast(account),
        }
    }

    /// The storage quotas that the stream counts towards.
    pub fn storage(&self) -> Share {
        self.storage.read().clone()
    }

    pub fn set_storage(&self, share: Share) {
        *self.storage.write() = share;
    }

    /// Counts a change of the stream's size. Only the leader counts it for the account.
    pub(super) fn count_stored(&self, before: u64, after: u64, is_leader: bool) {
        let share = self.storage.read();
        share.count_here(before, after);
        if is_leader {
            share.count(before, after);
        }
    }
}

impl Replica {
    /// The account's share of the server's memory.
    pub fn memory_share(&self) -> &Arc<budget::Share> {
        self.admission.memory.share()
    }

    /// Reports its memory to the server's pool.
    pub fn update_memory(&self) {
        self.read(|machine| self.charge_memory(machine));
    }

    pub(super) fn charge_memory(&self, machine: &StreamMachine) {
        let bytes = memory::idle_stream_bytes(self.env.is_clustered());
        self.admission.memory.set(bytes + machine.memory_bytes());
        self.env.memory.watch(self.memory_share());
    }

    /// The account's highest memory pressure on any server with a replica of this stream, and the limit that causes it.
    pub fn memory_pressure(&self) -> (Pressure, Reason) {
        let hosts_replica = |node| self.assignment.read().replicas.contains(&node);
        self.env.memory.pressure(self.memory_share(), hosts_replica)
    }

    /// Checks the limits on storing `bytes` more. `adds_state` returns whether storing takes memory beyond an index
    /// entry.
    pub fn check_growth(
        &self,
        bytes: u64,
        adds_state: impl FnOnce() -> bool,
    ) -> Result<(), Reason> {
        let (storage, (pressure, memory_limit)) =
            (self.admission.storage(), self.memory_pressure());
        if storage.is_used_up() {
            Err(Reason::ServerStorage)
        } else if pressure == Pressure::Overdrawn || pressure == Pressure::Exhausted && adds_state()
        {
            Err(memory_limit)
        } else if !storage.is_allowed(bytes) {
            Err(Reason::AccountStorage)
        } else if self.is_full() {
            Err(Reason::DiskFull)
        } else {
            Ok(())
        }
    }

    /// [`Replica::check_growth`] for messages of another stream or a backup, which are not inspected one by one.
    pub fn check_copying(&self) -> Result<(), Reason> {
        let is_in_memory =
            |it: &StreamMachine| it.config().storage == jetstream::config::Storage::Memory;
        self.check_growth(1, || self.read(is_in_memory))
    }

    /// Records that a limit has refused `count` messages, and returns the error for their publishers.
    #[cold]
    pub fn refusal(&self, reason: Reason, count: usize) -> ApiError {
        let error = memory::refuse(self.memory_share(), reason, count);
        match reason {
            Reason::AccountStorage => self.admission.storage().prohibition.unwrap_or(error),
            _ => error,
        }
    }
}
