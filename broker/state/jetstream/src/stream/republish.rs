//! Stored messages that are published again under another subject.

use bytes::Bytes;
use wire::headers::Builder;

use super::StreamMachine;
use super::effect::Effect;
use crate::command::Publish;
use crate::timestamp::Timestamp;

impl StreamMachine {
    /// Sequence of the last message of a subject, 0 if there is none. `None` if nothing is republished.
    pub(super) fn last_to_republish(&self, subject: &[u8]) -> Option<u64> {
        self.republish.as_ref()?;
        Some(self.last_live(subject).unwrap_or(0))
    }

    /// The message to publish again, if the stream republishes its subject. `last_seq` is the sequence of the
    /// subject's previous message, so that core NATS subscribers can detect gaps.
    pub(super) fn republished(
        &self,
        subject: &Bytes,
        message: &Publish,
        seq: u64,
        time_ns: i64,
        last_seq: u64,
    ) -> Option<Effect> {
        let destination = self.republish.as_ref()?.apply(subject, seq)?;
        if !subject::is_valid_publish(&destination) {
            return None;
        }
        let mut headers = Builder::extending(&message.headers)
            .add("Nats-Stream", &self.config.name)
            .add("Nats-Subject", wire::Escaped::new(subject))
            .add("Nats-Sequence", seq.to_string())
            .add("Nats-Time-Stamp", Timestamp(time_ns).to_string())
            .add("Nats-Last-Sequence", last_seq.to_string());
        let payload = if self.config.republish.as_ref()?.headers_only {
            headers = headers.add("Nats-Msg-Size", message.payload.len().to_string());
            Bytes::new()
        } else {
            message.payload.clone()
        };
        Some(Effect::Republish {
            subject: destination.into(),
            headers: headers.build().into(),
            payload,
        })
    }
}
