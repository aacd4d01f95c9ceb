//! The messages that an origin's consumer sends.

use bytes::Bytes;
use wire::headers::{Builder, SERVICE_REPLY};
use wire::oversized::Oversized;

use super::Delivered;
use crate::consumer::ack::{AckSubject, AckToken};
use crate::consumer::status::NEW_LEADER_HEADER;

/// The kind of a received message.
pub(super) enum Kind<'a> {
    Message(AckToken),
    FlowControl,
    Heartbeat {
        last_consumer_seq: u64,
        last_stream_seq: u64,
        /// The consumer waits for a reply to this subject.
        stalled_on: Option<Bytes>,
    },
    /// The origin's leader has changed since the consumer was requested.
    NewLeader,
    /// A link could not carry the next message.
    Oversized(Oversized<'a>),
    /// A message that did not come from a consumer.
    Other,
}

pub(super) fn kind(delivered: &Delivered) -> Kind<'_> {
    if let Some(ack) = AckSubject::parse(&delivered.reply) {
        return Kind::Message(ack.token);
    }
    if wire::headers::get(&delivered.headers, NEW_LEADER_HEADER).is_some() {
        return Kind::NewLeader;
    }
    if let Some(notice) = Oversized::from_headers(&delivered.headers) {
        return Kind::Oversized(notice);
    }
    match wire::headers::status(&delivered.headers) {
        Some(status) if status.code == 100 && is_flow_control(&delivered.reply) => {
            Kind::FlowControl
        }
        Some(status) if status.code == 100 && delivered.reply.is_empty() => Kind::Heartbeat {
            last_consumer_seq: number(delivered, "Nats-Last-Consumer"),
            last_stream_seq: number(delivered, "Nats-Last-Stream"),
            stalled_on: wire::headers::get(&delivered.headers, "Nats-Consumer-Stalled")
                .filter(|subject| is_flow_control(subject))
                .map(Bytes::copy_from_slice),
        },
        _ => Kind::Other,
    }
}

/// Whether a flow control reply may go to this subject. The origin chooses the subject and may belong to another
/// account, but the reply is published in the copying stream's account.
fn is_flow_control(subject: &[u8]) -> bool {
    subject.starts_with(b"$JS.FC.") || subject.starts_with(SERVICE_REPLY.as_bytes())
}

fn number(delivered: &Delivered, header: &str) -> u64 {
    wire::headers::get_number(&delivered.headers, header).unwrap_or(0)
}

/// Whether a header applies only to the origin: the publisher's expectations, and the batch that the message came in.
fn is_for_origin(name: &[u8]) -> bool {
    name.starts_with(b"Nats-Expected-") || name.starts_with(b"Nats-Batch-")
}

/// The headers that a mirror stores: all except those that apply only to the origin.
pub(super) fn mirrored_headers(headers: &Bytes) -> Bytes {
    match wire::headers::iter(headers).any(|(name, _)| is_for_origin(name)) {
        true => wire::headers::without(headers, is_for_origin).into(),
        false => headers.clone(),
    }
}

/// A message's headers with its source added. Headers that apply only to the origin are left out.
pub(super) fn sourced_headers(headers: &[u8], source: &[u8]) -> Bytes {
    let kept = wire::headers::without(headers, |name| {
        name == b"Nats-Stream-Source" || is_for_origin(name)
    });
    Builder::extending(&kept)
        .add("Nats-Stream-Source", source)
        .build()
        .into()
}
