//! Appends the packets that servers send. What 3.1.1 lacks is left out there.
//!
//! Strings and binary data must not exceed 65,535 bytes.

use super::field::{put_binary, put_varint, varint_size};
use super::{AckKind, Reason, Version, property};
use crate::session::QoS;

pub const PINGRESP: [u8; 2] = [0xD0, 0];

/// Properties that are `None` or empty are not sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnAck<'a> {
    pub reason: Reason,
    pub session_present: bool,
    pub session_expiry_seconds: Option<u32>,
    pub receive_maximum: Option<u16>,
    pub maximum_qos: Option<QoS>,
    pub maximum_packet_size: Option<u32>,
    pub topic_alias_maximum: Option<u16>,
    pub assigned_client_id: &'a str,
    pub reason_string: &'a str,
}

impl ConnAck<'_> {
    /// Leaves out the reason string rather than exceed `max_size`. Writes nothing in 3.1.1 for a reason without a
    /// [return code](Reason::return_code).
    pub fn encode(&self, out: &mut Vec<u8>, version: Version, max_size: usize) {
        use property::*;
        let flags = u8::from(self.session_present && !self.reason.is_error());
        if version == Version::V311 {
            if let Some(code) = self.reason.return_code() {
                out.extend_from_slice(&[0x20, 2, flags, code]);
            }
            return;
        }
        let mut list = Vec::new();
        let expiry = self.session_expiry_seconds.map(u32::to_be_bytes);
        put_fixed(&mut list, SESSION_EXPIRY, expiry);
        let receive_maximum = self.receive_maximum.map(u16::to_be_bytes);
        put_fixed(&mut list, RECEIVE_MAXIMUM, receive_maximum);
        let maximum_qos = self.maximum_qos.filter(|qos| *qos < QoS::ExactlyOnce);
        put_fixed(&mut list, MAXIMUM_QOS, maximum_qos.map(|qos| [qos as u8]));
        let packet_size = self.maximum_packet_size.map(u32::to_be_bytes);
        put_fixed(&mut list, MAXIMUM_PACKET_SIZE, packet_size);
        let aliases = self.topic_alias_maximum.map(u16::to_be_bytes);
        put_fixed(&mut list, TOPIC_ALIAS_MAXIMUM, aliases);
        let client_id = self.assigned_client_id.as_bytes();
        put_text(&mut list, ASSIGNED_CLIENT_ID, client_id);
        let head = [flags, self.reason as u8];
        put_explained(out, 0x20, &head, list, self.reason_string, max_size);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Publish<'a> {
    /// From [`crate::topic::from_subject`], or empty with an alias that the client knows.
    pub topic: &'a [u8],
    pub topic_alias: Option<u16>,
    pub qos: QoS,
    pub retain: bool,
    pub duplicate: bool,
    pub packet_id: u16,
    pub expiry_seconds: Option<u32>,
    /// Empty if there is none.
    pub response_topic: &'a [u8],
    /// Subscription identifiers; 0 is skipped.
    pub identifiers: &'a [u32],
    /// From [`crate::properties::from_headers`].
    pub properties: &'a [u8],
    pub payload: &'a [u8],
}

