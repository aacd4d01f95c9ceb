//! Decides whether a stream may grow, and turns the limit that stops it into a counted error.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use budget::{Holding, Lease, Pressure, Priority, Purpose, Reason};
use jetstream::stream::Growth;
use jetstream::{ApiError, Publish, StreamMachine};
use parking_lot::{Mutex, RwLock};
use wire::mqtt::{LIVE_BYTES, STATE};

use super::Replica;
use super::directory::is_volatile;
use super::quota::Share;
use crate::batches::OpenBatches;
use crate::env::Env;
use crate::memory;

/// The consumers that a stream may add while its account is overdrawn, and the emergency memory of each.
const EMERGENCY_CONSUMERS_MAX: usize = 32;
const EMERGENCY_CONSUMER_BYTES: u64 = 16 << 10;
/// Regardless of those limits, an account may add one consumer for each this many bytes of its floor in the pool.
const FLOOR_BYTES_PER_CONSUMER: u64 = 4 << 10;
/// A stream's write size while memory is short.
const SMALL_WRITE_BYTES: usize = 8 << 10;
/// A write buffer is charged in whole steps of this size. The fixed charge of a stream covers the remainder.
const BUFFER_STEP_BYTES: usize = 32 << 10;
/// A quarter of an MQTT journal beyond this size is charged whatever its records claim. That bounds its disk usage.
const JOURNAL_SLACK_BYTES: u64 = 16 << 20;

/// Whether only an MQTT session store writes to the stream.
fn is_journal(machine: &StreamMachine) -> bool {
    let config = machine.config();
    config.name == mqtt::limits::STREAM && config.subjects == [STATE] && config.sources.is_empty()
}

/// A replica's usage against the limits of its account and its server.
pub struct Admission {
    /// The memory charged for the replica's state.
    memory: Arc<Holding>,
    /// The index after the log that the replica was opened with. It is zero for a new replica, and once that index is
    /// applied. Until then, all state is from before the restart, and so is no overdraft.
    replay_end: AtomicU64,
    /// Charges a token index before it is built, so that searches of several streams cannot take the same memory.
    take_spare: messages::TakeSpareMemory,
    /// The store's write buffer. The server chooses its size, so the account is not charged.
    buffer: Holding,
    /// The consumers that were added while the account was overdrawn, by name.
    emergency_consumers: Mutex<Vec<(String, Holding, Lease)>>,
    storage: RwLock<Share>,
    /// The size of the state in an MQTT journal, according to its last record.
    live_bytes: Mutex<Option<u64>>,
    /// The stream's open fast batches.
    pub(crate) batches: OpenBatches,
}

impl Admission {
    pub(super) fn new(env: &Env, account: &str, stream: String, replay_end: u64) -> Admission {
        let memory = Arc::new(env.memory.pool.share(account).holding(Purpose::State));
        Admission {
            memory: memory.clone(),
            replay_end: AtomicU64::new(replay_end),
            take_spare: Arc::new(move |bytes| {
                let fits = bytes < memory.share().spare();
                if fits {
                    memory.add(bytes);
                } else if bytes > 0 {
                    memory
                        .share()
                        .refuse_at(Some(&stream), Reason::WildcardIndex, 1);
                }
                fits
            }),
            buffer: env.memory.server_share().holding(Purpose::Queues),
            emergency_consumers: Mutex::default(),
            storage: RwLock::default(),
            live_bytes: Mutex::default(),
            batches: env.batches.fast(account),
        }
    }

    /// Streams write in small pieces once all write buffers together take a quarter of what is free.
    pub(super) fn buffer_limit(&self) -> usize {
        let share = self.buffer.share();
        match share.queued() < share.pool().free() / 4 {
            true => usize::MAX,
            false => SMALL_WRITE_BYTES,
        }
    }

