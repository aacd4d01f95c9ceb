//! What a Sparkplug Aware server adds for Sparkplug B: it retains birth certificates and puts the time into death certificates.

use crate::packet::field::{Reader, put_varint};

/// The topic `spBv1.0/`.
const NAMESPACE: &[u8] = b"spBv1//0.";
const CERTIFICATES: &[u8] = b"$sparkplug.certificates.";
/// The protobuf key of the payload's `timestamp`: field 1, a varint.
const TIMESTAMP: u8 = 1 << 3;

/// The message type in `spBv1.0/group/type/node` or `spBv1.0/group/type/node/device`.
fn message_type(subject: &[u8]) -> Option<&[u8]> {
    let mut levels = subject::tokens(subject.strip_prefix(NAMESPACE)?);
    let message_type = levels.nth(1)?;
    matches!(levels.count(), 1 | 2).then_some(message_type)
}

/// The subject under which a birth message is also published, and retained. Sparkplug forbids births with the retain flag, and
/// those get no certificate.
pub fn certificate_subject(subject: &[u8]) -> Option<Vec<u8>> {
    matches!(message_type(subject)?, b"NBIRTH" | b"DBIRTH")
        .then(|| [CERTIFICATES, subject].concat())
}

/// Whether this is the subject of a birth certificate.
pub fn is_certificate(subject: &[u8]) -> bool {
    let birth = subject.strip_prefix(CERTIFICATES);
    matches!(birth.and_then(message_type), Some(b"NBIRTH" | b"DBIRTH"))
}

#[inline]
pub fn is_in_namespace(subject: &[u8]) -> bool {
    subject.starts_with(NAMESPACE)
}

/// The payload of a death message with `now_ms`, since the Unix epoch, as its timestamp. `None` for any other subject, and for a
/// payload that is not protobuf.
pub fn stamp_death(subject: &[u8], payload: &[u8], now_ms: u64) -> Option<Vec<u8>> {
    if !matches!(message_type(subject)?, b"NDEATH" | b"DDEATH") {
        return None;
    }
    let mut rest = Reader(payload);
    let mut before = payload;
    while !rest.is_empty() {
        let offset = payload.len() - rest.0.len();
        if skip_field(&mut rest)? == u64::from(TIMESTAMP) {
            before = &payload[..offset];
            break;
        }
    }
    let mut stamped = before.to_vec();
    stamped.push(TIMESTAMP);
    put_varint(&mut stamped, usize::try_from(now_ms).ok()?);
    stamped.extend_from_slice(rest.0);
    Some(stamped)
}

/// Returns the field's key.
fn skip_field(input: &mut Reader<'_>) -> Option<u64> {
    let key = varint(input).filter(|key| key >> 3 != 0)?;
    let length = match key & 7 {
        0 => varint(input).map(|_| 0)?,
        1 => 8,
        2 => usize::try_from(varint(input)?).ok()?,
        5 => 4,
        _ => return None,
    };
    input.take(length).ok().map(|_| key)
}

fn varint(input: &mut Reader<'_>) -> Option<u64> {
    let (value, length) = primitives::varint::read_wrapping(input.0).ok()?;
    input.take(length).ok().map(|_| value)
}
