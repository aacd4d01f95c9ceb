//! The S2 stream format, in which nats-server compresses leafnode links and backups. It extends Snappy's framing.
//!
//! A chunk is `kind: u8, length: u24` (little endian) and `length` bytes. Those of a data chunk begin with the masked
//! CRC-32C of its content. The first chunk names the format.

use std::io::IoSlice;

use bytes::BufMut;
use crc_fast::{CrcAlgorithm, Digest};

use super::block::{self, CONTENT_BYTES, Damaged};
use super::compression::Level;

/// The chunk that a stream begins with.
pub const IDENTIFIER: &[u8] = b"\xff\x06\x00\x00S2sTwO";
/// The chunk that a stream in Snappy's format begins with.
pub const SNAPPY_IDENTIFIER: &[u8] = b"\xff\x06\x00\x00sNaPpY";
/// The most content that Snappy allows in a chunk.
pub const SNAPPY_CONTENT_BYTES: usize = 64 * 1024;
/// The most content that S2 allows in a chunk.
pub const CONTENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The kind and the length.
pub const HEAD_BYTES: usize = 4;
const CHECKSUM_BYTES: usize = 4;

const COMPRESSED: u8 = 0x00;
const PLAIN: u8 = 0x01;
/// A data chunk as in [`block::pack_lz4`]. S2 reserves this kind, so only links between Weir servers carry it.
const LZ4: u8 = 0x4c;

/// The kind of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Data {
        is_compressed: bool,
    },
    /// A reader must refuse it.
    Reserved,
    /// It carries no content.
    Skippable,
    Identifier,
}

/// Why a data chunk cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Corruption {
    Length,
    Block,
    Checksum,
}

/// CRC-32C, rotated and shifted as Snappy's framing defines it.
pub fn checksum(content: &[u8]) -> u32 {
    masked(crc_fast::crc32_iscsi(content))
}

fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

