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
    buffered_reply(acks, reply.into(), outcome, &mut Vec::new())
}

/// Like [`publish_reply`], with a buffer that the replies of a batch share. Each of them then takes one allocation.
pub(super) fn buffered_reply(
    acks: &PubAckWriter,
    reply: Bytes,
    outcome: &Result<PubAck, ApiError>,
    buffer: &mut Vec<u8>,
) -> Outgoing {
    buffer.clear();
    buffer.reserve(PUBLISH_ACK_BYTES);
    acks.write(outcome, buffer);
    let mut message = Outgoing::new(reply, Bytes::copy_from_slice(buffer));
    if matches!(outcome, Err(error) if *error == ApiError::STREAM_TOO_MANY_REQUESTS) {
        message.headers = TOO_MANY_REQUESTS;
    }
    message
}
