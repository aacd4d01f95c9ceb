//! The rules for a connection's unsent bytes.
//!
//! As a connection's backlog approaches `max_pending`, consumers wait and publishers are slowed down. Beyond that limit
//! the connection is closed, as in nats-server. The same happens earlier if all backlogs together use up the free memory.
//!
//! Closing a route or gateway loses the messages of every account. So it first pauses its publishers, and then drops
//! replies to the direct gets of the accounts that overload it regardless.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use budget::{Drain, Evictable, Purpose, Share, Ticket};
use subject::Location;
use wire::{CloseReason, headers};

use crate::{
    backpressure::{self, Lag},
    batch,
    model::{
        account::Account,
        connection::{Connection, traits},
        delivery::OriginKind,
        message::Message,
        subscription::{Sub, Target},
    },
    outbound::{CHUNK_BYTES, CONGESTED_BYTES, NEGLIGIBLE_BYTES, Outbound, Writer, overload::Load},
};

/// A small backlog is checked only each time it grows by this many bytes, so that a single message touches no shared
/// counter.
const CHECK_STEP_BYTES: usize = 16 * 1024;
/// A publisher is slowed down slightly when a target's backlog exceeds `max_pending` divided by this.
const BEHIND_SHARE: usize = 32;
/// A publisher is slowed down heavily when a target's backlog exceeds this fraction of `max_pending`.
const CRITICAL_SHARE: (usize, usize) = (3, 4);
/// A route or gateway pauses its publishers when its backlog exceeds `max_pending` divided by this.
const LINK_PAUSE_SHARE: usize = 2;
/// A route or gateway is closed only at this multiple of `max_pending`. A pause delays only a client's next message, so
/// enough clients exceed `max_pending` with one message each.
const LINK_CLOSE_FACTOR: usize = 4;
/// A link with less than the backlogs of all links divided by this drops nothing to save memory.
const LINK_MEMORY_SHARE: u64 = 4;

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
                is_congested(sub)
            };
            // A queue group is congested only if all of its local members are, so that one slow member cannot stop it.
            // One congested route is enough, because it also carries other traffic.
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
                let is_full = !is_remote && exceeds(sub, |max_pending| max_pending / 2);
                backlog.is_remote |= is_remote;
                backlog.is_congested |= is_remote && is_congested(sub);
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

fn is_congested(sub: &Sub) -> bool {
    exceeds(sub, |max_pending| CONGESTED_BYTES.min(max_pending / 4))
}

