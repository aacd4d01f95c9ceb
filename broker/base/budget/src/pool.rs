//! The memory that all accounts and purposes borrow from.
//!
//! Queues drain by themselves, so their senders wait: an account's queues are [congested](Share::is_congested) once
//! they hold as much as is still free.
//!
//! Backlogs drain only as fast as their subscribers read, so no sender waits for them. They use the free memory, and are
//! [evicted](Pool::reclaim) when it runs out.
//!
//! Sessions and state do not drain, so their growth is refused, but only when the pool is down to its reserve. What an
//! account adds from then on is its *overdraft*, and only that counts against it. The account that grows is therefore
//! the one that is refused, however much the others already hold.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::refusal::Reason;
use counter::{Counter, Padded};

mod backlogs;
mod counter;
mod refusals;
mod unexplained;

pub use backlogs::{Evictable, Registration};

/// A queue below this size always takes another entry, so that one full queue does not stop the others of its account.
pub const QUEUE_FLOOR_BYTES: u64 = 64 << 10;
/// See [`Pool::used_for_state`]. A checkpoint takes up to a segment's size for a moment.
const CHECKPOINT_BYTES: u64 = 10 << 20;
const UNLIMITED: u64 = u64::MAX / 2;

/// What memory is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Connections and subscriptions.
    Sessions,
    /// Streams with their indexes, message ids and consumers; memory streams; MQTT sessions.
    State,
    /// Messages and requests that are arriving or waiting.
    Queues,
    /// Messages that are being sent.
    Backlogs,
    /// Anything that can be computed or read again.
    Caches,
    /// The part of the backlogs that consumers have delivered. The pool does not count it again.
    Deliveries,
    /// The part of the queues that mirrors and sources have proposed. The pool does not count it again.
    Copies,
    /// A payload that several backlogs share. The pool counts it once, as a backlog.
    SharedPayload,
    /// An account's reference to one. It counts in that account's backlogs, so that none pays for another's delay.
    PayloadReference,
}

/// How close an account's state is to its limit. The names are part of the peer protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pressure {
    #[default]
    None,
    /// New subjects, message ids and streams are refused.
    Exhausted,
    /// The account has kept growing beyond that, so only what frees memory is admitted, and a few [sessions](Priority).
    Overdrawn,
}

/// How much of the pool's emergency memory an overdrawn account may use for a session: the smaller the value, the more.
/// Ordinary work therefore leaves enough for a client that comes to empty the broker.
#[derive(Clone, Copy, Debug)]
pub enum Priority {
    /// A connection, or one of its first subscriptions.
    Connection = 1,
    Consumer = 3,
    Ordinary = 8,
}

#[derive(Debug, Default)]
pub struct Pool {
    limit: Option<u64>,
    /// The bytes in queues, in backlogs, in caches, and in sessions and state.
    queued: Counter,
    backlogged: Counter,
    cached: Padded<AtomicU64>,
    retained: Padded<AtomicU64>,
    has_overdrafts: AtomicBool,
    /// The sum of the accounts' emergency memory.
    emergency: AtomicU64,
    /// The state that is no account's overdraft, or zero while the reserve is unused. Only a restart takes it beyond the
    /// [capacity](Pool::state_capacity).
    settled: AtomicU64,
    /// The sum of the accounts' overflow.
    overflow: AtomicU64,
    is_process_short: AtomicBool,
    /// See [`Pool::charge_unexplained`]. Its lock is taken before that of `shares`.
    unexplained: Mutex<Option<Holding>>,
    /// The sum of the intervals passed to [`Pool::tick`].
    clock_ms: AtomicU64,
    evictable: backlogs::Registry,
    shares: Mutex<BTreeMap<Box<str>, Weak<Share>>>,
}

impl Pool {
    pub fn new(limit: u64) -> Arc<Pool> {
        Arc::new(Pool {
            limit: Some(limit),
            queued: Counter::for_limit(limit),
            backlogged: Counter::for_limit(limit),
            ..Pool::default()
        })
    }

