//! The reply to a publish.

use bytes::Bytes;
use jetstream::api::publish::PubAckWriter;
use jetstream::{ApiError, PubAck};

use crate::bus::Outgoing;

/// The capacity for a typical publish acknowledgement, so that writing one allocates only once.
pub(super) const PUBLISH_ACK_BYTES: usize = 96;
/// A status header that lets a publisher slow down without parsing the reply's body.
const TOO_MANY_REQUESTS: Bytes = Bytes::from_static(b"NATS/1.0 429 Too Many Requests\r\n\r\n");

pub(crate) fn publish_reply(
    acks: &PubAckWriter,
    reply: impl Into<Bytes>,
    outcome: &Result<PubAck, ApiError>,
) -> Outgoing {
    let mut payload = Vec::with_capacity(PUBLISH_ACK_BYTES);
    acks.write(outcome, &mut payload);
    let mut message = Outgoing::new(reply, payload);
    if matches!(outcome, Err(error) if *error == ApiError::STREAM_TOO_MANY_REQUESTS) {
        message.headers = TOO_MANY_REQUESTS;
    }
    message
}