/// Whether a subscriber's backlog lacks memory, or exceeds the limit that follows from its `max_pending`.
fn exceeds(sub: &Sub, limit: fn(usize) -> usize) -> bool {
    let target = match &sub.target {
        Target::Client(target) => target,
        Target::Encoded(encoded) => &encoded.connection,
        Target::Link(_) if sub.is_paused.load(Ordering::Relaxed) => return true,
        Target::Link(remote) => &remote.link.connection,
        Target::Shadow(shadow) => return exceeds(&shadow.of, limit),
        Target::Handler(handler) => return handler.backpressure().is_some(),
        Target::Service(_) => return false,
    };
    let mut out = target.out.lock();
    out.note_paced();
    out.pending() > limit(target.max_pending)
        || holds_scarce_memory(&out)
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
    let has_grace = target.is_shared() && pending / LINK_CLOSE_FACTOR < target.max_pending;
    if pending > target.max_pending && !has_grace {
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

/// What a publisher waits for if a route or gateway is short of memory, or has half of its `max_pending`. Closing the link
/// instead would lose the messages of other accounts.
pub(crate) fn link_ticket(out: &Outbound, link: &Arc<Connection>) -> Option<Ticket> {
    let (pending, limit) = (
        out.pending() as u64,
        (link.max_pending / LINK_PAUSE_SHARE) as u64,
    );
    let is_full = pending > limit || out.writer == Writer::Blocked && holds_scarce_memory(out);
    (is_full && link.is_shared()).then(|| {
        let position = out.offset() - limit.min(pending / 8 * 7);
        Ticket::new(link.clone(), position, pending, true)
    })
}

/// Whether a congested link takes a message of `bytes`.
#[cold]
pub(crate) fn admit_to_link(
    out: &mut Outbound,
    link: &Connection,
    message: &Message<'_>,
    bytes: usize,
) -> bool {
    if !link.is_shared() || !is_single_get_reply(message) {
        return true;
    }
    let (pending, all_links) = (out.pending() as u64, out.share());
    let load = Load {
        sent: out.sent(),
        pending,
        limit: link.max_pending as u64,
        is_short_of_memory: all_links.is_next_to_be_evicted()
            && pending >= all_links.used(Purpose::Backlogs) / LINK_MEMORY_SHARE,
    };
    let account = Arc::as_ptr(message.account).addr();
    (out.overload.get_or_insert_default()).admit(account, bytes as u64, load, Instant::now)
}

/// Only these may be dropped: the loss is a timeout, and the get can be repeated. Any other message may be one of a series,
/// whose receiver would not notice the gap. A batch's parts and republished messages name their predecessor.
fn is_single_get_reply(message: &Message<'_>) -> bool {
    let has = |name| headers::get(&message.body[..message.header_len], name).is_some();
    message.origin.kind != OriginKind::Client
        && message.reply.is_none()
        && !message.is_from_consumer()
        && has("Nats-Time-Stamp")
        && !has("Nats-Last-Sequence")
}

impl Drain for Connection {
    fn drained(&self) -> u64 {
        let out = self.out.lock();
        match self.is_closed() || out.is_stalled() {
            true => u64::MAX,
            false => out.sent(),
        }
    }
}

impl Evictable for Connection {
    fn lag(&self) -> Option<(Arc<Share>, u64)> {
        let out = self.out.lock();
        let (lag, share) = (out.lag()?, out.share().clone());
        if !self.is_shared() {
            return Some((share, lag));
        }
        // Closing a link that accounts share costs all of them messages, so clients go first, and then the largest link.
        let rank = u64::from((out.pending() + 1).ilog2());
        (out.is_stalled() || share.holds_most_backlogs()).then_some((share, rank))
    }

    fn evict(&self) {
        self.close_for_memory();
        self.out.lock().clear();
    }
}

fn lag(out: &Outbound, target: &Connection) -> Lag {
    match target.kind == OriginKind::Client && out.pending() > CHUNK_BYTES {
        _ if is_critical(out, target) => Lag::Critical,
        _ if out.pending() > target.max_pending / BEHIND_SHARE => Lag::Behind,
        // A client with a full socket has enough to read during a publisher's pause, so more would only take memory.
        true if out.writer == Writer::Blocked => Lag::Behind,
        true => Lag::Backlog,
        false => Lag::None,
    }
}

/// Whether the target is about to be closed, so that publishers stall or its messages are dropped.
pub(crate) fn is_critical(out: &Outbound, target: &Connection) -> bool {
    out.pending() > target.max_pending / CRITICAL_SHARE.1 * CRITICAL_SHARE.0
        || out.writer == Writer::Blocked
            && out.pending() > CHUNK_BYTES
            && out.share().is_near_eviction()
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

    /// Appends control bytes (`+OK`, `PONG`, `-ERR`, `INFO` …) behind the queued data.
    pub fn send(self: &Arc<Connection>, size: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        self.send_with(|out| out.append(size, encode));
    }

    /// Like [`Connection::send`], but ahead of the queued messages. For pings and pongs on a slow link.
    pub fn send_first(self: &Arc<Connection>, encode: impl FnOnce(&mut Vec<u8>)) {
        self.send_with(|out| out.prepend(encode));
    }

    /// Lets `add` append to the queue, and schedules the write.
    pub fn send_with(self: &Arc<Connection>, add: impl FnOnce(&mut Outbound)) {
        let mut out = self.out.lock();
        add(&mut out);
        let must_flush = settle(&mut out, self);
        drop(out);
        if must_flush {
            batch::schedule_flush(self);
        }
    }
}
