//! Admits the state that a replica has missed. Its leader admitted that without this server, so it may not fit here.
//!
//! From the log, a replica grows only as far as this server would have let it. Beyond that it asks for a snapshot, which
//! announces its size. If that does not fit either, the replica stays behind, and the server and its other streams work on.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use budget::{Purpose, Reason};
use bytes::Bytes;
use consensus::{Deferral, Reservation};
use jetstream::consumer::AckPolicy;
use jetstream::stream::Forecast;
use jetstream::{Command, StreamMachine};

use super::Replica;
use crate::level::Feature;

/// A level size fluctuates, so a replica may grow beyond any threshold by its size divided by this.
const SIZE_PER_FLUCTUATION: u64 = 16;
/// On a full server, unapplied entries may be forecast at what a snapshot could add, divided by this. Most of them only
/// replace state.
const AVAILABLE_PER_UNAPPLIED: u64 = 4;
/// Keeps the sum of all forecasts from overflowing.
const FORECAST_BYTES_MAX: u64 = 1 << 40;

#[derive(Default)]
pub(super) struct CatchUp {
    /// The replica's memory when it fell behind.
    former_bytes: AtomicU64,
    has_requested_snapshot: AtomicBool,
}

impl Replica {
    /// See [`consensus::Machine::admit_missed`].
    pub(super) fn admit_missed_commands(
        &self,
        commands: &mut dyn Iterator<Item = &Bytes>,
        is_first: bool,
    ) -> Result<Reservation, Deferral> {
        let held = self.admission.held_bytes();
        if is_first {
            self.catch_up.former_bytes.store(held, Relaxed);
            self.catch_up.has_requested_snapshot.store(false, Relaxed);
        }
        // A failed replica skips commands, so its memory would not show them before it is reopened.
        if self.env.memory.is_loading() || self.stop_reason().is_some() {
            return Err(Deferral::Busy);
        }
        let former = self.catch_up.former_bytes.load(Relaxed);
        let share = self.memory_share();
        let headroom = share.catch_up_headroom(held);
        let (growth, is_exact) = self.forecast(commands);
        let unapplied = &self.env.memory.unapplied;
        let reservation = Box::new(unapplied.hold(Purpose::State, growth));
        let total = unapplied.used(Purpose::State);

        // A snapshot without a size would be no safer.
        let has_sizes = self.env.level.has(Feature::SnapshotSizes);
        let has_grown = held > former + self.fluctuation(former);
        let has_outgrown = has_sizes && has_grown && headroom == 0;
        let available = share.pool().snapshot_headroom().max(share.pool().floor());
        if !has_outgrown && total <= headroom.max(available / AVAILABLE_PER_UNAPPLIED) {
            return Ok(reservation);
        }
        if !has_outgrown && (total > growth || !is_exact) {
            return Err(Deferral::Busy);
        }
        if !has_outgrown && (growth <= available || !has_sizes) {
            return Ok(reservation);
        }
        if !self.catch_up.has_requested_snapshot.swap(true, Relaxed) {
            let (account, stream) = self.key();
            tracing::info!(
                account,
                stream,
                "too little memory to catch up from the log; asking for a snapshot"
            );
        }
        Err(Deferral::NeedsSnapshot)
    }

    /// By how much a replica of this size may grow on a full server. That is granted at each absence, so it ends where
    /// the pool takes no snapshot at all.
    fn fluctuation(&self, size_bytes: u64) -> u64 {
        match self.env.memory.pool.snapshot_headroom() {
            0 => 0,
            _ => size_bytes / SIZE_PER_FLUCTUATION,
        }
    }

    /// The memory that the commands can add. The second value is false if the state was locked, and that raised it.
    fn forecast(&self, commands: &mut dyn Iterator<Item = &Bytes>) -> (u64, bool) {
        let mut is_exact = true;
        let awaits_acks = |name: &str| {
            let look_up = |machine: &StreamMachine| {
                let consumer = machine.consumers().get(name);
                consumer.is_none_or(|it| it.config.ack_policy != AckPolicy::None)
            };
            let found = self.try_read(look_up);
            is_exact &= found.is_some();
            found.unwrap_or(true)
        };
        let mut forecast = Forecast::new(self.admission.is_in_memory, awaits_acks);
        for bytes in commands {
            // A command that cannot be decoded stops the replica when it is applied.
            if let Ok(command) = Command::decode(bytes.clone()) {
                forecast.add(&command.action, bytes.len());
            }
        }
        let bytes = forecast.bytes().min(FORECAST_BYTES_MAX);
        (bytes, is_exact)
    }

    /// The size that a snapshot announces.
    pub(super) fn leader_bytes(&self, machine: &StreamMachine) -> u64 {
        machine.memory_bytes() + self.admission.session_store.amount()
    }

    /// Admits a snapshot whose state takes `sender_bytes`, and returns what that adds. An earlier attempt still holds
    /// `reserved_bytes`.
    pub(super) fn admit_snapshot_memory(
        &self,
        sender_bytes: u64,
        reserved_bytes: u64,
    ) -> Result<u64, Reason> {
        let own_bytes = self.read(|machine| self.leader_bytes(machine));
        let growth = sender_bytes.saturating_sub(own_bytes);
        let headroom = self.env.memory.pool.snapshot_headroom() + reserved_bytes;
        match growth <= headroom.max(self.fluctuation(self.admission.held_bytes())) {
            true => Ok(growth),
            false => Err(Reason::CatchUpMemory),
        }
    }
}
