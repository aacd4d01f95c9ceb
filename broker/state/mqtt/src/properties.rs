//! The properties of an application message as NATS headers.
//!
//! A user property is a header of the same name where every NATS client reads that back unchanged and no server gives it a
//! meaning. All other text is percent-encoded in a header that begins with [`HEADER_PREFIX`], which devices cannot write.

use wire::headers;
use wire::mqtt::{EXPIRY, HEADER_PREFIX, QOS, RETAIN};

use crate::packet::field::put_binary;
use crate::packet::{MessageProperties, property};
use crate::session::QoS;
use crate::text;

/// `0` or `1`.
pub const PAYLOAD_FORMAT: &str = "Nmqtt-Payload-Format";
pub const CONTENT_TYPE: &str = "Nmqtt-Content-Type";
pub const CORRELATION_DATA: &str = "Nmqtt-Correlation-Data";
/// `name:value`.
pub const USER_PROPERTY: &str = "Nmqtt-Property";

const CRLF: &[u8] = b"\r\n";

/// Replaces the content of `block` with the header block of a message. `retain` is the mark of that name in [`wire::mqtt`]. The
/// response topic is not a header but the reply subject.
pub fn to_headers(
    properties: &MessageProperties<'_>,
    qos: QoS,
    retain: Option<bool>,
    block: &mut Vec<u8>,
) {
    block.clear();
    block.extend_from_slice(headers::VERSION);
    block.extend_from_slice(CRLF);
    // No blank after the colon, as nats-server writes it.
    block.extend_from_slice(QOS.as_bytes());
    block.extend_from_slice(&[b':', b'0' + qos as u8, b'\r', b'\n']);
    for (name, flag) in [(RETAIN, retain), (PAYLOAD_FORMAT, properties.is_utf8)] {
        if let Some(flag) = flag {
            put_header(block, name, |out| out.push(b'0' + u8::from(flag)));
        }
    }
    if let Some(seconds) = properties.expiry_seconds {
        put_header(block, EXPIRY, |out| {
            wire::encode::number(out, seconds.into())
        });
    }
    if let Some(text) = properties.content_type {
        put_header(block, CONTENT_TYPE, |out| escape(out, text.as_bytes(), b""));
    }
    if let Some(data) = properties.correlation_data {
        put_header(block, CORRELATION_DATA, |out| escape(out, data, b""));
    }
    for (name, value) in properties.user.iter() {
        if is_plain_name(name) && is_plain_value(value) {
            put_header(block, name, |out| out.extend_from_slice(value.as_bytes()));
        } else {
            put_header(block, USER_PROPERTY, |out| {
                escape(out, name.as_bytes(), b":");
                out.push(b':');
                escape(out, value.as_bytes(), b"");
            });
        }
    }
    block.extend_from_slice(CRLF);
}

/// Replaces the content of `list` with the encoded properties that any header block stands for, except the expiry interval. A
/// header that MQTT cannot carry is left out, and of a property that may appear once the first counts.
pub fn from_headers(block: &[u8], list: &mut Vec<u8>) {
    list.clear();
    let mut seen = 0u64;
    for (name, value) in headers::iter(block) {
        let start = list.len();
        let id = match std::str::from_utf8(name) {
            Ok(PAYLOAD_FORMAT) => property::PAYLOAD_FORMAT,
            Ok(CONTENT_TYPE) => property::CONTENT_TYPE,
            Ok(CORRELATION_DATA) => property::CORRELATION_DATA,
            Ok(name) if name == USER_PROPERTY || !has_prefix(name, HEADER_PREFIX) => {
                property::USER_PROPERTY
            }
            _ => continue,
        };
        list.push(id);
        let is_repeated = id != property::USER_PROPERTY && seen & (1 << id) != 0;
        if is_repeated || put_value(list, id, name, value).is_none() {
            list.truncate(start);
        } else {
            seen |= 1 << id;
        }
    }
}

fn put_value(list: &mut Vec<u8>, id: u8, name: &[u8], value: &[u8]) -> Option<()> {
    match (id, value) {
        (property::PAYLOAD_FORMAT, [digit @ (b'0' | b'1')]) => list.push(digit - b'0'),
        (property::PAYLOAD_FORMAT, _) => return None,
        (property::CORRELATION_DATA, _) => _ = put_unescaped(list, value)?,
        (property::CONTENT_TYPE, _) => _ = text::string(put_unescaped(list, value)?)?,
        _ if name == USER_PROPERTY.as_bytes() => {
            let colon = memchr::memchr(b':', value)?;
            text::string(put_unescaped(list, &value[..colon])?)?;
            text::string(put_unescaped(list, &value[colon + 1..])?)?;
        }
        _ => {
            put_binary(list, text::string(name)?.as_bytes());
            put_binary(list, text::string(value)?.as_bytes());
        }
    }
    Some(())
}

fn has_prefix(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

fn is_plain_name(name: &str) -> bool {
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    // These affect only how a stream stores this one message.
    let is_for_streams =
        matches!(name, "Nats-Msg-Id" | "Nats-TTL") || name.starts_with("Nats-Expected-");
    !name.is_empty()
        && name.bytes().all(is_token)
        && !has_prefix(name, HEADER_PREFIX)
        && (is_for_streams || !has_prefix(name, "Nats-"))
        // Client libraries keep the status line under this name.
        && name != "Status"
}

pub(crate) fn is_plain_value(value: &str) -> bool {
    !value.is_empty() && value.trim().len() == value.len() && !value.contains(char::is_control)
}

fn put_header(block: &mut Vec<u8>, name: &str, put_value: impl FnOnce(&mut Vec<u8>)) {
    block.extend_from_slice(name.as_bytes());
    block.extend_from_slice(b": ");
    put_value(block);
    block.extend_from_slice(CRLF);
}

/// Keeps printable ASCII and inner spaces, except `%` and the bytes of `also`.
fn escape(out: &mut Vec<u8>, bytes: &[u8], also: &[u8]) {
    for (index, &byte) in bytes.iter().enumerate() {
        let is_inner_space = byte == b' ' && index != 0 && index + 1 != bytes.len();
        if is_inner_space || (byte.is_ascii_graphic() && byte != b'%' && !also.contains(&byte)) {
            out.push(byte);
        } else {
            out.extend_from_slice(&crate::topic::escape(b'%', byte));
        }
    }
}

/// Appends the bytes that `text` stands for, after their length, and returns them. A `%` without two hex digits stands for itself.
fn put_unescaped<'a>(out: &'a mut Vec<u8>, mut text: &[u8]) -> Option<&'a [u8]> {
    out.extend_from_slice(&[0, 0]);
    let start = out.len();
    while let Some(&first) = text.first() {
        let escaped = match text {
            [b'%', high, low, ..] => {
                crate::topic::unhex(high.to_ascii_uppercase(), low.to_ascii_uppercase())
            }
            _ => None,
        };
        out.push(escaped.unwrap_or(first));
        text = &text[escaped.map_or(1, |_| 3)..];
    }
    let length = u16::try_from(out.len() - start).ok()?;
    out[start - 2..start].copy_from_slice(&length.to_be_bytes());
    Some(&out[start..])
}
