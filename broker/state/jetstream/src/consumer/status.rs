//! The header-only status messages that a consumer sends to its clients.

use bytes::Bytes;
use wire::headers::Builder;

pub const REQUEST_TIMEOUT: &str = "408 Request Timeout";
pub const REQUESTS_PENDING: &str = "408 Requests Pending";
pub const NO_MESSAGES: &str = "404 No Messages";
pub const PUSH_BASED: &str = "409 Consumer is push based";
pub const EXCEEDED_MAX_WAITING: &str = "409 Exceeded MaxWaiting";
pub const INSUFFICIENT_MEMORY: &str = "409 Insufficient Memory For Waiting Requests";
pub const BATCH_COMPLETED: &str = "409 Batch Completed";
pub const SIZE_EXCEEDS_MAX_BYTES: &str = "409 Message Size Exceeds MaxBytes";
pub const REQUIRED_API_LEVEL: &str = "412 Required Api Level";
pub const PIN_ID_MISMATCH: &str = "423 Nats-Pin-Id mismatch";
pub const WRONG_PIN_ID: &str = "423 Nats-Wrong-Pin-Id";
pub const CONSUMER_DELETED: &str = "409 Consumer Deleted";
pub const LEADERSHIP_CHANGE: &str = "409 Leadership Change";
pub const SERVER_SHUTDOWN: &str = "409 Server Shutdown";
pub const FLOW_CONTROL_REQUEST: &str = "100 FlowControl Request";
pub const IDLE_HEARTBEAT: &str = "100 Idle Heartbeat";

/// Marks the heartbeats of a consumer that waits for its mirror or source to notice a leader change.
pub const NEW_LEADER_HEADER: &str = "Weir-New-Leader";

/// Marks the status of a pull that ended early because of a message that keeps timing out.
const ISOLATION_HEADER: &str = "Weir-Isolation";

/// A status line without headers.
pub fn line(status: &str) -> Bytes {
    Builder::with_status_line(status).build().into()
}

/// A status line with the messages and bytes that remain of a pull request.
pub fn with_pending(status: &str, messages: u64, bytes: u64) -> Bytes {
    Builder::with_status_line(status)
        .add_number("Nats-Pending-Messages", messages)
        .add_number("Nats-Pending-Bytes", bytes)
        .build()
        .into()
}

/// The status of an expired pull, for one that ends early because of a message that keeps timing out.
pub fn isolating(messages: u64, bytes: u64) -> Bytes {
    Builder::extending(&with_pending(REQUEST_TIMEOUT, messages, bytes))
        .add(ISOLATION_HEADER, "1")
        .build()
        .into()
}

/// A heartbeat; `stalled_on` is the flow control subject whose reply is awaited.
pub fn idle_heartbeat(consumer_seq: u64, stream_seq: u64, stalled_on: Option<&Bytes>) -> Bytes {
    let mut block = Builder::with_status_line(IDLE_HEARTBEAT)
        .add_number("Nats-Last-Consumer", consumer_seq)
        .add_number("Nats-Last-Stream", stream_seq);
    if let Some(subject) = stalled_on {
        block = block.add("Nats-Consumer-Stalled", subject);
    }
    block.build().into()
}

/// The header block of a flow control reply, with the last stored sequences.
pub fn stored_through(consumer_seq: u64, stream_seq: u64) -> Bytes {
    Bytes::from(format!(
        "NATS/1.0\r\nNats-Last-Consumer: {consumer_seq}\r\nNats-Last-Stream: {stream_seq}\r\n\r\n"
    ))
}

/// The `Nats-Last-Stream` sequence in a flow control reply; 0 if the header is missing.
pub fn last_stream_seq(headers: &[u8]) -> u64 {
    wire::headers::get_number(headers, "Nats-Last-Stream").unwrap_or(0)
}

/// Appends the header block of a message whose payload is left out: the message's own
/// headers plus `Nats-Msg-Size`.
pub fn headers_only_block(headers: &[u8], payload_size: usize, out: &mut Vec<u8>) {
    out.extend_from_slice(own_lines(headers));
    out.extend_from_slice(b"Nats-Msg-Size: ");
    wire::encode::number(out, payload_size as u64);
    out.extend_from_slice(b"\r\n\r\n");
}

/// Length of the header block that [`headers_only_block`] makes.
pub fn headers_only_length(headers: &[u8], payload_size: usize) -> usize {
    let own = own_lines(headers).len();
    let digits = payload_size.checked_ilog10().unwrap_or(0) as usize + 1;
    own + b"Nats-Msg-Size: ".len() + digits + b"\r\n\r\n".len()
}

/// A message's header block without the closing empty line. A missing or malformed block yields just the version line.
fn own_lines(headers: &[u8]) -> &[u8] {
    headers.strip_suffix(b"\r\n").unwrap_or(b"NATS/1.0\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_byte_exact() {
        assert_eq!(line(NO_MESSAGES), "NATS/1.0 404 No Messages\r\n\r\n");
        assert_eq!(
            with_pending(REQUEST_TIMEOUT, 3, 0),
            "NATS/1.0 408 Request Timeout\r\nNats-Pending-Messages: 3\r\nNats-Pending-Bytes: 0\r\n\r\n"
        );
        assert_eq!(
            idle_heartbeat(4, 9, None),
            "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 4\r\nNats-Last-Stream: 9\r\n\r\n"
        );
        let stalled = Bytes::from_static(b"$JS.FC.S.C.aaaa");
        let block = idle_heartbeat(4, 9, Some(&stalled));
        assert!(block.ends_with(b"9\r\nNats-Consumer-Stalled: $JS.FC.S.C.aaaa\r\n\r\n"));
    }

    #[test]
    fn a_headers_only_message_tells_its_size() {
        let cases: [(&[u8], usize, &[u8]); 2] = [
            (b"", 0, b"NATS/1.0\r\nNats-Msg-Size: 0\r\n\r\n"),
            (
                b"NATS/1.0\r\nA: b\r\n\r\n",
                12,
                b"NATS/1.0\r\nA: b\r\nNats-Msg-Size: 12\r\n\r\n",
            ),
        ];
        for (headers, size, expected) in cases {
            let mut out = Vec::new();
            headers_only_block(headers, size, &mut out);
            assert_eq!(out, expected);
            assert_eq!(headers_only_length(headers, size), expected.len());
        }
    }
}
