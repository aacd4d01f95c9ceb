//! The rules for a connection's unsent bytes.
//!
//! As a connection's backlog approaches `max_pending`, consumers wait and publishers are slowed down. Beyond that limit
//! the connection is closed, as in nats-server. The same happens earlier if all backlogs together use up the free memory.
//!
//! Links have [further rules](link).

pub(crate) mod link;

use std::sync::{Arc, atomic::Ordering};

use budget::{Evictable, Share};
use subject::Location;
use wire::CloseReason;

use crate::{
    backpressure::{self, Lag},
    batch,
    model::{
        account::Account,
        connection::{Connection, traits},
        delivery::OriginKind,
        subscription::{Sub, Target},
    },
    outbound::{CHUNK_BYTES, CONGESTED_BYTES, NEGLIGIBLE_BYTES, Outbound, QueueKey, Writer},
};

/// A small backlog is checked only each time it grows by this many bytes, so that a single message touches no shared
/// counter.
const CHECK_STEP_BYTES: usize = 16 * 1024;
/// A publisher is slowed down slightly when a target's backlog exceeds `max_pending` divided by this.
const BEHIND_SHARE: usize = 32;
/// A publisher is slowed down heavily when a target's backlog exceeds this fraction of `max_pending`.
const CRITICAL_SHARE: (usize, usize) = (3, 4);

/// The state of the connections that a message would go to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    pub is_congested: bool,
    /// One of them is a server link, so the backlog of the real subscribers is unknown.
    pub is_remote: bool,
}

impl Account {
    /// The backlog of the receivers of `subject`. A sender that can wait checks it before sending more, and that
    /// makes their backlogs count as deliveries.
    pub fn backlog(&self, subject: &[u8]) -> Backlog {
        self.at_recipient(subject, |account, subject| {
            let (matches, mut is_remote) = (account.matches(subject), false);
            let mut is_congested = |sub: &Sub| {
                is_remote |= sub.remote().is_some();
                is_congested(account, sub)
            };
            // A queue group is congested only if all of its local members are, so that one slow member cannot stop it.
            // One congested route is enough, because it also carries the account's other traffic.
            let is_congested = matches.plain().any(&mut is_congested)
                || matches.queues().any(|queue| {
                    queue.remote().any(&mut is_congested)
                        || queue.count(Location::Local) > 0
                            && queue.members(Location::Local).all(&mut is_congested)
                });
            Backlog {
                is_congested,
                is_remote,
            }
        })
        .unwrap_or_default()
    }

    /// Like [`Account::backlog`], for a reply that a client waits for. That waits only for memory or for a link, and not
    /// for the client's other messages. Any subscriber may be the requester, so one that is slow does not stop it.
    pub fn reply_backlog(&self, subject: &[u8]) -> Backlog {
        self.at_recipient(subject, |account, subject| {
            let matches = account.matches(subject);
            let mut backlog = Backlog::default();
            let mut are_all_full = None;
            let mut visit = |sub: &Sub| {
                let is_remote = sub.remote().is_some();
                let is_full =
                    !is_remote && exceeds(sub, account.queue_key(), |max_pending| max_pending / 2);
                backlog.is_remote |= is_remote;
                backlog.is_congested |= is_remote && is_congested(account, sub);
                are_all_full = Some(is_full && are_all_full.unwrap_or(true));
            };
            matches.plain().for_each(&mut visit);
            for queue in matches.queues() {
                queue.remote().for_each(&mut visit);
                queue.members(Location::Local).for_each(&mut visit);
            }
            backlog.is_congested |= are_all_full == Some(true);
            backlog
        })
        .unwrap_or_default()
    }
}

fn is_congested(account: &Account, sub: &Sub) -> bool {
    exceeds(sub, account.queue_key(), |max_pending| {
        CONGESTED_BYTES.min(max_pending / 4)
    })
}

/// Whether a subscriber's backlog lacks memory, or exceeds the limit that follows from its `max_pending`. On a link,
/// only the queue of the subscription's account counts.
fn exceeds(sub: &Sub, key: QueueKey, limit: fn(usize) -> usize) -> bool {
    let target = match &sub.target {
        Target::Client(target) => target,
        Target::Encoded(encoded) => &encoded.connection,
        Target::Link(_) if sub.is_paused.load(Ordering::Relaxed) => return true,
        Target::Link(remote) => &remote.link.connection,
        Target::Shadow(shadow) => {
            let importer = shadow.link.importer.upgrade();
            return importer.is_some_and(|it| exceeds(&shadow.of, it.queue_key(), limit));
        }
        Target::Handler(handler) => return handler.backpressure().is_some(),
        Target::Service(_) => return false,
    };
    let mut out = target.out.lock();
    out.note_paced();
    let queued = out.queued_bytes(key);
    queued > limit(target.max_pending)
        || queued > NEGLIGIBLE_BYTES && out.share().is_backlogged()
        || out.takes_turns() && link::is_filled_by(&out, target, key)
        || out.share().must_defer_deliveries()
}

fn holds_scarce_memory(out: &Outbound) -> bool {
    out.pending() > NEGLIGIBLE_BYTES && out.share().is_backlogged()
}

