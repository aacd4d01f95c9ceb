//! Stalls at a message that is too large for a link between the origin and this server.

use wire::oversized::Oversized;

use super::{Copier, Delivered, HEARTBEAT_NS, RETRY_NS};
use crate::consumer::ack::AckSubject;
use crate::error::ApiError;

/// The longest pause, in nanoseconds, after an attempt that wasted the link on later messages.
const PAUSE_MAX_NS: i64 = 300 * HEARTBEAT_NS;

/// Lasts across attempts, until the copy gets past the message.
#[derive(Debug)]
pub(super) struct Blocked {
    pub error: ApiError,
    /// The present consumer has reached the message. It is kept for a pause, in which earlier messages are stored.
    pub is_pausing: bool,
    pause_ns: i64,
}

impl Copier {
    pub(super) fn block(&mut self, now_ns: i64, notice: Oversized<'_>) {
        let Oversized {
            size,
            limit,
            ack_subject,
        } = notice;
        let seq = AckSubject::parse(ack_subject).map_or(0, |ack| ack.token.stream_seq);
        let error = self.failure(format!(
            "message {seq} of the origin has {size} bytes, but a leafnode link accepts at most {limit}; \
             raise max_payload on the hub, or delete the message"
        ));
        let pause_ns = self
            .blocked
            .as_ref()
            .map_or(HEARTBEAT_NS, |last| (2 * last.pause_ns).min(PAUSE_MAX_NS));
        self.blocked = Some(Blocked {
            error,
            is_pausing: true,
            pause_ns,
        });
        self.wake_at(now_ns.saturating_add(pause_ns.min(RETRY_NS.1)));
    }

    pub(super) fn is_pausing(&self) -> bool {
        self.blocked.as_ref().is_some_and(|it| it.is_pausing)
    }

    /// Drops what follows the message. Flow control goes unanswered, since a reply would fetch more.
    pub(super) fn discard(&mut self, now_ns: i64, delivered: &Delivered) {
        self.last_heard_ns = Some(now_ns);
        if let (Some(blocked), Some(_)) = (&self.blocked, AckSubject::parse(&delivered.reply)) {
            self.wake_at(now_ns.saturating_add(blocked.pause_ns));
        }
    }
}
