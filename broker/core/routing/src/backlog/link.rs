//! The rules for the backlog of a link.
//!
//! Closing a link loses the messages of all of its senders. So a full link first pauses the publishers of the accounts
//! that fill it. A route or gateway then drops their replies to direct gets, which have no publisher to pause. A hub
//! does neither for a leafnode: permission to subscribe must not be enough to stop its publishers.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use budget::{Drain, Purpose, Ticket};
use wire::headers;

use crate::{
    backpressure::is_foreign,
    model::{
        connection::{Connection, traits},
        delivery::OriginKind,
        message::Message,
    },
    outbound::{NEGLIGIBLE_BYTES, Outbound, QueueKey, Writer},
    policy::{LinkKind, Source},
};

/// A link is full when its backlog exceeds `max_pending` divided by this.
const PAUSE_SHARE: usize = 2;
/// Publishers finish their current read while the backlog exceeds that limit by less than the limit divided by this.
const URGENT_SHARE: usize = 16;
/// A link is closed only at this multiple of `max_pending`. A pause delays only a client's next message, so enough
/// clients exceed `max_pending` with one message each.
const CLOSE_FACTOR: usize = 4;
/// A link with less than the backlogs of all links divided by this drops nothing to save memory.
const MEMORY_SHARE: u64 = 4;
/// A flood of larger replies spares the same account's replies up to this size.
const SMALL_REPLY_BYTES: usize = 4 * 1024;
/// The socket of a slow path takes data in steps that can be many seconds apart. So a leafnode or gateway counts as
/// moving until its peer has been silent for this long, which is more than two of its ping intervals.
const MOVING_SILENCE_MAX: Duration = Duration::from_secs(5);

impl Connection {
    /// Whether it is a link that may make this server's publishers wait.
    pub(super) fn pauses_publishers(&self) -> bool {
        self.is_shared() || self.has_trait(traits::UPLINK)
    }
}

pub(super) fn is_moving(out: &Outbound, link: &Connection) -> bool {
    let is_receiving = || {
        let last_in_ms = link.last_in_ms.load(Ordering::Relaxed);
        Duration::from_millis(link.age_ms().saturating_sub(last_in_ms)) < MOVING_SILENCE_MAX
    };
    !out.is_stalled() || link.kind != OriginKind::Route && is_receiving()
}

/// Whether a connection stays open although its backlog exceeds `max_pending`.
pub(super) fn has_grace(out: &Outbound, target: &Connection) -> bool {
    let is_kept = target.is_shared() || target.kind == OriginKind::Leaf && is_moving(out, target);
    is_kept && out.pending() / CLOSE_FACTOR < target.max_pending
}

#[inline]
fn lacks_memory(out: &Outbound) -> bool {
    out.writer == Writer::Blocked && super::holds_scarce_memory(out)
}

/// Whether the link is full, and this account is among the causes. The other accounts together hold less than half of the
/// backlog, so that stays bounded.
#[inline]
pub(super) fn is_filled_by(out: &Outbound, link: &Connection, key: QueueKey) -> bool {
    (out.pending() > link.max_pending / PAUSE_SHARE || lacks_memory(out))
        && out.queued_bytes(key) > NEGLIGIBLE_BYTES.max(out.average_queue_bytes() / 2)
}

/// What the publisher of a message waits for, if its account has filled the link.
#[inline]
pub(crate) fn ticket(
    out: &Outbound,
    link: &Arc<Connection>,
    message: &Message<'_>,
) -> Option<Ticket> {
    let key = message.account.queue_key();
    let must_wait = is_filled_by(out, link, key)
        && link.pauses_publishers()
        // A leafnode that relays between two hubs must not stop one for the other.
        && (link.is_shared() || message.source() != Source::Link(LinkKind::Hub));
    must_wait.then(|| issue_ticket(out, link, key))?
}

/// The [`ticket`] for a message of `bytes` that has joined its account's queue. An exporter or service of another account
/// waits only once its messages exceed the queue's quota, so that its importer's flood does not stop it.
#[inline]
pub(crate) fn ticket_after_append(
    out: &mut Outbound,
    link: &Arc<Connection>,
    message: &Message<'_>,
    bytes: usize,
) -> Option<Ticket> {
    let ticket = ticket(out, link, message)?;
    let is_spared = is_foreign(message) && out.spare(message.account.queue_key(), bytes);
    (!is_spared).then_some(ticket)
}

/// The ticket is ready when the account's queue has shrunk in the proportion by which the link's backlog is too long.
#[cold]
fn issue_ticket(out: &Outbound, link: &Arc<Connection>, key: QueueKey) -> Option<Ticket> {
    let pending = out.pending();
    let limit = link.max_pending / PAUSE_SHARE;
    let target = match lacks_memory(out) {
        true => limit.min(pending / 8 * 7),
        false => limit,
    };
    let excess = pending.saturating_sub(target);
    let queued = out.queued_bytes(key) as u64;
    let position = out.queue_position(key)? + (queued * excess as u64).div_ceil(pending as u64);
    let is_urgent = excess > target / URGENT_SHARE;
    let link = link.clone();
    let queue = Arc::new(AccountDrain { link, key });
    Some(Ticket::new(queue, position, queued, is_urgent))
}

/// The progress of one account's queue on a link.
struct AccountDrain {
    link: Arc<Connection>,
    key: QueueKey,
}

impl Drain for AccountDrain {
    fn drained(&self) -> u64 {
        let out = self.link.out.lock();
        let holds_publishers = !self.link.is_closed() && is_moving(&out, &self.link);
        let position = out.queue_position(self.key).filter(|_| holds_publishers);
        position.unwrap_or(u64::MAX)
    }
}

/// Whether a congested link takes a message of `bytes`.
#[cold]
pub(crate) fn admit(
    out: &mut Outbound,
    link: &Connection,
    message: &Message<'_>,
    bytes: usize,
) -> bool {
    if !link.is_shared() || !is_single_get_reply(message) {
        return true;
    }
    let all_links = out.share();
    let is_overloaded = out.pending() > link.max_pending
        || all_links.is_next_to_be_evicted()
            && out.pending() as u64 >= all_links.used(Purpose::Backlogs) / MEMORY_SHARE;
    let key = message.account.queue_key();
    !is_overloaded
        || out.queued_bytes(key) < out.longest_queue_bytes() / 2
        || bytes <= SMALL_REPLY_BYTES && out.spare(key, bytes)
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