    pub fn unlimited() -> Arc<Pool> {
        Pool::new(UNLIMITED)
    }

    #[inline]
    pub fn limit(&self) -> u64 {
        self.limit.unwrap_or(UNLIMITED)
    }

    /// The exact usage, for reports. It reads the counters of all threads.
    pub fn used(&self) -> u64 {
        self.retained_and_cached() + self.queued.sum() + self.backlogged.sum()
    }

    /// The memory of sessions that is outside the pool, and so not part of [`Pool::used`].
    pub fn overflow(&self) -> u64 {
        self.overflow.load(Relaxed)
    }

    /// The usage that limits are checked against. It is off by less than 0.4% of the pool.
    #[inline]
    fn estimate(&self) -> u64 {
        self.retained_and_cached() + self.queued.estimate() + self.backlogged.estimate()
    }

    #[inline]
    fn retained_and_cached(&self) -> u64 {
        // A counter is below zero for a moment if a release overtakes its addition.
        let sum = self
            .retained
            .0
            .load(Relaxed)
            .wrapping_add(self.cached.0.load(Relaxed));
        (sum as i64).max(0) as u64
    }

    /// The free memory, to within 0.4% of the pool.
    pub fn free(&self) -> u64 {
        self.limit().saturating_sub(self.estimate())
    }

    /// The usage that limits the growth of state. Queues count only beyond the reserve, which exists for them. Backlogs
    /// never count, because they are evicted.
    fn used_for_state(&self) -> u64 {
        let exempt = self.reserve().max(CHECKPOINT_BYTES.min(self.limit() / 3));
        self.retained_and_cached() + self.queued.estimate().saturating_sub(exempt)
    }

    /// How far that usage reaches into the reserve. No account's overdraft is larger.
    fn shortfall(&self) -> u64 {
        self.used_for_state().saturating_sub(self.state_capacity())
    }

    /// The last part of the pool. It keeps queues moving, and lets other accounts grow after one has been refused.
    pub(crate) fn reserve(&self) -> u64 {
        self.limit() / 16 * 3
    }

    /// The memory that each account may add, regardless of the other accounts. Well above the limit, all accounts divide
    /// the floors of sixteen.
    pub fn floor(&self) -> u64 {
        match self.estimate() >= self.limit() + self.limit() / 8 {
            true => self.limit() / 32 / self.shares.lock().len().max(16) as u64,
            false => self.limit() / 512,
        }
    }

    /// The state that one account can always reach on an empty broker.
    pub fn state_capacity(&self) -> u64 {
        self.limit() - self.reserve()
    }

    /// Whether sessions and state alone exceed the pool, as they can after a restart with a lower limit.
    pub fn is_overrun(&self) -> bool {
        self.retained.0.load(Relaxed) > self.limit()
    }

    fn count_settled(&self) {
        let shares = (self.shortfall() > 0).then(|| self.shares());
        let settled = (shares.iter().flatten()).map(|it| {
            it.used(Purpose::State)
                .saturating_sub(it.state_overdraft.load(Relaxed))
        });
        self.settled
            .store(settled.fold(0, u64::saturating_add), Relaxed);
    }

    /// The most state that one account may hold. A restart forgets which accounts have drawn on the reserve, so this stops
    /// them, the largest first, before repeated restarts use it up. Without a restart it exceeds the pool.
    fn account_state_max(&self) -> u64 {
        let settled = self.settled.load(Relaxed).min(self.retained_and_cached());
        let left = self.limit().saturating_sub(settled);
        left.saturating_mul(8).max(self.limit() / 16)
    }

    /// Whether an overdrawn account's sessions may use memory outside the pool, because state may have taken theirs while
    /// the clients were away.
    fn admits_overflow(&self) -> bool {
        self.overflow() < self.settled.load(Relaxed) / 4
            && self.retained_and_cached() < self.limit()
            && !self.is_process_short.load(Relaxed)
    }

