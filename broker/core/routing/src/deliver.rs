//! Fans a message out to its subscribers.
//!
//! - `deliver` (here): delivery to each kind of subscription.
//! - [`queue`]: the choice of a queue group member.
//! - [`encoded`]: clients of other protocols.
//! - [`hops`]: forwarding on links.
//! - [`reply`]: replies with a return-path prefix.
//! - [`store_traffic`] and [`retained`]: the frames of MQTT session stores, and retained messages between them.
//! - [`imported`]: subscribers in an account that imports a stream.
//! - [`service`], [`responses`] and [`latency`]: requests to an imported service, their responses and their timing.
//! - [`receivers`] and [`consumer_access`]: which consumers may deliver to an inbox.
//! - [`withdrawal`]: ends the deliveries whose grant is gone.
//!
//! The parts are one unit because delivery is recursive: a message that crosses an import, a response that returns
//! through one and a latency event are each delivered again, in another account or on another subject.

mod consumer_access;
mod encoded;
mod hops;
mod imported;
mod latency;
mod queue;
mod receivers;
mod reply;
mod responses;
mod retained;
mod service;
mod store_traffic;
mod withdrawal;

use std::sync::Arc;

use budget::Reason;
use subject::Matches;
use wire::encode;

use self::hops::{Hop, Hops};
pub(crate) use self::{receivers::is_forged_notice, reply::to_requester};
pub use crate::model::message::{Encoded, Encoder, Message, PASSES_MAX, Relayed};
use crate::{
    backlog::{is_critical, settle},
    backpressure, batch,
    model::{
        account::Account,
        connection::{Connection, traits},
        delivery::{Delivery, OriginKind},
        subscription::{Counted, Sub, Target},
        trace::{Missed, Trace},
    },
    outbound::SharedBody,
    policy, reserved,
};

/// The bytes reserved for the verb, sizes and separators of one encoded message.
const LINE_OVERHEAD_BYTES: usize = 48;

/// The trace of a message, if it has one. Nearly all messages use [`NoTrace`], for which the tracing code is compiled
/// out.
pub trait MaybeTrace: Copy {
    fn trace(&self) -> Option<&Arc<Trace>>;
}

#[derive(Clone, Copy)]
pub struct NoTrace;

impl MaybeTrace for NoTrace {
    #[inline(always)]
    fn trace(&self) -> Option<&Arc<Trace>> {
        None
    }
}

impl MaybeTrace for Option<&Arc<Trace>> {
    fn trace(&self) -> Option<&Arc<Trace>> {
        *self
    }
}

/// Delivers to all plain subscriptions and to one member of each queue group of `matches`, as far as the [`policy`]
/// lets a message from its source reach them. Returns whether any subscriber received it.
#[inline]
pub(crate) fn deliver<F: MaybeTrace>(
    message: &Message<'_>,
    matches: &Matches<Sub>,
    traced: F,
) -> bool {
    if message.relayed.is_none()
        && traced.trace().is_none()
        && let Some(prefix) = message.account.reply_routes.get(&message.subject)
        && reply::needs_redirect(message, &prefix, matches)
    {
        return reply::redirect(message, prefix);
    }
    fan_out(message, matches, traced)
}

fn fan_out<F: MaybeTrace>(message: &Message<'_>, matches: &Matches<Sub>, traced: F) -> bool {
    if wire::mqtt::is_store_traffic(&message.subject) {
        return store_traffic::deliver(message, matches);
    }
    let _sharing = SharedBody::of(message.body, || {
        matches.plain_lists().map(<[Sub]>::len).sum()
    });
    let mut delivered = false;
    let mut hops = Hops::new();
    if message.relayed.is_none_or(|relayed| relayed.passes == 0) {
        for list in matches.plain_lists() {
            for sub in list {
                if let Target::Client(target) = &sub.target {
                    delivered |= to_client(message, sub, target, traced);
                } else if let Some((remote, _)) = sub.remote() {
                    if policy::rule(message.source(), remote.link.kind).forwards
                        && let Some(hop) = Hop::to(message, sub)
                    {
                        hops.push(hop);
                    }
                } else {
                    delivered |= to_local(message, sub, traced);
                }
            }
        }
    }
    for queue in matches.queues() {
        if message.is_for_queue(queue.name()) {
            delivered |= queue::to_one(message, &queue, &mut hops, traced);
        }
    }
    if !hops.is_empty() {
        delivered |= hops::send(message, &mut hops, traced);
    }
    delivered
}

/// [`deliver`] for publishers without a cache of matches.
pub(crate) fn deliver_uncached<F: MaybeTrace>(message: &Message<'_>, traced: F) -> bool {
    deliver(message, &message.account.matches(&message.subject), traced)
}

/// Gives the message to one subscription of this server.
pub(crate) fn to_local<F: MaybeTrace>(message: &Message<'_>, sub: &Sub, traced: F) -> bool {
    match &sub.target {
        Target::Client(target) => to_client(message, sub, target, traced),
        Target::Encoded(encoded) => encoded::deliver(message, sub, encoded, traced),
        Target::Handler(_) => to_handler(message, sub, traced),
        Target::Service(_) | Target::Shadow(_) => to_other_account(message, sub, traced.trace()),
        Target::Link(_) => false,
    }
}

/// Out of line: few accounts import anything.
#[cold]
fn to_other_account(message: &Message<'_>, sub: &Sub, trace: Option<&Arc<Trace>>) -> bool {
    if sub.is_closed() {
        return false;
    }
    match &sub.target {
        Target::Service(link) => service::deliver(message, sub, link, trace),
        Target::Shadow(shadow) => imported::deliver(message, shadow, sub, trace),
        Target::Client(_) | Target::Encoded(_) | Target::Handler(_) | Target::Link(_) => false,
    }
}

