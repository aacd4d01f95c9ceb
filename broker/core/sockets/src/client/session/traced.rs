//! Messages that may request tracing; see [`routing::trace`].

use routing::{
    deliver::NoTrace,
    trace::{Arrival, TraceDecision, with_block},
};
use wire::{Error, Field, client::Publish};

use super::Session;

impl Session {
    /// Publishes a message whose headers or account may enable tracing.
    #[cold]
    pub(super) fn publish_maybe_traced(&mut self, publish: &Publish<'_>) {
        match self.trace_decision(publish, publish.message.len()) {
            TraceDecision::NotTraced => self.dispatch(publish, NoTrace),
            TraceDecision::Traced(trace) => self.dispatch(publish, Some(&trace)),
            TraceDecision::Disabled(block) => {
                let (header_len, message) = with_block(block, publish.payload());
                let publish = Publish {
                    header_len,
                    message: &message,
                    ..*publish
                };
                self.dispatch(&publish, NoTrace);
            }
            TraceDecision::Dropped => {}
            TraceDecision::Denied(subject) => {
                let subject = String::from_utf8_lossy(&subject).into_owned();
                self.report_error(&Error::PublishDenied { subject });
            }
        }
    }

    /// Reports to its trace that the next message exceeds the payload limit, based on the headers that have arrived.
    #[cold]
    pub(super) fn trace_oversized_message(&self, operation: &[u8]) {
        let Some(end) = memchr::memchr(b'\n', operation) else {
            return;
        };
        let (line, message) = operation.split_at(end + 1);
        let words: Vec<&[u8]> = line
            .split(u8::is_ascii_whitespace)
            .filter(|word| !word.is_empty())
            .collect();
        let [verb, subject, .., header_len, size] = words[..] else {
            return;
        };
        let number = |word| std::str::from_utf8(word).ok()?.parse::<usize>().ok();
        let (Some(header_len), Some(size)) = (number(header_len), number(size)) else {
            return;
        };
        let Some(subject) = Field::new(subject).filter(|_| verb.eq_ignore_ascii_case(b"HPUB"))
        else {
            return;
        };
        let header_len = header_len.min(message.len());
        let publish = Publish {
            subject,
            reply: None,
            header_len,
            message: &message[..header_len],
        };
        if let TraceDecision::Traced(trace) = self.trace_decision(&publish, size) {
            trace.refused("maximum payload exceeded".to_owned());
        }
    }

    /// `size` counts headers and payload.
    fn trace_decision(&self, publish: &Publish<'_>, size: usize) -> TraceDecision {
        let Some(sender) = &self.sender else {
            return TraceDecision::NotTraced;
        };
        let message = sender.message(publish);
        let arrival = Arrival {
            router: &self.clients.router,
            connection: &self.connection,
            message: &message,
            size,
        };
        arrival.decide(|subject| {
            sender.permissions().can_publish(subject) && sender.authorize(subject, None).is_ok()
        })
    }
}
