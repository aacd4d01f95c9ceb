//! Stalls at a message that is too large for a link between the origin and this server.

use wire::oversized::Oversized;

use super::{Copier, Delivered, HEARTBEAT_NS, RETRY_NS};
use crate::consumer::ack::AckSubject;
use crate::error::ApiError;

/// The longest pause, in nanoseconds, after an attempt that wasted bandwidth on the messages after the oversized one.
const PAUSE_MAX_NS: i64 = 300 * HEARTBEAT_NS;

/// The state of a copy that is blocked by an oversized message. It persists across attempts until the copy passes that
/// message.
#[derive(Debug)]
pub(super) struct Blocked {
    pub error: ApiError,
    /// The current consumer has reached the oversized message. The copier pauses before it retries, so that the earlier
    /// messages can be stored.
    pub is_pausing: bool,
    pause_ns: i64,
}

impl Copier {
    pub(super) fn block(&mut self, now_ns: i64, notice: Oversized<'_>) {
        let Oversized { size, limit, .. } = notice;
        let seq = AckSubject::parse(notice.ack_subject).map_or(0, |ack| ack.token.stream_seq);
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

    /// Drops a message that follows the oversized one. Flow control requests get no reply, because a reply would fetch
    /// more.
    pub(super) fn discard(&mut self, now_ns: i64, delivered: &Delivered) {
        self.last_heard_ns = Some(now_ns);
        if let (Some(blocked), Some(_)) = (&self.blocked, AckSubject::parse(&delivered.reply)) {
            self.wake_at(now_ns.saturating_add(blocked.pause_ns));
        }
    }
}