/// Called after an append: assigns a writer and applies backpressure. Returns whether the caller must put the target on
/// its batch's list.
#[inline]
pub(crate) fn settle(out: &mut Outbound, target: &Arc<Connection>) -> bool {
    if out.pending() >= out.next_check
        && let Some(must_write) = apply_backpressure(out, target)
    {
        return must_write;
    }
    if out.writer != Writer::Idle {
        return false;
    }
    out.writer = Writer::Scheduled;
    true
}

/// Overrides [`settle`] if the target must be flushed at once or closed.
#[inline(never)]
fn apply_backpressure(out: &mut Outbound, target: &Arc<Connection>) -> Option<bool> {
    let pending = out.pending();
    out.next_check = (pending + CHECK_STEP_BYTES).min(target.max_pending / BEHIND_SHARE);
    if pending <= NEGLIGIBLE_BYTES.min(target.max_pending / BEHIND_SHARE) {
        return None;
    }
    out.report_traffic();
    out.charge();
    target.register_for_eviction(out);
    let lag = lag(out, target);
    if lag == Lag::Critical {
        target.set_full(target.has_trait(traits::DROPS_WHEN_SLOW));
    }
    backpressure::note_lag(lag);
    if pending > target.max_pending && !link::has_grace(out, target) {
        out.clear();
        target.close(CloseReason::SlowConsumerPendingBytes);
        return Some(false);
    }
    // A wide fan-out would otherwise hold a copy for every target until the batch ends.
    let is_writable = matches!(out.writer, Writer::Idle | Writer::Scheduled);
    (is_writable && holds_scarce_memory(out) || out.share().pool().must_reclaim()).then(|| {
        batch::flush_next_at_once();
        true
    })
}

impl Evictable for Connection {
    fn lag(&self) -> Option<(Arc<Share>, u64)> {
        let out = self.out.lock();
        let (lag, share) = (out.lag()?, out.share().clone());
        if !self.pauses_publishers() {
            return Some((share, lag));
        }
        // Closing such a link costs all of its senders messages, so clients go first, and then the largest link.
        let rank = u64::from((out.pending() + 1).ilog2());
        (!link::is_moving(&out, self) || share.holds_most_backlogs()).then_some((share, rank))
    }

    fn evict(&self) {
        self.close_for_memory();
        self.out.lock().clear();
    }
}

fn lag(out: &Outbound, target: &Connection) -> Lag {
    match target.kind == OriginKind::Client && out.pending() > CHUNK_BYTES {
        // The time that a leafnode gets beyond its limit must not cost its hub's publishers anything.
        _ if target.kind == OriginKind::Leaf && out.pending() > target.max_pending => Lag::None,
        _ if is_critical(out, target) => Lag::Critical,
        _ if out.selected_bytes() > target.max_pending / BEHIND_SHARE => Lag::Behind,
        // A client with a full socket has enough to read during a publisher's pause, so more would only take memory.
        true if out.writer == Writer::Blocked => Lag::Behind,
        true => Lag::Backlog,
        false => Lag::None,
    }
}

/// Whether the target is about to be closed, so that publishers stall or its messages are dropped.
pub(crate) fn is_critical(out: &Outbound, target: &Connection) -> bool {
    let bytes = out.selected_bytes();
    bytes > target.max_pending / CRITICAL_SHARE.1 * CRITICAL_SHARE.0
        || out.writer == Writer::Blocked && bytes > CHUNK_BYTES && out.share().is_near_eviction()
}

impl Connection {
    fn register_for_eviction(self: &Arc<Connection>, out: &mut Outbound) {
        if out.registration.is_none() {
            out.registration = Some(out.share().pool().register(Arc::<Self>::downgrade(self)));
        }
    }

    /// Counts the buffers of the connection's transport and protocol as part of its backlog.
    pub fn charge_buffers(self: &Arc<Connection>, bytes: usize) {
        let mut out = self.out.lock();
        out.buffered = bytes;
        out.charge();
        self.register_for_eviction(&mut out);
        let pool = out.share().pool();
        let full_pool = pool.must_reclaim().then(|| pool.clone());
        drop(out);
        full_pool.inspect(|pool| pool.reclaim());
    }

    /// Appends control bytes (`+OK`, `PONG`, `-ERR`, `INFO` …) behind the queued data. On a link, they overtake the
    /// accounts' queues.
    pub fn send(self: &Arc<Connection>, size: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        self.send_with(|out| out.append(size, encode));
    }

    /// Appends operations to a link that must stay in order with an account's messages.
    pub(crate) fn send_for(
        self: &Arc<Connection>,
        account: &Account,
        size: usize,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        self.send_with(|out| {
            out.select(account.queue_key(), size);
            out.append(size, encode);
        });
    }

    /// Like [`Connection::send`], but ahead of all queued messages. For the pings and pongs of a link.
    pub fn send_first(self: &Arc<Connection>, encode: impl FnOnce(&mut Vec<u8>)) {
        self.send_with(|out| out.prepend(encode));
    }

    /// Lets `add` append to the queue, and schedules the write.
    pub fn send_with(self: &Arc<Connection>, add: impl FnOnce(&mut Outbound)) {
        let mut out = self.out.lock();
        out.deselect();
        add(&mut out);
        let must_flush = settle(&mut out, self);
        drop(out);
        if must_flush {
            batch::schedule_flush(self);
        }
    }
}
