//! Decides whether a stream may grow, and turns the limit that stops it into a counted error.

mod turnover;

use std::sync::Arc;

use budget::{Holding, Pressure, Purpose, Reason};
use jetstream::stream::Growth;
use jetstream::{ApiError, Publish, StreamMachine};
use parking_lot::{Mutex, RwLock};
use turnover::Tracker;
use wire::mqtt::{LIVE_BYTES, MEMORY_BYTES, STATE};

use super::Replica;
use super::directory::is_volatile;
use super::quota::Share;
use crate::batches::OpenBatches;
use crate::env::Env;
use crate::memory;
use crate::memory::unsaved::Peak;
use crate::meta::Assignment;

/// A stream may have this many consumers although its account's others have used up their memory. Reading it takes one.
const READERS_MIN: usize = 4;
/// While a stream's consumers take this many times the memory of their configurations, a new one is admitted like their
/// pending messages. So it does not matter whether the consumers or their messages come first.
const PENDING_PER_CONFIG: u64 = 8;
/// A stream counts as removing its contents if the next of them expires within this time.
const REMOVAL_HORIZON_NS: i64 = 1_000_000_000;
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
    /// The memory charged for the replica's state and for its consumers, at what they take on a leader.
    memory: Arc<Holding>,
    consumer_memory: Holding,
    /// The MQTT session store that a leader builds from the stream, if that is a journal.
    pub(super) session_store: Holding,
    /// What a restart would take beyond that.
    pub(super) peak: Peak,
    /// The install of a snapshot holds a clone while it charges the state itself.
    pub(super) installs: Arc<()>,
    /// The recent sizes of the stream's contents, of its consumers and of its session store.
    content_turnover: Tracker,
    consumer_turnover: Tracker,
    session_turnover: Tracker,
    /// Whether the store keeps payloads in memory.
    pub(super) is_in_memory: bool,
    /// Charges a token index before it is built, so that searches of several streams cannot take the same memory.
    take_spare: messages::TakeSpareMemory,
    /// The store's write buffer. The server chooses its size, so the account is not charged.
    buffer: Holding,
    storage: RwLock<Share>,
    /// The size of the state in an MQTT journal, according to its last record.
    live_bytes: Mutex<Option<u64>>,
    /// The stream's open fast batches.
    pub(crate) batches: OpenBatches,
}

impl Admission {
    pub(super) fn new(env: &Env, assignment: &Assignment) -> Admission {
        let account = &assignment.account;
        let stream = assignment.config.name.clone();
        let share = env.memory.pool.share(account);
        let memory = Arc::new(share.holding(Purpose::State));
        Admission {
            memory: memory.clone(),
            consumer_memory: share.holding(Purpose::Consumers),
            session_store: share.holding(Purpose::State),
            peak: Peak::new(&env.memory.unsaved),
            installs: Arc::default(),
            content_turnover: Tracker::new(),
            consumer_turnover: Tracker::new(),
            session_turnover: Tracker::new(),
            is_in_memory: is_volatile(env, assignment),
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
            storage: RwLock::default(),
            live_bytes: Mutex::default(),
            batches: env.batches.fast(account),
        }
    }

