//! A stream's limit on publishes.

use std::time::Duration;

use budget::{Cost, Limiter, Rates};
use jetstream::config::rate_limit::{BYTES_KEY, MESSAGES_KEY};
use jetstream::staging::{BATCH_ID, BATCH_SEQUENCE};
use jetstream::{PubAck, StreamConfig, fast};
use smart_default::SmartDefault;
use tokio::time::Instant;

use super::inbox::Request;
use crate::bus::{Incoming, Outgoing};
use crate::replica::Replica;
use crate::replica::acks::publish_reply;

/// The limit on how far batches may overdraw the rate, and so on how long they make other publishes wait.
const DEBT_MAX: Duration = Duration::from_secs(60);

#[derive(SmartDefault)]
pub(super) struct RateLimit {
    limiter: Limiter,
    #[default(Instant::now())]
    start: Instant,
}

impl RateLimit {
    pub(crate) fn follow(&self, config: &StreamConfig) {
        // With `no_ack`, a refusal would reach no client, so the limit is off.
        let rate = |key| {
            config
                .rate_limit(key)
                .filter(|_| !config.no_ack)
                .unwrap_or(0)
        };
        self.limiter.set_rates(Rates {
            messages: rate(MESSAGES_KEY),
            bytes: rate(BYTES_KEY),
            api_requests: 0,
        });
    }

    /// Whether the rate limit admits a publish. A publish without a reply subject is always admitted, because its
    /// publisher cannot be told to retry. So is the rest of an atomic batch that has begun. A fast batch can be
    /// endless, so it may overdraw the rate by only [`DEBT_MAX`].
    #[inline]
    pub(crate) fn admits(&self, message: &Incoming<'_>) -> bool {
        if !self.limiter.is_limited() {
            return true;
        }
        let cost = Cost {
            bytes: (message.headers.len() + message.payload.len()) as u64,
            is_api_request: false,
        };
        let now = self.start.elapsed();
        let fast = message.reply.and_then(fast::Place::parse);
        if fast.is_some_and(|place| place.sequence > 1) {
            return self.limiter.borrow(cost, now, DEBT_MAX);
        }
        if continues_atomic_batch(message) {
            self.limiter.borrow(cost, now, DEBT_MAX);
            return true;
        }
        self.limiter.try_take(cost, now) || message.reply.is_none()
    }
}

/// Whether a message claims to continue an atomic batch. The stream refuses it later if that batch has not begun.
fn continues_atomic_batch(message: &Incoming<'_>) -> bool {
    let header = |name| wire::headers::get(message.headers, name).filter(|value| !value.is_empty());
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<u64>().ok();
    let sequence = header(BATCH_ID)
        .and(header(BATCH_SEQUENCE))
        .and_then(number);
    sequence.is_some_and(|sequence| sequence > 1)
}

/// Responds to a publish that exceeded the limit. A duplicate of a stored message is still acknowledged.
pub(super) fn answer(replica: &Replica, request: Request, out: &mut Vec<Outgoing>) {
    let original = replica.read(|machine| machine.original_of(&request.headers));
    let ack = original.map(|seq| PubAck {
        seq,
        duplicate: true,
        ..PubAck::default()
    });
    let outcome = ack.ok_or_else(|| replica.refusal(budget::Reason::StreamRate, 1));
    if let Some(reply) = request.reply {
        out.push(publish_reply(&replica.acks, reply, &outcome));
    }
}
