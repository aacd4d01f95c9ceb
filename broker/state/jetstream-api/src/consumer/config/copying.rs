//! The consumers with which mirrors and sources read a stream.

use crate::config::Retention;
use crate::level::LOCAL_READER;

use super::{AckPolicy, ConsumerConfig};

/// A suffix for the deliver subject, so that it has no subscriber and the consumer delivers nothing.
const AWAITING: &str = ".kept";

impl ConsumerConfig {
    /// Whether a mirror or source reads through this consumer. Such a consumer counts towards no limit, and on a work
    /// queue its filters may overlap with those of other consumers.
    pub fn is_copying(&self) -> bool {
        self.direct || self.sourcing
    }

    /// Adapts the consumer that a mirror or source requests to this stream's retention policy.
    ///
    /// With interest or work queue retention, the consumer becomes durable and holds each message until the reader
    /// confirms that it is stored. So nothing is lost while the reader is offline. With limits retention, the consumer
    /// stays ephemeral. `unique` is then appended to its name to distinguish it from the previous consumer, which
    /// expires.
    pub fn adapt_to_origin(&mut self, retention: Retention, unique: &str) {
        if !self.direct || !self.sourcing || self.name.is_empty() {
            return;
        }
        if retention == Retention::Limits {
            self.name = format!("{}-{unique}", self.name);
            return;
        }
        self.direct = false;
        self.durable_name.clone_from(&self.name);
        self.ack_policy = AckPolicy::FlowControl;
        self.ack_wait_ns = 0;
        self.max_deliver = 0;
        self.inactive_threshold_ns = 0;
    }

    /// The durable configuration that replaces the ephemeral consumer of a mirror or source when the stream no longer
    /// has limits retention. `None` for all other consumers. The replacement retains messages, and delivers none until
    /// the mirror or source requests it.
    pub fn kept_successor(&self) -> Option<ConsumerConfig> {
        if !self.direct || !self.sourcing {
            return None;
        }
        let (name, _) = self.name.rsplit_once('-')?;
        let mut kept = self.clone();
        kept.name = name.to_owned();
        kept.adapt_to_origin(Retention::Interest, "");
        kept.await_reader();
        Some(kept)
    }

    /// Stops the deliveries of a mirror's or source's durable consumer until the reader requests it again. That request
    /// makes the reader check the stream's identity.
    pub fn await_reader(&mut self) {
        if self.is_kept_for_copying() && !self.deliver_subject.ends_with(AWAITING) {
            self.deliver_subject.push_str(AWAITING);
        }
    }

    /// Whether the mirror or source was in this JetStream system at its last request. Only then does a missing reader
    /// stream mean that the reader was deleted.
    pub fn has_local_reader(&self) -> bool {
        self.metadata.contains_key(LOCAL_READER)
    }

    pub fn set_local_reader(&mut self) {
        self.metadata.insert(LOCAL_READER.to_owned(), String::new());
    }

    /// Whether [`adapt_to_origin`](Self::adapt_to_origin) made this consumer durable.
    pub fn is_kept_for_copying(&self) -> bool {
        self.sourcing && self.is_durable() && self.ack_policy == AckPolicy::FlowControl
    }

    /// Copies the start position from the consumer's former configuration, because it never changes.
    pub fn start_like(&mut self, former: &ConsumerConfig) {
        self.deliver_policy = former.deliver_policy;
        self.opt_start_seq = former.opt_start_seq;
        self.opt_start_time = former.opt_start_time;
    }

    /// The mirror or source that requested this consumer, as it identified itself.
    pub fn copying_stream(&self) -> Option<CopyingStream<'_>> {
        let read = |kind: &str| {
            let entry = |what| self.metadata.get(&format!("_nats.{kind}.{what}"));
            Some(CopyingStream {
                account: entry("acc")?,
                stream: entry("stream")?,
                domain: entry("domain").map_or("", String::as_str),
            })
        };
        read("mirror").or_else(|| read("src"))
    }
}

/// A stream that copies another.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CopyingStream<'a> {
    pub account: &'a str,
    pub stream: &'a str,
    /// The copying stream's JetStream domain; empty if it has none.
    pub domain: &'a str,
}