    pub(super) fn charge_buffer(&self, machine: &StreamMachine) {
        let steps = machine.store().buffer_bytes() / BUFFER_STEP_BYTES;
        self.buffer.set((steps * BUFFER_STEP_BYTES) as u64);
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
    /// The bytes that count towards storage quotas. The superseded records of an MQTT journal do not.
    pub fn charged_bytes(&self, machine: &StreamMachine) -> u64 {
        let bytes = machine.store().bytes();
        match is_journal(machine).then(|| *self.admission.live_bytes.lock()) {
            Some(Some(live)) => live.clamp(bytes.saturating_sub(JOURNAL_SLACK_BYTES) / 4, bytes),
            _ => bytes,
        }
    }

    /// Takes the size of an MQTT journal's state from the headers of its last record.
    pub(super) fn set_live_bytes(&self, machine: &StreamMachine, headers: &[u8]) {
        if is_journal(machine) {
            *self.admission.live_bytes.lock() = wire::headers::get_number(headers, LIVE_BYTES);
        }
    }

    /// Reads that record from the disk. If it is unreadable, the whole journal is charged until the next one.
    pub(super) fn load_live_bytes(&self, machine: &StreamMachine) {
        let store = machine.store();
        let last = is_journal(machine).then(|| store.get(store.last_seq()).ok()?);
        let headers = last.flatten().map(|it| it.headers);
        self.set_live_bytes(machine, &headers.unwrap_or_default());
    }

    /// The storage quotas that the stream counts towards.
    pub fn quotas(&self) -> Share {
        self.admission.storage.read().clone()
    }

    pub fn set_quotas(&self, share: Share) {
        *self.admission.storage.write() = share;
    }

    /// The account's share of the server's memory.
    pub fn memory_share(&self) -> &Arc<budget::Share> {
        self.admission.memory.share()
    }

    /// Reports its memory to the server's pool.
    pub fn update_memory(&self) {
        // The consumers that were added in one shortage do not count in the next.
        let is_overdrawn = self.memory_pressure().0 == Pressure::Overdrawn;
        self.read(|machine| {
            (self.admission.emergency_consumers.lock())
                .retain(|(name, ..)| is_overdrawn && machine.consumers().contains_key(name));
            self.charge_memory(machine);
        });
    }

    pub(super) fn charge_memory(&self, machine: &StreamMachine) {
        let bytes = memory::idle_stream_bytes(self.env.is_clustered()) + machine.memory_bytes();
        match self.admission.replay_end.load(Relaxed) {
            0 => self.admission.memory.set(bytes),
            _ => self.admission.memory.restore(bytes),
        }
        self.admission.charge_buffer(machine);
        machine
            .store()
            .limit_token_index(&self.admission.take_spare);
        self.env.memory.watch(self.memory_share());
    }

    /// How a new leader charges the state that it takes over, such as its consumers' deliveries. In the replica's first
    /// leadership that is no overdraft. Later it is, because stepping down has repaid as much.
    pub fn takeover_charge(&self) -> fn(&Holding, u64) {
        match self.leadership_ended() {
            None => Holding::restore,
            Some(_) => Holding::set,
        }
    }

    /// Ends the replay at the first new command. Memory is charged in steps, so the last step is charged first.
    pub(super) fn check_replay_end(&self, applied_index: u64, machine: &StreamMachine) {
        if (1..=applied_index).contains(&self.admission.replay_end.load(Relaxed)) {
            self.charge_memory(machine);
            self.admission.replay_end.store(0, Relaxed);
        }
    }

    /// The account's highest memory pressure on any server with a replica of this stream, and the limit that causes it.
    pub fn memory_pressure(&self) -> (Pressure, Reason) {
        let hosts_replica = |node| self.assignment.read().replicas.contains(&node);
        self.env.memory.pressure(self.memory_share(), hosts_replica)
    }

    /// Checks the memory for a new consumer. An overdrawn account gets a few, because reading a stream takes one.
    pub fn admit_consumer(&self, name: &str) -> Result<(), Reason> {
        let (Pressure::Overdrawn, limit) = self.memory_pressure() else {
            return Ok(());
        };
        let share = self.memory_share();
        let mut added = self.admission.emergency_consumers.lock();
        let lease = self.env.memory.emergency_consumers.lease(share.account());
        lease.set(1);
        let fits = lease.count_of_account() * FLOOR_BYTES_PER_CONSUMER <= share.pool().floor()
            || (added.len() < EMERGENCY_CONSUMERS_MAX && share.admits_session(Priority::Consumer));
        if !fits {
            return Err(limit);
        }
        let memory = share.hold(Purpose::Sessions, EMERGENCY_CONSUMER_BYTES);
        added.push((name.to_owned(), memory, lease));
        Ok(())
    }

    /// Checks the limits on storing `bytes` more, with this effect on memory.
    fn check_growth(&self, bytes: u64, growth: Growth) -> Result<(), Reason> {
        let (storage, (pressure, memory_limit)) = (self.quotas(), self.memory_pressure());
        let share = self.memory_share();
        let lacks_memory = match growth {
            Growth::None => false,
            Growth::Turnover => share.has_overrun_pool(),
            Growth::Entry => pressure == Pressure::Overdrawn,
            Growth::State => pressure >= Pressure::Exhausted,
        };
        if bytes > 0 && storage.is_used_up() {
            Err(Reason::ServerStorage)
        } else if lacks_memory {
            Err(memory_limit)
        } else if (bytes > 0 || storage.prohibition.is_some()) && !storage.is_allowed(bytes) {
            Err(Reason::AccountStorage)
        } else if self.is_full() {
            Err(Reason::DiskFull)
        } else {
            Ok(())
        }
    }

    /// Whether the messages fit even if they free nothing. That is quicker to check than each of them.
    pub(crate) fn admits_all<'a>(&self, messages: impl Iterator<Item = &'a Publish>) -> bool {
        let quota = self.admission.storage.read().room.left();
        let total = |machine: &StreamMachine| messages.map(|it| machine.size_of(it)).sum::<u64>();
        let bytes = quota.map_or(1, |_| self.read(total));
        self.check_growth(bytes, Growth::State).is_ok()
    }