impl Publish<'_> {
    /// Of the whole packet. One that exceeds [`super::MAX_SIZE`] cannot be encoded.
    pub fn size(&self, version: Version) -> usize {
        packet_size(self.lengths(version).0)
    }

    pub fn encode(&self, out: &mut Vec<u8>, version: Version) {
        out.reserve(self.size(version));
        self.encode_head(out, version);
        out.extend_from_slice(self.payload);
    }

    /// Everything before the payload.
    pub fn encode_head(&self, out: &mut Vec<u8>, version: Version) {
        use property::*;
        let (length, list_length) = self.lengths(version);
        let has_id = self.qos != QoS::AtMostOnce;
        let duplicate = u8::from(self.duplicate && has_id);
        out.push(0x30 | (duplicate << 3) | ((self.qos as u8) << 1) | u8::from(self.retain));
        put_varint(out, length);
        put_binary(out, self.topic);
        if has_id {
            out.extend_from_slice(&self.packet_id.to_be_bytes());
        }
        if version == Version::V5 {
            put_varint(out, list_length);
            put_fixed(out, TOPIC_ALIAS, self.topic_alias.map(u16::to_be_bytes));
            put_fixed(
                out,
                MESSAGE_EXPIRY,
                self.expiry_seconds.map(u32::to_be_bytes),
            );
            put_text(out, RESPONSE_TOPIC, self.response_topic);
            for identifier in self.identifiers() {
                out.push(SUBSCRIPTION_IDENTIFIER);
                put_varint(out, identifier);
            }
            out.extend_from_slice(self.properties);
        }
    }

    fn identifiers(&self) -> impl Iterator<Item = usize> {
        self.identifiers
            .iter()
            .filter(|it| **it != 0)
            .map(|it| *it as usize)
    }

    /// The remaining length and the property length.
    fn lengths(&self, version: Version) -> (usize, usize) {
        let id_size = if self.qos == QoS::AtMostOnce { 0 } else { 2 };
        let length = 2 + self.topic.len() + id_size + self.payload.len();
        if version == Version::V311 {
            return (length, 0);
        }
        let list_length = self.topic_alias.map_or(0, |_| 3)
            + self.expiry_seconds.map_or(0, |_| 5)
            + text_size(self.response_topic)
            + self
                .identifiers()
                .map(|it| 1 + varint_size(it))
                .sum::<usize>()
            + self.properties.len();
        (length + varint_size(list_length) + list_length, list_length)
    }
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
pub fn ack(out: &mut Vec<u8>, version: Version, kind: AckKind, packet_id: u16, reason: Reason) {
    let [high, low] = packet_id.to_be_bytes();
    if version == Version::V311 || reason == Reason::Success {
        out.extend_from_slice(&[kind as u8, 2, high, low]);
    } else {
        out.extend_from_slice(&[kind as u8, 3, high, low, reason as u8]);
    }
}

pub fn suback(out: &mut Vec<u8>, version: Version, packet_id: u16, reasons: &[Reason]) {
    put_results_head(out, 0x90, version, packet_id, reasons.len());
    out.extend(reasons.iter().map(|reason| match version {
        Version::V311 if reason.is_error() => 0x80,
        _ => *reason as u8,
    }));
}

pub fn unsuback(out: &mut Vec<u8>, version: Version, packet_id: u16, reasons: &[Reason]) {
    let reasons = if version == Version::V5 { reasons } else { &[] };
    put_results_head(out, 0xB0, version, packet_id, reasons.len());
    out.extend(reasons.iter().map(|reason| *reason as u8));
}

/// Leaves out the reason string rather than exceed `max_size`. Writes nothing in 3.1.1.
pub fn disconnect(
    out: &mut Vec<u8>,
    version: Version,
    reason: Reason,
    reason_string: &str,
    max_size: usize,
) {
    if version == Version::V5 {
        put_explained(
            out,
            0xE0,
            &[reason as u8],
            Vec::new(),
            reason_string,
            max_size,
        );
    }
}

fn packet_size(length: usize) -> usize {
    1 + varint_size(length) + length
}

fn put_results_head(out: &mut Vec<u8>, first: u8, version: Version, packet_id: u16, count: usize) {
    let no_properties: &[u8] = if version == Version::V5 { &[0] } else { &[] };
    out.push(first);
    put_varint(out, 2 + no_properties.len() + count);
    out.extend_from_slice(&packet_id.to_be_bytes());
    out.extend_from_slice(no_properties);
}

/// A packet that ends with its properties: `list`, and the reason string if that fits.
fn put_explained(
    out: &mut Vec<u8>,
    first: u8,
    head: &[u8],
    mut list: Vec<u8>,
    reason_string: &str,
    max_size: usize,
) {
    let length = |list_length| head.len() + varint_size(list_length) + list_length;
    let text = reason_string.as_bytes();
    if crate::text::string(text).is_some()
        && packet_size(length(list.len() + text_size(text))) <= max_size
    {
        put_text(&mut list, property::REASON_STRING, text);
    }
    out.push(first);
    put_varint(out, length(list.len()));
    out.extend_from_slice(head);
    put_varint(out, list.len());
    out.extend_from_slice(&list);
}

fn put_fixed<const N: usize>(out: &mut Vec<u8>, id: u8, value: Option<[u8; N]>) {
    if let Some(value) = value {
        out.push(id);
        out.extend_from_slice(&value);
    }
}

fn text_size(text: &[u8]) -> usize {
    if text.is_empty() { 0 } else { 3 + text.len() }
}

fn put_text(out: &mut Vec<u8>, id: u8, text: &[u8]) {
    if !text.is_empty() {
        out.push(id);
        put_binary(out, text);
    }
}
