//! The actions that a consumer's delivery requests from the engine.

use bytes::Bytes;

use messages::StoredMessage;

use super::ack::AckToken;

/// An action for the engine to carry out. The engine must keep the order of the actions.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Send a message. The reply subject is the consumer's
    /// [`AckPrefix`](super::AckPrefix) followed by `ack`.
    Deliver {
        /// The subject whose subscribers receive the message: a pull request's reply subject, or the deliver
        /// subject. They see the message's own subject.
        to: Bytes,
        message: StoredMessage,
        ack: AckToken,
        /// Send the headers plus `Nats-Msg-Size`, but no payload
        /// (see [`headers_only_block`](super::status::headers_only_block)).
        headers_only: bool,
        /// The id of the pinned client that receives it, for the header `Nats-Pin-Id`.
        pin_id: Option<Bytes>,
    },
    /// Send a header-only message: status line and headers, no payload.
    Status {
        to: Bytes,
        /// Reply subject; empty except for flow control requests.
        reply: Bytes,
        /// The complete header block, `NATS/1.0 …` to the empty line.
        headers: Bytes,
    },
    /// Send an empty message to `reply` once the progress that is pending now has been committed.
    ConfirmAck { reply: Bytes },
    /// Count a pull request that `max_waiting` refused, or a pull request or delivery for which memory was lacking.
    Refused { lacks_memory: bool },
    /// Publish an advisory or metric.
    Advisory(Advisory),
}

/// An event of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advisory {
    /// `max_deliver` was reached: the message will not be delivered again.
    MaxDeliveries { stream_seq: u64, deliveries: u64 },
    /// A client sent a NAK for the message.
    Nak {
        stream_seq: u64,
        consumer_seq: u64,
        deliveries: u64,
    },
    /// A client terminated the message, or the stream removed it before its ack.
    Terminated {
        stream_seq: u64,
        consumer_seq: u64,
        deliveries: u64,
        reason: String,
    },
    /// A client was pinned: it is now the only one in its priority group that receives messages.
    Pinned { group: String, id: String },
    /// The group's client was unpinned. The reason is `admin` or `timeout`.
    Unpinned { group: String, reason: &'static str },
    /// A sampled acknowledgement (`sample_freq`).
    Acked {
        stream_seq: u64,
        consumer_seq: u64,
        deliveries: u64,
        ack_time_ns: i64,
    },
}
