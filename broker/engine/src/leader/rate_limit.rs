//! A stream's limit on publishes.

use budget::{Cost, Limiter, Rates};
use jetstream::rate_limit::{BYTES_KEY, MESSAGES_KEY};
use jetstream::staging::BATCH_SEQUENCE;
use jetstream::{ApiError, PubAck, StreamConfig};
use tokio::time::Instant;

use super::inbox::Request;
use crate::bus::{Incoming, Outgoing};
use crate::replica::Replica;

pub(super) struct RateLimit {
    limiter: Limiter,
    start: Instant,
}

impl RateLimit {
    pub fn new() -> RateLimit {
        RateLimit {
            limiter: Limiter::default(),
            start: Instant::now(),
        }
    }

    pub fn follow(&self, config: &StreamConfig) {
        // A refusal would reach nobody.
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

    /// A publisher that cannot be told to try again is never refused, and neither is the rest of an atomic batch. Their
    /// messages use up what tokens there are.
    #[inline]
    pub fn admits(&self, message: &Incoming<'_>) -> bool {
        if !self.limiter.is_limited() {
            return true;
        }
        let bytes = (message.headers.len() + message.payload.len()) as u64;
        let cost = Cost {
            bytes,
            is_api_request: false,
        };
        let sequence = wire::headers::get(message.headers, BATCH_SEQUENCE);
        let (now, continues_batch) = (self.start.elapsed(), sequence.is_some_and(|it| it != b"1"));
        if continues_batch {
            self.limiter.reserve(cost, now);
            return true;
        }
        self.limiter.try_take(cost, now) || message.reply.is_none()
    }
}

/// Answers a publish that exceeded the limit. A retry of a stored message is acknowledged all the same.
pub(super) fn answer(replica: &Replica, request: Request, out: &mut Vec<Outgoing>) {
    let original = replica.read(|machine| machine.original_of(&request.headers));
    let ack = original.map(|seq| PubAck {
        seq,
        duplicate: true,
        ..PubAck::default()
    });
    let mut answer = Vec::new();
    replica
        .acks
        .write(&ack.ok_or(ApiError::STREAM_TOO_MANY_REQUESTS), &mut answer);
    out.extend(request.reply.map(|reply| Outgoing::new(reply, answer)));
}
