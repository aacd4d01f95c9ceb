//! The framing of requests and responses on a connection: `length: u32 LE, kind: u8, id: u64 LE, body`.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// Longest frame taken from a peer, in bytes: a command of the largest message and its envelope.
const FRAME_BYTES_MAX: usize = 80 * 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Request = 0,
    Answer = 1,
    /// An error in place of a response, with the reason as text in its body.
    Error = 2,
}

/// Appends a frame's header and `prefix`. The caller appends the remaining `rest_bytes` of the body.
pub fn put_head(out: &mut BytesMut, kind: Kind, id: u64, prefix: &[u8], rest_bytes: usize) {
    out.put_u32_le((1 + 8 + prefix.len() + rest_bytes) as u32);
    out.put_u8(kind as u8);
    out.put_u64_le(id);
    out.put_slice(prefix);
}

/// Takes the first frame off `input`, once all of it is there.
pub fn split(input: &mut BytesMut) -> io::Result<Option<(Kind, u64, Bytes)>> {
    let invalid = |reason| io::Error::new(io::ErrorKind::InvalidData, reason);
    let Some(head) = input.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = u32::from_le_bytes(*head) as usize;
    if !(9..=FRAME_BYTES_MAX).contains(&length) {
        return Err(invalid("frame length out of bounds"));
    }
    if input.len() < 4 + length {
        return Ok(None);
    }
    // Copy the frame, because log entries stay in memory, and a slice would keep the whole read buffer alive.
    let mut frame = Bytes::copy_from_slice(&input[4..4 + length]);
    input.advance(4 + length);
    let kind = match frame.get_u8() {
        0 => Kind::Request,
        1 => Kind::Answer,
        2 => Kind::Error,
        _ => return Err(invalid("unknown frame kind")),
    };
    let id = frame.get_u64_le();
    Ok(Some((kind, id, frame)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_of_a_wrong_length_is_refused() {
        let mut input = BytesMut::from(&[255u8; 32][..]);
        assert!(split(&mut input).is_err());
    }

    #[test]
    fn what_is_put_is_read_once_all_of_it_is_there() {
        let mut out = BytesMut::new();
        put_head(&mut out, Kind::Answer, 7, b"a", 2);
        out.put_slice(b"bc");
        let mut part = BytesMut::from(&out[..out.len() - 1]);
        assert!(matches!(split(&mut part), Ok(None)));
        let Ok(Some((kind, id, body))) = split(&mut out) else {
            panic!("a frame");
        };
        assert!(kind == Kind::Answer && id == 7 && body == "abc" && out.is_empty());
    }
}