    /// Reports whether the process is too close to its memory limit for sessions to overflow.
    pub fn set_process_short(&self, is_short: bool) {
        self.is_process_short.store(is_short, Relaxed);
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.clock_ms.load(Relaxed)
    }

    /// Advances the clock by which queues [stall](crate::Queue::is_stalled). Call it several times a second.
    pub fn tick(&self, interval: Duration) {
        (self.clock_ms).fetch_add(interval.as_millis() as u64, Relaxed);
        self.reclaim();
        self.count_settled();
        // An idle account must not bring its overdraft into the next shortage.
        if self.shortfall() == 0 && self.has_overdrafts.swap(false, Relaxed) {
            for share in self.shares() {
                share.overdraft.store(0, Relaxed);
                share.state_overdraft.store(0, Relaxed);
                share.count_emergency(i64::MIN);
            }
        }
    }

    /// Takes a lock, so callers on a hot path keep the result.
    pub fn share(self: &Arc<Self>, account: &str) -> Arc<Share> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(account).and_then(Weak::upgrade) {
            return share;
        }
        let share = Arc::new(Share {
            pool: self.clone(),
            account: account.into(),
            used: Default::default(),
            stalled: AtomicU64::new(0),
            overdraft: AtomicU64::new(0),
            state_overdraft: AtomicU64::new(0),
            emergency: AtomicU64::new(0),
            overflow: AtomicU64::new(0),
            congested_at: AtomicU64::new(u64::MAX),
            state_quota: AtomicU64::new(u64::MAX),
            paused_us: AtomicU64::new(0),
            refusals: Mutex::default(),
        });
        shares.insert(account.into(), Arc::downgrade(&share));
        share
    }

    /// The shares of all accounts, by name.
    pub fn shares(&self) -> Vec<Arc<Share>> {
        let shares = self.shares.lock();
        shares.values().filter_map(Weak::upgrade).collect()
    }
}

/// One account's use of the pool, and its refusal counts.
#[derive(Debug)]
pub struct Share {
    pool: Arc<Pool>,
    account: Box<str>,
    /// The bytes in use, indexed by [`Purpose`].
    used: Padded<[AtomicU64; 8]>,
    /// The part of its queues that has stalled.
    pub(crate) stalled: AtomicU64,
    /// The sessions and state that it has added since the pool was down to its reserve.
    overdraft: AtomicU64,
    /// The state among that. Only this limits its state, so that clients that reconnect stop no publishes.
    state_overdraft: AtomicU64,
    /// The sessions that it has added while it was overdrawn.
    emergency: AtomicU64,
    /// The part of its sessions that is [outside the pool](Pool::admits_overflow).
    overflow: AtomicU64,
    /// The lowest usage of the account's queues since they became congested, or `u64::MAX` if they are not congested.
    congested_at: AtomicU64,
    state_quota: AtomicU64,
    paused_us: AtomicU64,
    refusals: Mutex<BTreeMap<Reason, refusals::Count>>,
}

impl Share {
    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub fn account(&self) -> &str {
        &self.account
    }

    #[inline]
    pub fn used(&self, purpose: Purpose) -> u64 {
        self.used.0[purpose as usize].load(Relaxed)
    }

    /// An empty holding.
    pub fn holding(self: &Arc<Self>, purpose: Purpose) -> Holding {
        Holding {
            share: self.clone(),
            purpose,
            amount: AtomicU64::new(0),
        }
    }

    /// A holding of `amount`, even beyond the limit.
    pub fn hold(self: &Arc<Self>, purpose: Purpose, amount: u64) -> Holding {
        let holding = self.holding(purpose);
        holding.add(amount);
        holding
    }

    // Sessions and state.

    pub fn state_quota(&self) -> Option<u64> {
        Some(self.state_quota.load(Relaxed)).filter(|quota| *quota < u64::MAX)
    }

