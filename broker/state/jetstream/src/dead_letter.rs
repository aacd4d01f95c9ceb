//! Dead letters: the settings, and the message that a target stream stores. See `docs/develop/dead-letters.md`.
//!
//! The origin's side is [`crate::consumer::DeadLetters`], the target's side `stream/dead_letters.rs`.

use bytes::Bytes;
use messages::StoredMessage;
use wire::headers::Builder;

use crate::command::{MAX_HEADER_BYTES, Publish};
pub use crate::consumer::config::dead_letter::*;
use crate::consumer::detached::Reason;
use crate::timestamp::Timestamp;

/// Headers of the original with these prefixes are renamed, because they would act on the target or be mistaken for
/// Weir's.
const RESERVED_PREFIXES: [&str; 2] = ["Nats-", "Weir-Dead-Letter-"];
const ORIGINAL_PREFIX: &str = "Weir-Dead-Letter-Original-";

/// Why and where a message failed.
#[derive(Clone, Copy, Debug)]
pub struct Failure<'a> {
    pub stream: &'a str,
    pub consumer: &'a str,
    pub deliveries: u32,
    pub reason: &'a Reason,
}

impl Failure<'_> {
    /// The dead letter for `original`.
    pub fn message(&self, original: &StoredMessage) -> Publish {
        let (reason, detail) = match self.reason {
            Reason::MaxDeliver => ("max_deliver", ""),
            Reason::Expired => ("expired", ""),
            Reason::Terminated(detail) => ("terminated", &**detail),
        };
        let mut ours = Builder::new()
            .add("Weir-Dead-Letter-Stream", self.stream)
            .add("Weir-Dead-Letter-Consumer", self.consumer)
            .add("Weir-Dead-Letter-Subject", &original.subject)
            .add_number("Weir-Dead-Letter-Sequence", original.seq)
            .add(
                "Weir-Dead-Letter-Time",
                Timestamp(original.time_ns).to_string(),
            )
            .add_number("Weir-Dead-Letter-Deliveries", u64::from(self.deliveries))
            .add("Weir-Dead-Letter-Reason", reason);
        if !detail.is_empty() {
            ours = ours.add("Weir-Dead-Letter-Detail", detail);
        }
        let mut headers = followed_by(ours.clone().build(), &original.headers);
        let mut payload = original.payload.clone();
        if headers.len() > MAX_HEADER_BYTES {
            let length = original.headers.len() as u64;
            headers = ours
                .add_number("Weir-Dead-Letter-Header-Bytes", length)
                .build();
            payload = [&original.headers[..], &payload].concat().into();
        }
        Publish {
            subject: Bytes::from(format!("dead.{}.{}", self.stream, self.consumer)),
            headers: headers.into(),
            payload,
        }
    }
}

/// Appends the headers of `original` to a block, and prefixes the reserved names so that they have no effect. Some
/// clients end a line at a lone CR or LF, so those become spaces.
fn followed_by(mut block: Vec<u8>, original: &[u8]) -> Vec<u8> {
    let one_line = |byte: &u8| if b"\r\n".contains(byte) { b' ' } else { *byte };
    block.truncate(block.len() - "\r\n".len());
    for (name, value) in wire::headers::iter(original) {
        let name = name.trim_ascii();
        let starts_with = |prefix: &&str| {
            let start = name.get(..prefix.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
        };
        if RESERVED_PREFIXES.iter().any(starts_with) {
            block.extend_from_slice(ORIGINAL_PREFIX.as_bytes());
        }
        block.extend(name.iter().chain(b": ").chain(value).map(one_line));
        block.extend_from_slice(b"\r\n");
    }
    block.extend_from_slice(b"\r\n");
    block
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(headers: &str, reason: &[u8]) -> Publish {
        let original = StoredMessage {
            seq: 7,
            time_ns: 1_500_000_000,
            subject: "orders.new".into(),
            headers: Bytes::copy_from_slice(headers.as_bytes()),
            payload: "body".into(),
        };
        let failure = Failure {
            stream: "ORDERS",
            consumer: "billing",
            deliveries: 2,
            reason: &Reason::Terminated(detail(reason).into()),
        };
        failure.message(&original)
    }

    #[test]
    fn client_text_forges_no_header() {
        let headers = "NATS/1.0\r\nNats-Rollup: all\r\n weir-dead-letter-stream: X\r\nA: b\nNats-TTL: 1\r\n\r\n";
        let letter = letter(headers, b"bad\r\nNats-Rollup: all\xff");
        let expected = "NATS/1.0\r\n\
            Weir-Dead-Letter-Stream: ORDERS\r\n\
            Weir-Dead-Letter-Consumer: billing\r\n\
            Weir-Dead-Letter-Subject: orders.new\r\n\
            Weir-Dead-Letter-Sequence: 7\r\n\
            Weir-Dead-Letter-Time: 1970-01-01T00:00:01.5Z\r\n\
            Weir-Dead-Letter-Deliveries: 2\r\n\
            Weir-Dead-Letter-Reason: terminated\r\n\
            Weir-Dead-Letter-Detail: bad  Nats-Rollup: all\u{fffd}\r\n\
            Weir-Dead-Letter-Original-Nats-Rollup: all\r\n\
            Weir-Dead-Letter-Original-weir-dead-letter-stream: X\r\n\
            A: b Nats-TTL: 1\r\n\r\n";
        assert_eq!(letter.headers, expected);
        assert_eq!(letter.subject, "dead.ORDERS.billing");
        assert_eq!(letter.payload, "body");
    }

    #[test]
    fn headers_that_do_not_fit_move_to_the_payload() {
        let headers = format!("NATS/1.0\r\nA: {}\r\n\r\n", "x".repeat(65_500));
        let letter = letter(&headers, b"");
        let length = wire::headers::get(&letter.headers, "Weir-Dead-Letter-Header-Bytes");
        assert_eq!(length, Some(headers.len().to_string().as_bytes()));
        assert_eq!(letter.payload, headers + "body");
    }

    #[test]
    fn a_long_reason_is_cut() {
        assert_eq!(
            detail(&[0xff; 5000]),
            "\u{fffd}".repeat(MAX_DETAIL_BYTES / 3)
        );
    }
}
