//! Subscriptions of clients that speak another protocol than NATS.

use super::{MaybeTrace, accepts_when_behind, miss_reason};
use crate::{
    backlog::settle,
    batch,
    model::{
        message::{Encoded, Message},
        subscription::Sub,
        trace::Missed,
    },
};

pub(super) fn deliver<F: MaybeTrace>(
    message: &Message<'_>,
    sub: &Sub,
    encoded: &Encoded,
    traced: F,
) -> bool {
    let target = &encoded.connection;
    if !encoded.encoder.accepts(message) {
        return false;
    }
    let takes = target.is_open() || accepts_when_behind(message, target);
    if !takes || sub.denies_delivery(&message.subject, message.shown.as_deref()) {
        if let Some(trace) = traced.trace() {
            trace.missed(target, sub, miss_reason(message, sub, target));
        }
        return false;
    }
    let is_dry_run = traced.trace().is_some_and(|trace| trace.is_dry_run());
    let is_delivered = is_dry_run || append(message, sub, encoded);
    match traced.trace() {
        Some(trace) if is_delivered => trace.reached(target, sub),
        Some(trace) if sub.is_closed() => trace.missed(target, sub, Missed::SubscriptionClosed),
        _ => {}
    }
    is_delivered
}

fn append(message: &Message<'_>, sub: &Sub, encoded: &Encoded) -> bool {
    let target = &encoded.connection;
    let mut out = target.out.lock();
    // Under the lock, so that nothing follows the acknowledgement of an unsubscription.
    if sub.is_closed() || target.is_closed() {
        return false;
    }
    if !encoded.encoder.encode(message, &mut out) {
        return false;
    }
    sub.count_delivery();
    if let Some(reply) = message.reply {
        target.allow_reply(&reply);
    }
    out.messages += 1;
    out.bytes += (message.body.len() - message.header_len) as u64;
    let must_flush = settle(&mut out, target);
    drop(out);
    if must_flush {
        batch::schedule_flush(target);
    }
    true
}