    pub fn set_state_quota(&self, bytes: Option<u64>) {
        self.state_quota.store(bytes.unwrap_or(u64::MAX), Relaxed);
    }

    fn overdraft(&self) -> u64 {
        self.overdraft.load(Relaxed).min(self.pool.shortfall())
    }

    fn state_overdraft(&self) -> u64 {
        self.state_overdraft.load(Relaxed).min(self.overdraft())
    }

    /// The growth that the pool allows: everything above the reserve, and then until the overdraft is a quarter of what
    /// remains free.
    fn pool_headroom(&self) -> u64 {
        let free = self.pool.limit().saturating_sub(self.pool.used_for_state());
        let state = self.used(Purpose::State);
        // A restart forgets the overdraft, but state beyond the capacity can only have come from the reserve.
        let excess = state.saturating_sub(self.pool.state_capacity());
        let (reserve, overdraft) = (self.pool.reserve(), self.state_overdraft().max(excess));
        let of_reserve = free.min(reserve).saturating_sub(4 * overdraft) / 5;
        let of_floor = self.pool.floor().saturating_sub(overdraft);
        let headroom = free.saturating_sub(reserve) + of_reserve.max(of_floor);
        headroom.min(self.pool.account_state_max().saturating_sub(state))
    }

    fn quota_headroom(&self) -> u64 {
        let quota = self.state_quota.load(Relaxed);
        quota.saturating_sub(self.used(Purpose::State))
    }

    /// How much the account's state may still grow, as things are now.
    pub fn headroom(&self) -> u64 {
        self.pool_headroom().min(self.quota_headroom())
    }

    /// The memory for state that only saves time. It ends well before the pool or the quota refuses anything.
    pub fn spare(&self) -> u64 {
        let left = |limit: u64, used| (limit / 4 * 3).saturating_sub(used);
        let of_quota = left(self.state_quota.load(Relaxed), self.used(Purpose::State));
        of_quota.min(left(self.pool.state_capacity(), self.pool.used_for_state()))
    }

    /// The limit that decides [`Share::headroom`].
    pub fn state_limit(&self) -> Reason {
        match self.quota_headroom() <= self.pool_headroom() {
            true => Reason::StateQuota,
            false => Reason::Memory,
        }
    }

    /// Whether the overdraft exceeds what is left of the reserve, counting at most half of the reserve and at least the
    /// floor. Queues do not count, so that a burst of one account does not block others.
    fn is_overdrawn(&self, overdraft: u64) -> bool {
        let pool = &*self.pool;
        let left = pool.limit().saturating_sub(pool.retained.0.load(Relaxed));
        overdraft > left.min(pool.reserve() / 2).max(pool.floor())
    }

    /// Whether the account's own growth has taken the whole reserve, and more than the pool has.
    pub fn has_overrun_pool(&self) -> bool {
        self.pool.is_overrun() && self.state_overdraft() > self.pool.reserve()
    }

    pub fn pressure(&self) -> Pressure {
        let (used, quota) = (self.used(Purpose::State), self.state_quota.load(Relaxed));
        if self.headroom() > 0 {
            Pressure::None
        } else if self.is_overdrawn(self.state_overdraft())
            || used > quota.saturating_add(quota / 16)
        {
            Pressure::Overdrawn
        } else {
            Pressure::Exhausted
        }
    }

    /// Whether the account may add a session. Once it is overdrawn, that comes from the overflow, and then from a
    /// sixteenth of the pool that is set aside for emergencies, of which each account leaves at least half to the next.
    pub fn admits_session(&self, priority: Priority) -> bool {
        let left = (self.pool.limit() / 16).saturating_sub(self.pool.emergency.load(Relaxed));
        !self.is_overdrawn(self.overdraft())
            || self.pool.admits_overflow()
            || self.emergency.load(Relaxed) * (priority as u64) < left
    }

    // Queues.

