//! What the server sends to clients. Every function appends to a buffer that the caller owns.

use crate::lexer::CRLF;
use crate::{Field, ServerInfo};

/// `MSG` with its payload.
#[inline]
pub fn msg(
    out: &mut Vec<u8>,
    subject: Field<'_>,
    sid: Field<'_>,
    reply: Option<Field<'_>>,
    payload: &[u8],
) {
    msg_line(out, subject, sid, reply, payload.len());
    out.extend_from_slice(payload);
    out.extend_from_slice(CRLF);
}

/// The control line of `MSG` alone. The payload of `payload_len` bytes and a line end must follow;
/// a message to many subscribers is then encoded once and shared.
#[inline]
pub fn msg_line(
    out: &mut Vec<u8>,
    subject: Field<'_>,
    sid: Field<'_>,
    reply: Option<Field<'_>>,
    payload_len: usize,
) {
    out.extend_from_slice(b"MSG ");
    address(out, subject, sid, reply);
    number(out, payload_len as u64);
    out.extend_from_slice(CRLF);
}

/// `HMSG`: the first `header_len` bytes of `message` are its header block.
#[inline]
pub fn hmsg(
    out: &mut Vec<u8>,
    subject: Field<'_>,
    sid: Field<'_>,
    reply: Option<Field<'_>>,
    header_len: usize,
    message: &[u8],
) {
    hmsg_line(out, subject, sid, reply, header_len, message.len());
    out.extend_from_slice(message);
    out.extend_from_slice(CRLF);
}

/// The control line of `HMSG` alone; see [`msg_line`].
#[inline]
pub fn hmsg_line(
    out: &mut Vec<u8>,
    subject: Field<'_>,
    sid: Field<'_>,
    reply: Option<Field<'_>>,
    header_len: usize,
    total_len: usize,
) {
    out.extend_from_slice(b"HMSG ");
    address(out, subject, sid, reply);
    number(out, header_len as u64);
    out.push(b' ');
    number(out, total_len as u64);
    out.extend_from_slice(CRLF);
}

#[inline(always)]
fn address(out: &mut Vec<u8>, subject: Field<'_>, sid: Field<'_>, reply: Option<Field<'_>>) {
    out.extend_from_slice(&subject);
    out.push(b' ');
    out.extend_from_slice(&sid);
    out.push(b' ');
    if let Some(reply) = reply {
        out.extend_from_slice(&reply);
        out.push(b' ');
    }
}

pub fn ok(out: &mut Vec<u8>) {
    out.extend_from_slice(b"+OK\r\n");
}

/// `-ERR` with a text such as that of [`crate::Error::text`].
pub fn err(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(b"-ERR '");
    single_line(out, text);
    out.extend_from_slice(b"'\r\n");
}

/// Appends free text that may quote a client, with its line breaks escaped.
pub(crate) fn single_line(out: &mut Vec<u8>, text: &str) {
    for byte in text.bytes() {
        match byte {
            b'\r' | b'\n' => out.extend(byte.escape_ascii()),
            _ => out.push(byte),
        }
    }
}

pub fn ping(out: &mut Vec<u8>) {
    out.extend_from_slice(b"PING\r\n");
}

pub fn pong(out: &mut Vec<u8>) {
    out.extend_from_slice(b"PONG\r\n");
}

/// `INFO`, to clients and to routes.
pub fn info(out: &mut Vec<u8>, info: &ServerInfo) {
    out.extend_from_slice(b"INFO ");
    out.extend_from_slice(&info.to_json());
    out.extend_from_slice(b" \r\n");
}

/// Appends a number in decimal.
#[inline]
pub fn number(out: &mut Vec<u8>, value: u64) {
    let digit = |unit: u32| b'0' + (value as u32 / unit % 10) as u8;
    // A copy of a fixed length needs no call.
    match value {
        0..10 => out.push(digit(1)),
        10..100 => out.extend_from_slice(&[digit(10), digit(1)]),
        100..1000 => out.extend_from_slice(&[digit(100), digit(10), digit(1)]),
        _ => long_number(out, value),
    }
}