    /// Returns the check for the messages of one command, in their order. It admits each by what it adds, less what it
    /// frees.
    pub fn message_check(&self) -> impl FnMut(&Publish) -> Result<(), Reason> {
        let (mut admitted, in_memory) = (0, is_volatile(&self.env, &self.assignment.read()));
        move |message: &Publish| {
            let (mut bytes, growth) =
                self.read(|it| (it.size_of(message), it.growth(message, in_memory)));
            // The size of a replaced message may have to be read from the disk.
            if self.check_growth(admitted + bytes, growth).is_err() {
                bytes = self.read(|machine| machine.added_bytes(message));
                self.check_growth(if bytes == 0 { 0 } else { admitted + bytes }, growth)?;
            }
            admitted += bytes;
            Ok(())
        }
    }

    /// [`Replica::check_growth`] for a restore or a move, whose messages are not inspected one by one.
    pub fn check_copying(&self) -> Result<(), Reason> {
        let in_memory = is_volatile(&self.env, &self.assignment.read());
        match in_memory {
            true => self.check_growth(1, Growth::State),
            false => self.check_growth(1, Growth::Entry),
        }
    }

    /// Records that a limit has refused `count` messages, and returns the error for their publishers.
    #[cold]
    pub fn refusal(&self, reason: Reason, count: usize) -> ApiError {
        if reason == Reason::DiskFull
            && let Some(error) = self.write_error()
        {
            self.memory_share().refuse(Reason::DiskFailing, count);
            return ApiError::stream_store_failed(error);
        }
        (self.memory_share()).refuse_at(Some(&self.key().1), reason, count);
        let error = memory::error_for(reason);
        match reason {
            Reason::AccountStorage => self.quotas().prohibition.unwrap_or(error),
            _ => error,
        }
    }
}

#[cfg(test)]
mod tests;