    /// The bytes in the account's queues that are draining. Senders never wait for the others.
    #[inline]
    pub fn queued(&self) -> u64 {
        (self.used(Purpose::Queues)).saturating_sub(self.stalled.load(Relaxed))
    }

    /// The memory that is free for those queues, including what they hold already.
    #[inline]
    pub fn queue_limit(&self) -> u64 {
        let others = self.pool.estimate().saturating_sub(self.queued());
        let free = self.pool.limit().saturating_sub(others);
        free.max(self.pool.limit() / 128)
    }

    /// Whether the account's queues hold half of their limit, so that their senders have to wait.
    #[inline]
    pub fn is_congested(&self) -> bool {
        let (used, mark) = (self.queued(), self.congested_at.load(Relaxed));
        let is_congested = used >= self.queue_limit() / 2;
        match is_congested {
            true if used < mark => self.congested_at.store(used, Relaxed),
            false if mark != u64::MAX => self.congested_at.store(u64::MAX, Relaxed),
            _ => {}
        }
        is_congested
    }

    /// Whether the queues have grown to seven eighths of their limit, and accept no more. Only senders that cannot be
    /// paused get this far. Another account that lowers the limit does not cause it.
    #[inline]
    pub fn is_flooded(&self) -> bool {
        let used = self.queued();
        self.is_congested()
            && used >= self.queue_limit() / 8 * 7
            && used.saturating_sub(self.congested_at.load(Relaxed)) >= 8 * self.pool.floor()
    }

    /// Records that reading from a sender was paused for this long.
    pub fn add_paused(&self, time: Duration) {
        self.paused_us.fetch_add(time.as_micros() as u64, Relaxed);
    }

    pub fn paused(&self) -> Duration {
        Duration::from_micros(self.paused_us.load(Relaxed))
    }

    /// `change` is in two's complement.
    #[inline]
    fn count(&self, purpose: Purpose, change: u64) {
        use Purpose::*;
        let counter = match purpose {
            PayloadReference => Backlogs,
            other => other,
        };
        self.used.0[counter as usize].fetch_add(change, Relaxed);
        match purpose {
            Queues => self.pool.queued.add(change as i64),
            Backlogs | SharedPayload => self.pool.backlogged.add(change as i64),
            Caches => _ = self.pool.cached.0.fetch_add(change, Relaxed),
            Sessions | State => self.count_retained(purpose, change as i64),
            Deliveries | Copies | PayloadReference => {}
        }
    }

    fn count_retained(&self, purpose: Purpose, mut change: i64) {
        let overflows = || self.pool.admits_overflow() && self.is_overdrawn(self.overdraft());
        if purpose == Purpose::Sessions && (change < 0 || overflows()) {
            // Emergency memory returns first. Otherwise each refused connection would move overflow into the pool.
            let rest = change - self.count_emergency(change.min(0));
            let added = add_clamped(&self.overflow, rest, u64::MAX);
            if added != 0 {
                self.pool.overflow.fetch_add(added, Relaxed);
                change -= added as i64;
            }
        }
        self.pool.retained.0.fetch_add(change as u64, Relaxed);
        let shortfall = self.pool.shortfall();
        let of_state = if purpose == Purpose::State { change } else { 0 };
        add_clamped(&self.state_overdraft, of_state, shortfall);
        if add_clamped(&self.overdraft, change, shortfall) != 0 {
            self.pool.has_overdrafts.store(true, Relaxed);
        }
        if purpose == Purpose::Sessions && change > 0 && self.is_overdrawn(self.overdraft()) {
            self.count_emergency(change);
        }
    }

    /// Returns the actual change.
    fn count_emergency(&self, change: i64) -> i64 {
        let added = add_clamped(&self.emergency, change, u64::MAX);
        self.pool.emergency.fetch_add(added, Relaxed);
        added as i64
    }
}

