//! Backpressure from a connection's unsent bytes: consumers wait, publishers are slowed down, and finally the
//! connection is closed as a slow consumer.

use subject::Location;
use wire::CloseReason;

use crate::{
    account::Account,
    batch::{self, Lag},
    connection::{Connection, traits},
    delivery::OriginKind,
    outbound::{CHUNK_BYTES, Outbound, Pressure, Writer},
    subscription::{Sub, Target},
};

/// A publisher is slowed down a little when a target has more than this part of its allowed backlog,
const BEHIND_SHARE: usize = 32;
/// and a lot when it has three quarters of it.
const CRITICAL_SHARE: (usize, usize) = (3, 4);
/// JetStream waits for a connection that has this much unsent, or a quarter of its limit.
const CONGESTED_BYTES: usize = 2 * 1024 * 1024;

/// The state of the connections that a message would go to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    pub is_congested: bool,
    /// One of them is a server link, so the backlog of the real subscribers is unknown.
    pub is_remote: bool,
}

impl Account {
    /// Whether a sender that can wait should, before it sends more to `subject`.
    pub fn backlog(&self, subject: &[u8]) -> Backlog {
        self.at_recipient(subject, |account, subject| {
            let (matches, mut is_remote) = (account.matches(subject), false);
            let mut is_congested = |sub: &Sub| {
                connection_of(sub).is_some_and(|target| {
                    is_remote |= target.kind != OriginKind::Client;
                    let out = target.out.lock();
                    out.pending() > CONGESTED_BYTES.min(target.max_pending / 4)
                        || out.charge.pressure() > Pressure::None
                })
            };
            // One slow member must not stop a queue group, but a route carries the messages of others too.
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
}

fn connection_of(sub: &Sub) -> Option<&Connection> {
    match &sub.target {
        Target::Client(target) => Some(target),
        Target::Encoded(encoded) => Some(&encoded.connection),
        Target::Link(remote) => Some(&remote.link.connection),
        Target::Shadow(shadow) => connection_of(&shadow.of),
        Target::Handler(_) | Target::Service(_) => None,
    }
}

/// Called after an append: assigns a writer and applies backpressure. Returns whether the caller must put the target on
/// its batch's list.
#[inline]
pub fn settle(out: &mut Outbound, target: &Connection) -> bool {
    let pending = out.pending();
    if (pending > target.max_pending / BEHIND_SHARE || !out.charge.covers(pending))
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
fn apply_backpressure(out: &mut Outbound, target: &Connection) -> Option<bool> {
    let pending = out.pending();
    if !out.charge.covers(pending) {
        out.report_traffic();
    }
    out.charge.set(pending);
    let (pressure, is_blocked) = (
        out.charge.pressure(),
        matches!(out.writer, Writer::Blocked | Writer::Writing),
    );
    if is_critical(out, target) || is_blocked && pressure > Pressure::None {
        batch::note_lag(Lag::Critical);
    } else if is_behind(out, target) {
        batch::note_lag(Lag::Behind);
    } else if has_backlog(out, target) {
        batch::note_lag(Lag::Backlog);
    }
    if is_critical(out, target) && target.has_trait(traits::DROPS_WHEN_SLOW) {
        target.set_full(true);
    }
    // A link that all accounts share is closed only when it alone has used up the pool.
    let is_to_blame = !matches!(target.kind, OriginKind::Route | OriginKind::Gateway)
        || out.charge.exceeds_budget();
    out.exhausted_pool |= is_blocked && pressure == Pressure::Exhausted && is_to_blame;
    if pending > target.max_pending || out.exhausted_pool {
        out.clear();
        target.close(CloseReason::SlowConsumerPendingBytes);
        return Some(false);
    }
    // A wide fan-out would otherwise hold a copy for every target until the batch ends.
    (pressure > Pressure::None && !is_blocked).then(|| {
        batch::flush_next_at_once();
        true
    })
}

/// A client with a full socket has enough to read during a publisher's pause, so a longer backlog would only take memory.
fn is_behind(out: &Outbound, target: &Connection) -> bool {
    out.pending() > target.max_pending / BEHIND_SHARE
        || out.writer == Writer::Blocked && has_backlog(out, target)
}

fn has_backlog(out: &Outbound, target: &Connection) -> bool {
    target.kind == OriginKind::Client && out.pending() > CHUNK_BYTES
}

pub fn is_critical(out: &Outbound, target: &Connection) -> bool {
    out.pending() > target.max_pending / CRITICAL_SHARE.1 * CRITICAL_SHARE.0
}
