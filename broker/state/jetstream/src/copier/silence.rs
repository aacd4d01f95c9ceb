//! Distinguishes a lost consumer from a slow link.
//!
//! Requesting a new consumer discards everything in flight, which can be minutes of data on a slow link. So the copier
//! first pings a silent external origin with a request that changes nothing. Links preserve order: if the response
//! arrives before any message, no message is in flight and the consumer is lost.

use super::timeouts::{ANSWER_NS, SILENCE_NS};
use super::{Copier, Phase, Send, request};

const SILENT: &str = "no message or heartbeat arrives from the origin";

/// An outstanding [`Send::Ping`]. Retries use the same reply subject.
#[derive(Debug)]
pub(super) struct Ping {
    token: String,
    since_ns: i64,
}

impl Copier {
    pub(super) fn handle_silence(
        &mut self,
        now_ns: i64,
        token: impl FnOnce() -> String,
        out: &mut Vec<Send>,
    ) {
        let ping = self.ping.take().unwrap_or_else(|| Ping {
            token: token(),
            since_ns: now_ns,
        });
        let waited_ns = now_ns - ping.since_ns;
        if waited_ns >= SILENCE_NS.1 {
            return self.lose_consumer(now_ns);
        }
        if waited_ns > 0 && self.error.is_none() {
            self.error = Some(self.failure(SILENT));
        }
        out.push(request::ping(&self.setup, &ping.token, waited_ns > 0));
        self.ping = Some(ping);
        self.wake_at(now_ns.saturating_add(waited_ns.clamp(ANSWER_NS.0, ANSWER_NS.1)));
    }

    /// Handles a ping that got a response or had no responders. If no message arrived before that, the consumer is lost.
    pub fn ping_returned(&mut self, now_ns: i64) {
        if self.ping.is_some() {
            self.lose_consumer(now_ns);
        }
    }

    /// Cancels the ping and clears its error, because a message arrived from the consumer.
    pub(super) fn end_silence(&mut self) {
        if self.ping.take().is_some() && self.error == Some(self.failure(SILENT)) {
            self.error = None;
        }
    }

    fn lose_consumer(&mut self, now_ns: i64) {
        self.timeouts.silence_expired();
        self.lose(now_ns, SILENT);
    }

    /// Sets the silence deadline, if the copier is receiving from a consumer.
    pub(super) fn wake_at(&mut self, at_ns: i64) {
        if let Phase::Following { silent_at_ns, .. } = &mut self.phase {
            *silent_at_ns = at_ns;
        }
    }
}