/// Changes a counter within `0..=max`. Returns the actual change, in two's complement.
fn add_clamped(counter: &AtomicU64, change: i64, max: u64) -> u64 {
    let add = |old: u64| old.saturating_add_signed(change).min(max);
    let update = |old| Some(add(old)).filter(|new| *new != old);
    (counter.try_update(Relaxed, Relaxed, update)).map_or(0, |old| add(old).wrapping_sub(old))
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut shares = self.pool.shares.lock();
        // The account may have a new share already.
        if shares.get(&self.account).map(Weak::strong_count) == Some(0) {
            shares.remove(&self.account);
        }
    }
}

/// The memory of one buffer, stream or connection. It returns to the pool when this is dropped.
#[derive(Debug)]
pub struct Holding {
    share: Arc<Share>,
    purpose: Purpose,
    amount: AtomicU64,
}

impl Holding {
    #[inline]
    pub fn share(&self) -> &Arc<Share> {
        &self.share
    }

    #[inline]
    pub fn amount(&self) -> u64 {
        self.amount.load(Relaxed)
    }

    /// Adds `amount`, unless the account is at its limit for this purpose. The last addition may overshoot.
    #[inline]
    pub fn try_add(&self, amount: u64) -> bool {
        let (share, pool) = (&*self.share, &*self.share.pool);
        let fits = match self.purpose {
            Purpose::Sessions => share.admits_session(Priority::Ordinary),
            Purpose::State => share.headroom() > 0,
            Purpose::Queues => self.amount() < QUEUE_FLOOR_BYTES || !share.is_flooded(),
            // All caches share a twelfth of the pool. An account may take at most half of what the others leave of
            // that.
            Purpose::Caches => {
                let left = (pool.limit() / 12).saturating_sub(pool.cached.0.load(Relaxed));
                share.used(Purpose::Caches) < left && self.amount() < self.ceiling()
            }
            _ => true,
        };
        if fits {
            self.add(amount);
        }
        fits
    }

    /// The size that a buffer should limit itself to, if it can choose: half of what it could take. A cache has to shrink
    /// to this before anything else is refused.
    pub fn ceiling(&self) -> u64 {
        let (share, pool, own) = (&*self.share, &*self.share.pool, self.amount());
        let others = |used: u64| used.saturating_sub(own);
        let available = match self.purpose {
            Purpose::Queues => share.queue_limit().saturating_sub(others(share.queued())),
            Purpose::Caches => pool
                .state_capacity()
                .saturating_sub(others(pool.estimate())),
            _ => own + share.headroom(),
        };
        available / 2
    }

    /// Adds `amount`, even beyond the limit.
    #[inline]
    pub fn add(&self, amount: u64) {
        self.amount.fetch_add(amount, Relaxed);
        self.share.count(self.purpose, amount);
    }

    #[inline]
    pub fn release(&self, amount: u64) {
        self.add(amount.wrapping_neg());
    }

    /// Sets the amount held, even beyond the limit.
    #[inline]
    pub fn set(&self, amount: u64) {
        if amount != self.amount() {
            let before = self.amount.swap(amount, Relaxed);
            self.share.count(self.purpose, amount.wrapping_sub(before));
        }
    }

    /// Like [`Holding::set`], for state that was admitted before a restart. It does not count as overdraft, because the
    /// order in which streams open does not show which account has grown.
    ///
    /// State is resident while it loads, so it may be [charged](Pool::charge_unexplained) already. It takes that over.
    pub fn restore(&self, amount: u64) {
        debug_assert_eq!(self.purpose, Purpose::State);
        let added = amount.saturating_sub(self.amount());
        if added == 0 {
            return self.set(amount);
        }
        let unexplained = self.share.pool.unexplained.lock();
        if let Some(holding) = &*unexplained {
            holding.set(holding.amount().saturating_sub(added));
        }
        self.amount.fetch_add(added, Relaxed);
        self.share.used.0[Purpose::State as usize].fetch_add(added, Relaxed);
        self.share.pool.retained.0.fetch_add(added, Relaxed);
        self.share.pool.count_settled();
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests;