/// Like [`block::plain_head`], for a chunk.
pub fn plain_head(content: &[IoSlice<'_>]) -> [u8; block::HEAD_BYTES] {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    content.iter().for_each(|piece| digest.update(piece));
    let length = CHECKSUM_BYTES + digest.get_amount() as usize;
    block::encode_head(PLAIN, length, masked(digest.finalize() as u32))
}

/// Like [`block::plain_content`], for a chunk.
pub fn plain_content(bytes: &[u8], content_max: usize) -> Option<&[u8]> {
    let (kind, length) = read_head(bytes)?;
    let body = bytes.get(HEAD_BYTES..HEAD_BYTES + length)?;
    let (expected, content) = body.split_first_chunk::<CHECKSUM_BYTES>()?;
    let is_valid = matches!(
        kind,
        Kind::Data {
            is_compressed: false
        }
    ) && content.len() <= content_max.min(CONTENT_BYTES_MAX)
        && checksum(content) == u32::from_le_bytes(*expected);
    is_valid.then_some(content)
}

/// Appends one chunk with the beginning of `bytes` to `out`. Returns how many of them are in it.
pub fn pack(bytes: &[u8], level: Level, out: &mut impl BufMut) -> usize {
    let content = bytes.get(..CONTENT_BYTES).unwrap_or(bytes);
    write_data(content, COMPRESSED, block::compress(content, level), out);
    content.len()
}

/// Like [`block::pack_lz4`], for a chunk.
pub fn pack_lz4(bytes: &[u8], out: &mut impl BufMut) -> usize {
    let content = bytes.get(..CONTENT_BYTES).unwrap_or(bytes);
    write_data(content, LZ4, block::compress_lz4(content), out);
    content.len()
}

/// Appends all of `bytes` to `out`, in chunks that readers of Snappy understand too.
pub fn pack_as_snappy(bytes: &[u8], out: &mut impl BufMut) {
    for content in bytes.chunks(SNAPPY_CONTENT_BYTES) {
        write_data(content, COMPRESSED, block::compress_as_snappy(content), out);
    }
}

/// A whole stream in Snappy's format.
pub fn snappy_stream(bytes: &[u8]) -> Vec<u8> {
    let mut stream = SNAPPY_IDENTIFIER.to_vec();
    pack_as_snappy(bytes, &mut stream);
    stream
}

fn write_data(content: &[u8], kind: u8, compressed: Option<Vec<u8>>, out: &mut impl BufMut) {
    let (kind, packed) = match &compressed {
        Some(compressed) => (kind, compressed.as_slice()),
        None => (PLAIN, content),
    };
    let length = CHECKSUM_BYTES + packed.len();
    out.put_slice(&block::encode_head(kind, length, checksum(content)));
    out.put_slice(packed);
}

/// The kind of the chunk at the start of `bytes`, and the length of the body that follows its head.
pub fn read_head(bytes: &[u8]) -> Option<(Kind, usize)> {
    let &[kind, low, middle, high] = bytes.first_chunk::<HEAD_BYTES>()?;
    let kind = match kind {
        COMPRESSED | PLAIN => Kind::Data {
            is_compressed: kind == COMPRESSED,
        },
        0x02..=0x7f => Kind::Reserved,
        0x80..=0xfe => Kind::Skippable,
        0xff => Kind::Identifier,
    };
    Some((kind, u32::from_le_bytes([low, middle, high, 0]) as usize))
}

/// Appends the content of a data chunk's body to `out`.
pub fn read_data(
    body: &[u8],
    is_compressed: bool,
    content_max: usize,
    out: &mut Vec<u8>,
) -> Result<(), Corruption> {
    let kind = if is_compressed { COMPRESSED } else { PLAIN };
    read_body(body, kind, content_max, out)
}

fn read_body(
    body: &[u8],
    kind: u8,
    content_max: usize,
    out: &mut Vec<u8>,
) -> Result<(), Corruption> {
    let (expected, packed) = body
        .split_first_chunk::<CHECKSUM_BYTES>()
        .ok_or(Corruption::Length)?;
    let start = out.len();
    match kind {
        COMPRESSED => block::decompress(packed, content_max, out).map_err(|_| Corruption::Block)?,
        LZ4 => block::decompress_lz4(packed, content_max, out).map_err(|_| Corruption::Block)?,
        _ if packed.len() <= content_max => out.extend_from_slice(packed),
        _ => return Err(Corruption::Length),
    }
    match checksum(out.get(start..).unwrap_or_default()) == u32::from_le_bytes(*expected) {
        true => Ok(()),
        false => Err(Corruption::Checksum),
    }
}

/// Appends the content of the chunk at the start of `bytes` to `out`. Returns how many bytes the chunk has, or `None` if
/// not all of them are here. More content than `content_max` counts as damage.
pub fn unpack(
    bytes: &[u8],
    content_max: usize,
    out: &mut Vec<u8>,
) -> Result<Option<usize>, Damaged> {
    let Some((kind, length)) = read_head(bytes) else {
        return Ok(None);
    };
    let content_max = content_max.min(CONTENT_BYTES_MAX);
    let is_lz4 = bytes.starts_with(&[LZ4]);
    if length > CHECKSUM_BYTES + content_max || (kind == Kind::Reserved && !is_lz4) {
        return Err(Damaged);
    }
    let Some(body) = bytes.get(HEAD_BYTES..HEAD_BYTES + length) else {
        return Ok(None);
    };
    if is_lz4 {
        read_body(body, LZ4, content_max, out).map_err(|_| Damaged)?;
    } else if let Kind::Data { is_compressed } = kind {
        read_data(body, is_compressed, content_max, out).map_err(|_| Damaged)?;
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
    fn a_snappy_stream_has_small_chunks_and_no_repeated_offsets() {
        let text = [text(), vec![0; 200_000]].concat();
        let stream = snappy_stream(&text);
        assert!(stream.len() < text.len() / 4);
        let (mut rest, mut read) = (stream.strip_prefix(SNAPPY_IDENTIFIER).unwrap(), Vec::new());
        while let Some(length) = unpack(rest, SNAPPY_CONTENT_BYTES, &mut read).unwrap() {
            assert_eq!(rest[0], COMPRESSED);
            assert_is_snappy(&rest[HEAD_BYTES + CHECKSUM_BYTES..length]);
            rest = &rest[length..];
        }
        assert!(rest.is_empty() && read == text);
    }

    /// S2 repeats the last offset with a short copy from offset 0, which Snappy refuses.
    fn assert_is_snappy(block: &[u8]) {
        let (_, mut at) = minlz::s2::decode_len(block).unwrap();
        while let Some(&tag) = block.get(at) {
            let byte = |offset: usize| usize::from(block[at + offset]);
            at += match (tag & 3, usize::from(tag >> 2)) {
                (0, 60) => 3 + byte(1),
                (0, 61) => 4 + byte(1) + 256 * byte(2),
                (0, length) => 2 + length,
                (1, _) if tag >> 5 == 0 && byte(1) == 0 => panic!("a repeat at {at}"),
                (1, _) => 2,
                (2, _) => 3,
                _ => 5,
            };
        }
        assert_eq!(at, block.len());
    }

    #[test]
    fn plain_content_in_pieces_equals_a_packed_one_and_is_verified() {
        let content = &text()[..9000];
        let pieces = Vec::from_iter(content.chunks(700).map(IoSlice::new));
        let mut chunk = Vec::new();
        pack(content, Level::Uncompressed, &mut chunk);
        assert_eq!([&plain_head(&pieces)[..], content].concat(), chunk);
        let mut packed = Vec::new();
        block::pack(content, Level::Uncompressed, &mut packed);
        assert_eq!([&block::plain_head(&pieces)[..], content].concat(), packed);

        type Read = fn(&[u8], usize) -> Option<&[u8]>;
        let readers: [(Read, Vec<u8>); 2] =
            [(plain_content, chunk), (block::plain_content, packed)];
        for (read, bytes) in readers {
            assert_eq!(read(&bytes, content.len()), Some(content));
            assert_eq!(read(&bytes, content.len() - 1), None);
            assert_eq!(read(&bytes[..bytes.len() - 1], usize::MAX), None);
            for position in 0..20 {
                let mut corrupt = bytes.clone();
                corrupt[position] ^= 1;
                assert_eq!(read(&corrupt, usize::MAX), None, "{position}");
            }
        }
    }

    #[test]
    fn lz4_is_bounded_and_verified_in_both_framings() {
        let content = &text()[..9000];
        let mut chunk = Vec::new();
        pack_lz4(content, &mut chunk);
        assert_eq!(read_head(&chunk).unwrap().0, Kind::Reserved);
        let mut packed = Vec::new();
        block::pack_lz4(content, &mut packed);

        type Unpack = fn(&[u8], usize, &mut Vec<u8>) -> Result<Option<usize>, Damaged>;
        let readers: [(Unpack, Vec<u8>); 2] = [(unpack, chunk), (block::unpack, packed)];
        for (read, bytes) in readers {
            assert!(bytes.len() < content.len() / 2);
            let mut out = Vec::new();
            assert_eq!(read(&bytes, content.len() - 1, &mut out), Err(Damaged));
            assert_eq!(out.capacity(), 0);
            assert_eq!(read(&bytes, content.len(), &mut out), Ok(Some(bytes.len())));
            assert!(out == content);
            for position in HEAD_BYTES..20 {
                let mut corrupt = bytes.clone();
                corrupt[position] ^= 1;
                let found = read(&corrupt, usize::MAX, &mut Vec::new());
                assert_eq!(found, Err(Damaged), "{position}");
            }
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
