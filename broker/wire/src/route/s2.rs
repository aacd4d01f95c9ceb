//! The S2 stream format, in which nats-server compresses leafnode links.
//!
//! A chunk is `kind: u8, length: u24` (little endian) and `length` bytes. Those of a data chunk begin with the masked
//! CRC-32C of its content. The first chunk names the format.

use super::block::{self, CONTENT_BYTES, Damaged};
use super::compression::Level;

/// The chunk that a stream begins with.
pub const IDENTIFIER: &[u8] = b"\xff\x06\x00\x00S2sTwO";
/// The largest block that the format allows.
const READ_CONTENT_BYTES_MAX: usize = 4 * 1024 * 1024;
const HEAD_BYTES: usize = 4;
const CHECKSUM_BYTES: usize = 4;

const COMPRESSED: u8 = 0x00;
const PLAIN: u8 = 0x01;
/// This kind and all above it carry no content.
const FIRST_SKIPPABLE: u8 = 0x80;

/// CRC-32C, rotated and shifted as Snappy's framing defines it.
pub fn checksum(content: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(content)
        .rotate_right(15)
        .wrapping_add(0xa282_ead8)
}

/// Appends one chunk with the beginning of `bytes` to `out`. Returns how many of them are in it.
pub fn pack(bytes: &[u8], level: Level, out: &mut Vec<u8>) -> usize {
    let content = bytes.get(..CONTENT_BYTES).unwrap_or(bytes);
    let compressed = block::compress(content, level);
    let (kind, packed) = match &compressed {
        Some(compressed) => (COMPRESSED, compressed.as_slice()),
        None => (PLAIN, content),
    };
    let [low, middle, high, ..] = ((CHECKSUM_BYTES + packed.len()) as u32).to_le_bytes();
    out.reserve(HEAD_BYTES + CHECKSUM_BYTES + packed.len());
    out.extend_from_slice(&[kind, low, middle, high]);
    out.extend_from_slice(&checksum(content).to_le_bytes());
    out.extend_from_slice(packed);
    content.len()
}

/// Appends the content of the chunk at the start of `bytes` to `out`. Returns how many bytes the chunk has, or `None` if
/// not all of them are here. More content than `content_max` counts as damage.
pub fn unpack(
    bytes: &[u8],
    content_max: usize,
    out: &mut Vec<u8>,
) -> Result<Option<usize>, Damaged> {
    let Some((&[kind, low, middle, high], rest)) = bytes.split_first_chunk::<HEAD_BYTES>() else {
        return Ok(None);
    };
    let content_max = content_max.min(READ_CONTENT_BYTES_MAX);
    let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
    if length > CHECKSUM_BYTES + content_max || (PLAIN + 1..FIRST_SKIPPABLE).contains(&kind) {
        return Err(Damaged);
    }
    let Some(body) = rest.get(..length) else {
        return Ok(None);
    };
    if kind < FIRST_SKIPPABLE {
        let (expected, packed) = body.split_first_chunk::<CHECKSUM_BYTES>().ok_or(Damaged)?;
        let start = out.len();
        match kind {
            PLAIN => out.extend_from_slice(packed),
            _ => block::decompress(packed, content_max, out)?,
        }
        if checksum(out.get(start..).unwrap_or_default()) != u32::from_le_bytes(*expected) {
            return Err(Damaged);
        }
    }
    Ok(Some(HEAD_BYTES + length))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text() -> Vec<u8> {
        (0..60_000)
            .flat_map(|n| format!("LMSG a {}\r\n", n % 97).into_bytes())
            .collect()
    }

    #[test]
    fn every_level_reads_back() {
        for level in [Level::Uncompressed, Level::Fast, Level::Better] {
            let (text, mut stream) = (text(), IDENTIFIER.to_vec());
            let mut rest = &text[..];
            while !rest.is_empty() {
                rest = &rest[pack(rest, level, &mut stream)..];
            }
            let (mut rest, mut read) = (&stream[..], Vec::new());
            while let Some(length) = unpack(rest, usize::MAX, &mut read).unwrap() {
                rest = &rest[length..];
            }
            assert!(rest.is_empty() && read == text, "{level:?}");
        }
    }

    #[test]
    fn the_checksum_is_that_of_the_format() {
        assert_eq!(checksum(b"123456789"), minlz::crc::crc(b"123456789"));
    }

    #[test]
    fn corruption_and_oversized_chunks_are_refused() {
        let mut chunk = Vec::new();
        pack(b"hello", Level::Uncompressed, &mut chunk);
        *chunk.last_mut().unwrap() ^= 1;
        for bytes in [
            &chunk[..],
            b"\x01\xff\xff\xff",
            b"\x02\x00\x00\x00",
            b"\x01\x01\x00\x00x",
        ] {
            assert_eq!(unpack(bytes, usize::MAX, &mut Vec::new()), Err(Damaged));
        }
    }
}