fn to_handler<F: MaybeTrace>(message: &Message<'_>, sub: &Sub, traced: F) -> bool {
    let Target::Handler(handler) = &sub.target else {
        return false;
    };
    let reply = message.reply.as_deref().unwrap_or_default();
    if sub.is_closed() || (message.is_from_consumer() && !handler.reads_consumers()) {
        return false;
    }
    let delivery = Delivery {
        account: message.account,
        subject: message.shown.unwrap_or(message.subject).as_bytes(),
        routed: &message.subject,
        reply,
        body: message.body,
        header_len: message.header_len,
        origin: message.origin,
        trace: traced.trace(),
        chain: message.chain,
    };
    match traced.trace() {
        Some(trace) if trace.is_dry_run() => handler.dry_run(&delivery),
        _ => handler.deliver(&delivery),
    }
    if let Some(ticket) = handler.backpressure() {
        backpressure::hold_back(message, sub, ticket);
    }
    true
}

#[inline]
fn to_client<F: MaybeTrace>(
    message: &Message<'_>,
    sub: &Sub,
    target: &Arc<Connection>,
    traced: F,
) -> bool {
    let takes = target.is_open() || accepts_when_behind(message, target);
    if sub.is_closed() || !takes || !may_receive(message, sub, target) {
        if let Some(trace) = traced.trace() {
            trace.missed(target, sub, miss_reason(message, sub, target));
        }
        return false;
    }
    if let Some(trace) = traced.trace()
        && trace.is_dry_run()
    {
        trace.reached(target, sub);
        return true;
    }
    let Some(sid) = sub.sid_field() else {
        return false;
    };
    let with_headers = message.header_len > 0 && target.has_trait(traits::HEADERS);
    let body = if with_headers {
        message.body
    } else {
        &message.body[message.header_len..]
    };
    let mut out = target.out.lock();
    let Some(counted) = sub.count_delivery() else {
        drop(out);
        if let Some(trace) = traced.trace() {
            let why = match sub.is_closed() {
                true => Missed::SubscriptionClosed,
                false => Missed::LimitReached,
            };
            trace.missed(target, sub, why);
        }
        return false;
    };
    // Grant the response before the request is queued: another thread may flush it, and the response may arrive
    // immediately.
    if let Some(reply) = message.reply {
        target.allow_reply(&reply);
        out.consumer_deliveries += u64::from(reserved::is_consumer_reply(&reply));
    }
    let (subject, reply) = (message.shown.unwrap_or(message.subject), message.reply);
    let line = |buf: &mut Vec<u8>| match with_headers {
        true => encode::hmsg_line(buf, subject, sid, reply, message.header_len, body.len()),
        false => encode::msg_line(buf, subject, sid, reply, body.len()),
    };
    out.append_message(line_size(message, sid.len()), line, body, b"\r\n");
    out.messages += 1;
    out.bytes += body.len() as u64;
    let must_flush = settle(&mut out, target);
    drop(out);
    if let Some(trace) = traced.trace() {
        trace.reached(target, sub);
    }
    if must_flush {
        batch::schedule_flush(target);
    }
    if counted == Counted::Last {
        finish(message.account, sub, target);
    }
    true
}

/// Whether a connection that is not in the open state accepts a message. A connection that is too far behind drops
/// messages from clients, so that those clients need not stall.
#[cold]
fn accepts_when_behind(message: &Message<'_>, target: &Connection) -> bool {
    if target.is_closed() {
        return false;
    }
    let out = target.out.lock();
    let is_full = target.has_trait(traits::DROPS_WHEN_SLOW) && is_critical(&out, target);
    target.set_full(is_full);
    let is_dropped = is_full && message.origin.kind == OriginKind::Client;
    if is_dropped {
        let reason = match out.share().is_near_eviction() {
            true => Reason::QueueMemory,
            false => Reason::MaxPending,
        };
        out.share().refuse(reason, 1);
    }
    !is_dropped
}

/// Checks `echo`, denied subjects inside a wildcard subscription, and the permission for a consumer.
#[inline(always)]
fn may_receive(message: &Message<'_>, sub: &Sub, target: &Arc<Connection>) -> bool {
    if message.origin.connection == target.id
        && message.origin.kind == OriginKind::Client
        && !target.has_trait(traits::ECHO)
    {
        return false;
    }
    !sub.denies_delivery(&message.subject, message.shown.as_deref())
        && !receivers::refuses(message, sub, target)
}

/// The reason why [`to_client`] does not deliver, for the trace.
fn miss_reason(message: &Message<'_>, sub: &Sub, target: &Connection) -> Missed {
    if sub.denies(&message.subject) {
        Missed::Denied
    } else if sub.is_closed() {
        Missed::SubscriptionClosed
    } else if target.is_closed() {
        Missed::ClientClosed
    } else if !target.is_open() {
        Missed::Behind
    } else {
        Missed::NoEcho
    }
}

/// Ends a subscription that has reached its auto-unsubscribe limit.
#[cold]
fn finish(account: &Account, sub: &Sub, target: &Connection) {
    if sub.close() {
        target.forget(sub);
        account.remove(sub);
    }
}

fn line_size(message: &Message<'_>, sid: usize) -> usize {
    LINE_OVERHEAD_BYTES
        + message.subject.len()
        + message.shown.map_or(0, |shown| shown.len())
        + message.reply.map_or(0, |reply| reply.len())
        + sid
}