fn long_number(out: &mut Vec<u8>, value: u64) {
    const GROUP: u64 = 100_000_000;
    const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);
    let digits = eight_digits(value % GROUP);
    if value >= GROUP {
        number(out, value / GROUP);
        return out.extend_from_slice(&(digits | ZEROS).to_le_bytes());
    }
    let leading_zeros = digits.trailing_zeros() as usize / 8;
    out.extend_from_slice(&((digits | ZEROS) >> (8 * leading_zeros)).to_le_bytes());
    out.truncate(out.len() - leading_zeros);
}

/// One digit in each byte, the first in the lowest. Each step divides all lanes at once, by a multiplication and a shift.
#[inline]
fn eight_digits(value: u64) -> u64 {
    let fours = (value / 10_000) | ((value % 10_000) << 32);
    let hundreds = ((fours * 5243) >> 19) & 0x0000_007f_0000_007f;
    let pairs = hundreds | ((fours - 100 * hundreds) << 16);
    let tens = ((pairs * 103) >> 10) & 0x000f_000f_000f_000f;
    tens | ((pairs - 10 * tens) << 8)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::field::field;

    fn written(write: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        write(&mut out);
        String::from_utf8(out).expect("only text was written")
    }

    #[test]
    fn messages() {
        assert_eq!(
            written(|out| msg(out, field("a.b"), field("9"), None, b"hi")),
            "MSG a.b 9 2\r\nhi\r\n"
        );
        assert_eq!(
            written(|out| msg(out, field("a"), field("9"), Some(field("r")), b"")),
            "MSG a 9 r 0\r\n\r\n"
        );
        assert_eq!(
            written(|out| hmsg(
                out,
                field("a"),
                field("9"),
                Some(field("r")),
                12,
                b"NATS/1.0\r\n\r\nhi"
            )),
            "HMSG a 9 r 12 14\r\nNATS/1.0\r\n\r\nhi\r\n"
        );
        assert_eq!(
            written(|out| hmsg(out, field("a"), field("9"), None, 12, b"NATS/1.0\r\n\r\n")),
            "HMSG a 9 12 12\r\nNATS/1.0\r\n\r\n\r\n"
        );
    }

    #[test]
    fn short_lines() {
        assert_eq!(written(ok), "+OK\r\n");
        assert_eq!(written(|out| err(out, "a\r\nb")), "-ERR 'a\\r\\nb'\r\n");
        assert_eq!(written(ping), "PING\r\n");
        assert_eq!(written(pong), "PONG\r\n");
        assert_eq!(
            written(|out| err(out, "Stale Connection")),
            "-ERR 'Stale Connection'\r\n"
        );
    }

    #[test]
    fn info_has_its_fixed_keys_and_ends_with_a_space() {
        let nothing = ServerInfo::default();
        assert_eq!(
            written(|out| info(out, &nothing)),
            "INFO {\"server_id\":\"\",\"server_name\":\"\",\"version\":\"\",\"proto\":0,\"go\":\"\",\
             \"host\":\"\",\"port\":0,\"headers\":false,\"max_payload\":0} \r\n"
        );
        let some = ServerInfo {
            jetstream: true,
            client_id: 7,
            ..nothing
        };
        let line = written(|out| info(out, &some));
        assert!(line.ends_with("\"max_payload\":0,\"jetstream\":true,\"client_id\":7} \r\n"));
        let json = line.trim_start_matches("INFO ").trim_end();
        assert_eq!(
            ServerInfo::parse(json.as_bytes()).expect("it parses again"),
            some
        );
    }

    #[test]
    fn every_group_of_digits_is_right_in_every_place() {
        for factor in [1, 10_000, 10_001, 100_000_000, 1_000_100_010_001] {
            for value in (0..10_000).map(|group| group * factor) {
                assert_eq!(written(|out| number(out, value)), value.to_string());
            }
        }
    }

    proptest! {
        #[test]
        fn numbers_are_decimal(value in prop_oneof![any::<u64>(), 0..2000u64]) {
            prop_assert_eq!(written(|out| number(out, value)), value.to_string());
        }
    }
}