    /// All memory that is charged for the replica.
    pub(super) fn held_bytes(&self) -> u64 {
        self.memory.amount() + self.consumer_memory.amount() + self.session_store.amount()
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

    /// Takes the sizes of an MQTT journal's state from the headers of its last record.
    pub(super) fn set_live_bytes(&self, machine: &StreamMachine, subject: &[u8], headers: &[u8]) {
        // A client can rename a stream of its own messages into a journal.
        if is_journal(machine) && subject == STATE.as_bytes() {
            *self.admission.live_bytes.lock() = wire::headers::get_number(headers, LIVE_BYTES);
            self.reserve_session_store(|| {
                wire::headers::get_number(headers, MEMORY_BYTES).unwrap_or(0)
            });
        }
    }

    /// A stream that is written in transactions has no superseded records, so all of it is charged.
    pub(super) fn follow_transaction(&self, machine: &StreamMachine) {
        *self.admission.live_bytes.lock() = None;
        self.reserve_session_store(|| machine.writer_bytes());
    }

    /// Charges a follower for the session store that it would build as the leader.
    fn reserve_session_store(&self, claimed: impl FnOnce() -> u64) {
        if !self.is_leader() {
            // A restored journal can claim anything, so a claim ends at the account's threshold.
            let memory = &self.admission.session_store;
            memory.set(claimed().min(memory.amount() + memory.share().headroom()));
        }
    }

    /// Reads that record from the disk. If it is unreadable, the whole journal is charged until the next one.
    pub(super) fn load_live_bytes(&self, machine: &StreamMachine) {
        if machine.writer_bytes() > 0 {
            return self.follow_transaction(machine);
        }
        let store = machine.store();
        let last = is_journal(machine).then(|| store.get(store.last_seq()).ok()?);
        *self.admission.live_bytes.lock() = None;
        if let Some(last) = last.flatten() {
            self.set_live_bytes(machine, &last.subject, &last.headers);
        }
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

    /// Charges the MQTT session store of a journal on its leader. The other replicas follow the journal.
    pub fn charge_session_store(&self, bytes: u64) {
        self.admission.session_store.set(bytes);
    }

    /// The size that the session store may grow to: half of what its account could take, or what it replaces.
    pub fn session_store_limit(&self) -> u64 {
        let memory = &self.admission.session_store;
        let turnover = &self.admission.session_turnover;
        turnover.record(memory.amount(), true);
        match self.memory_pressure().0 {
            Pressure::None if memory.amount() < memory.ceiling() => {
                turnover.thaw();
                memory.ceiling()
            }
            Pressure::Critical => 0,
            _ => turnover.limit(true),
        }
    }

    /// The memory that it has freed since its last checkpoint.
    pub fn unsaved_bytes(&self) -> u64 {
        self.admission.peak.freed_bytes()
    }

    /// Reports its memory to the server's pool.
    pub fn update_memory(&self) {
        self.read(|machine| self.charge_memory(machine));
    }

    pub(super) fn charge_memory(&self, machine: &StreamMachine) {
        let admission = &self.admission;
        if Arc::strong_count(&admission.installs) > 1 {
            return;
        }
        let consumer_bytes = machine.consumers().memory_bytes();
        let state_bytes = machine.memory_bytes();
        let bytes = memory::idle_stream_bytes(self.env.is_clustered()) + state_bytes;
        // A store in memory starts empty.
        if !admission.is_in_memory {
            admission.peak.record(state_bytes);
        }
        admission.memory.set(bytes - consumer_bytes);
        admission.consumer_memory.set(consumer_bytes);
        admission.charge_buffer(machine);
        machine.store().limit_token_index(&admission.take_spare);
        self.env.memory.watch(self.memory_share());
        self.record_sizes(machine);
    }

    fn record_sizes(&self, machine: &StreamMachine) {
        let admission = &self.admission;
        let content_size = machine.content_size(admission.is_in_memory);
        let consumer_size = machine.consumers().config_bytes();
        (admission.content_turnover).record(content_size, self.is_leader());
        (admission.consumer_turnover).record(consumer_size, self.is_leader());
    }

    /// Whether the account is at its threshold, and the stream would only replace contents that it has removed.
    fn is_turning_over(&self) -> bool {
        if self.memory_pressure().0 == Pressure::None {
            self.admission.content_turnover.thaw();
            return false;
        }
        let horizon_ns = self.now_ns().saturating_add(REMOVAL_HORIZON_NS);
        let is_removing = self.read(|machine| {
            self.record_sizes(machine);
            machine.is_removing_by(horizon_ns)
        });
        self.admission.content_turnover.may_grow(is_removing)
    }

    /// The highest pressure on the account's state on any server with a replica of this stream, and the limit that causes
    /// it.
    pub fn memory_pressure(&self) -> (Pressure, Reason) {
        let hosts_replica = |node| self.assignment.read().replicas.contains(&node);
        let share = self.memory_share();
        let held = || self.admission.memory.amount() + self.admission.session_store.amount();
        match self.env.memory.pressure(share, hosts_replica) {
            (Pressure::Exhausted, Reason::Memory) if share.admits_stream_alone(held()) => {
                (Pressure::None, Reason::Memory)
            }
            pressure => pressure,
        }
    }

    /// Like [`Replica::memory_pressure`], for the account's consumers.
    pub(crate) fn consumer_pressure(&self) -> (Pressure, Reason) {
        let hosts_replica = |node| self.assignment.read().replicas.contains(&node);
        (self.env.memory).consumer_pressure(self.memory_share(), hosts_replica)
    }

    /// Checks the memory for a new consumer of the stream, which has `count` with those that are proposed.
    pub fn admit_consumer(&self, count: usize) -> Result<(), Reason> {
        let (pressure, limit) = self.consumer_pressure();
        let turnover = &self.admission.consumer_turnover;
        if pressure == Pressure::None {
            turnover.thaw();
            return Ok(());
        }
        let consumer_bytes = self.admission.consumer_memory.amount();
        let is_mostly_pending = consumer_bytes > PENDING_PER_CONFIG * turnover.size();
        let counts_as_pending = count < READERS_MIN || is_mostly_pending;
        let is_exempt =
            turnover.may_grow(false) || (counts_as_pending && pressure < Pressure::Critical);
        match is_exempt && !self.memory_share().has_overrun_pool() {
            true => Ok(()),
            false => Err(limit),
        }
    }

    /// Checks the limits on storing `bytes` more, with this effect on memory. `is_replacing` says that the stream is
    /// [turning over](Replica::is_turning_over).
    fn check_growth(&self, bytes: u64, growth: Growth, is_replacing: bool) -> Result<(), Reason> {
        let (storage, (pressure, memory_limit)) = (self.quotas(), self.memory_pressure());
        let share = self.memory_share();
        let is_small = || {
            let pool = share.pool();
            !self.admission.is_in_memory
                && pool.has_whole_floors()
                && self.admission.memory.amount() < pool.floor()
        };
        let lacks_memory = match (growth, pressure) {
            (Growth::None, _) | (_, Pressure::None) => false,
            (Growth::Turnover, _) => self.admission.is_in_memory && share.has_overrun_pool(),
            (Growth::Entry, Pressure::Exhausted) => false,
            // The large streams of an account do not stop the messages of its small ones.
            (Growth::Entry, Pressure::Critical) => {
                memory_limit == Reason::StateQuota || !is_small()
            }
            (Growth::State, Pressure::Exhausted) => !is_replacing,
            (Growth::State, Pressure::Critical) => true,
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
        let fits = self.check_growth(bytes, Growth::State, false).is_ok();
        if fits {
            self.admission.content_turnover.thaw();
        }
        fits
    }

    /// Returns the check for the messages of one command, in their order. It admits each by what it adds, less what it
    /// frees.
    pub fn message_check(&self) -> impl FnMut(&Publish) -> Result<(), Reason> {
        let in_memory = self.admission.is_in_memory;
        let is_replacing = self.is_turning_over();
        let mut admitted = 0;
        move |message: &Publish| {
            let (mut bytes, growth) =
                self.read(|it| (it.size_of(message), it.growth(message, in_memory)));
            // The size of a replaced message may have to be read from the disk.
            if self
                .check_growth(admitted + bytes, growth, is_replacing)
                .is_err()
            {
                bytes = self.read(|machine| machine.added_bytes(message));
                let total = if bytes == 0 { 0 } else { admitted + bytes };
                self.check_growth(total, growth, is_replacing)?;
            }
            admitted += bytes;
            Ok(())
        }
    }

    /// [`Replica::check_growth`] for a restore or a move, whose messages are not inspected one by one.
    pub fn check_copying(&self) -> Result<(), Reason> {
        let hosts_replica = |node| self.assignment.read().replicas.contains(&node);
        (self.env.memory).check_restore(self.memory_share(), hosts_replica)?;
        let storage = self.quotas();
        let excess = self.env.offer().restorable_excess(self.config().storage);
        if storage
            .server
            .left()
            .is_some_and(|left| left < -(excess as i64))
        {
            Err(Reason::ServerStorage)
        } else if !storage.is_allowed(1) {
            Err(Reason::AccountStorage)
        } else {
            self.check_growth(0, Growth::None, false)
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
