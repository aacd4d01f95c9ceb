//! What compressed routes carry: blocks, each compressed on its own with S2 or LZ4, or left as it is.
//!
//! A block is `kind: u8, length: u24, checksum: u32` (little endian) and `length` bytes. The checksum is
//! the CRC-32 of the content before compression.

use std::{cell::RefCell, io::IoSlice};

use super::compression::Level;

/// Most content of a block that is written, in bytes.
pub const CONTENT_BYTES: usize = 256 * 1024;
/// Most content of a block that is read: other versions may write larger ones.
const READ_CONTENT_BYTES_MAX: usize = 1024 * 1024;
/// The bytes before the content of a block.
pub const HEAD_BYTES: usize = 8;
/// Content that is not worth the attempt, in bytes.
const COMPRESSED_BYTES_MIN: usize = 64;
/// A compressed block begins with the size of its content, a varint of at most 32 bits.
const LENGTH_BYTES_MAX: usize = 5;

const PLAIN: u8 = 0;
const S2: u8 = 1;
/// The size of the content (`u32`, little endian), and one LZ4 block.
const LZ4: u8 = 2;

thread_local! {
    /// Its tables take up to some megabytes, which would be many if every route had its own.
    static ENCODER: RefCell<minlz::s2::Encoder> = RefCell::default();
}

/// The other server sent what no server writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("compressed block is corrupt")]
pub struct Damaged;

/// `None` if it would be no shorter.
pub(super) fn compress(content: &[u8], level: Level) -> Option<Vec<u8>> {
    let compressed = match level {
        _ if content.len() < COMPRESSED_BYTES_MIN => return None,
        Level::Uncompressed => return None,
        Level::Fast => ENCODER.with_borrow_mut(|encoder| encoder.encode(content)),
        Level::Better => ENCODER.with_borrow_mut(|encoder| encoder.encode_better(content)),
        Level::Best => ENCODER.with_borrow_mut(|encoder| encoder.encode_best(content)),
    };
    (compressed.len() < content.len()).then_some(compressed)
}

/// As [`compress`], without what S2 adds to Snappy.
pub(super) fn compress_as_snappy(content: &[u8]) -> Option<Vec<u8>> {
    let compressed = ENCODER.with_borrow_mut(|encoder| encoder.encode_snappy(content));
    (compressed.len() < content.len()).then_some(compressed)
}

/// As [`compress`], with LZ4.
pub(super) fn compress_lz4(content: &[u8]) -> Option<Vec<u8>> {
    if content.len() < COMPRESSED_BYTES_MIN {
        return None;
    }
    let compressed = lz4_flex::block::compress_prepend_size(content);
    (compressed.len() < content.len()).then_some(compressed)
}

/// As [`decompress`], for the result of [`compress_lz4`].
pub(super) fn decompress_lz4(
    packed: &[u8],
    bytes_max: usize,
    out: &mut Vec<u8>,
) -> Result<(), Damaged> {
    let (size, block) = packed.split_first_chunk().ok_or(Damaged)?;
    let size = u32::from_le_bytes(*size) as usize;
    if size > bytes_max {
        return Err(Damaged);
    }
    let start = out.len();
    out.resize(start + size, 0);
    let content = out.get_mut(start..).unwrap_or_default();
    match lz4_flex::block::decompress_into(block, content) {
        Ok(written) if written == size => Ok(()),
        _ => Err(Damaged),
    }
}

/// Appends the content of one S2 block, without any framing, to `out`.
pub fn decompress(packed: &[u8], bytes_max: usize, out: &mut Vec<u8>) -> Result<(), Damaged> {
    let (size, length_bytes) = minlz::s2::decode_len(packed).map_err(|_| Damaged)?;
    if size > bytes_max || length_bytes > LENGTH_BYTES_MAX {
        return Err(Damaged);
    }
    let start = out.len();
    out.resize(start + size, 0);
    let content = out.get_mut(start..).unwrap_or_default();
    minlz::s2::decode_into(content, packed).map_err(|_| Damaged)?;
    Ok(())
}

/// Appends one block with the beginning of `bytes` to `out`. Returns how many of them are in it.
pub fn pack(bytes: &[u8], level: Level, out: &mut Vec<u8>) -> usize {
    let content = bytes.get(..CONTENT_BYTES).unwrap_or(bytes);
    write_block(content, S2, compress(content, level), out);
    content.len()
}

/// Like [`pack`], with LZ4. Only servers with a [`weir_link`](crate::ServerInfo::weir_link) of 3 or more read it.
pub fn pack_lz4(bytes: &[u8], out: &mut Vec<u8>) -> usize {
    let content = bytes.get(..CONTENT_BYTES).unwrap_or(bytes);
    write_block(content, LZ4, compress_lz4(content), out);
    content.len()
}

fn write_block(content: &[u8], kind: u8, compressed: Option<Vec<u8>>, out: &mut Vec<u8>) {
    let (kind, packed) = match &compressed {
        Some(compressed) => (kind, compressed.as_slice()),
        None => (PLAIN, content),
    };
    out.reserve(HEAD_BYTES + packed.len());
    out.extend_from_slice(&encode_head(kind, packed.len(), crc32fast::hash(content)));
    out.extend_from_slice(packed);
}

/// The layout is also that of a data chunk in an S2 stream.
pub(super) fn encode_head(kind: u8, length: usize, checksum: u32) -> [u8; HEAD_BYTES] {
    let [low, middle, high, ..] = (length as u32).to_le_bytes();
    let [a, b, c, d] = checksum.to_le_bytes();
    [kind, low, middle, high, a, b, c, d]
}

/// The head that makes an uncompressed block of `content`, which has at most [`CONTENT_BYTES`].
pub fn plain_head(content: &[IoSlice<'_>]) -> [u8; HEAD_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    content.iter().for_each(|piece| hasher.update(piece));
    let length = content.iter().map(|piece| piece.len()).sum();
    encode_head(PLAIN, length, hasher.finalize())
}

/// The content of the block at the start of `bytes`, if that is whole, valid and uncompressed. It follows
/// [`HEAD_BYTES`]. All other blocks are left to [`unpack`].
pub fn plain_content(bytes: &[u8], content_max: usize) -> Option<&[u8]> {
    let (&[PLAIN, low, middle, high, a, b, c, d], rest) =
        bytes.split_first_chunk::<HEAD_BYTES>()?
    else {
        return None;
    };
    let content = rest.get(..u32::from_le_bytes([low, middle, high, 0]) as usize)?;
    let is_valid = content.len() <= content_max.min(READ_CONTENT_BYTES_MAX)
        && crc32fast::hash(content) == u32::from_le_bytes([a, b, c, d]);
    is_valid.then_some(content)
}

/// Appends the content of the block at the start of `bytes` to `out`. Returns how many bytes the block
/// has, or `None` if not all of them are here.
pub fn unpack(
    bytes: &[u8],
    content_max: usize,
    out: &mut Vec<u8>,
) -> Result<Option<usize>, Damaged> {
    let Some((&[kind, low, middle, high, a, b, c, d], rest)) =
        bytes.split_first_chunk::<HEAD_BYTES>()
    else {
        return Ok(None);
    };
    let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
    // Who compresses sends nothing that got longer by it.
    let content_max = content_max.min(READ_CONTENT_BYTES_MAX);
    if length > content_max {
        return Err(Damaged);
    }
    let Some(packed) = rest.get(..length) else {
        return Ok(None);
    };
    let start = out.len();
    match kind {
        PLAIN => out.extend_from_slice(packed),
        S2 => decompress(packed, content_max, out)?,
        LZ4 => decompress_lz4(packed, content_max, out)?,
        _ => return Err(Damaged),
    }
    let content = out.get(start..).unwrap_or_default();
    match crc32fast::hash(content) == u32::from_le_bytes([a, b, c, d]) {
        true => Ok(Some(HEAD_BYTES + length)),
        false => Err(Damaged),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pack_all(mut bytes: &[u8], level: Level) -> Vec<u8> {
        let mut packed = Vec::new();
        while !bytes.is_empty() {
            let taken = pack(bytes, level, &mut packed);
            bytes = &bytes[taken..];
        }
        packed
    }

    fn unpack_all(mut packed: &[u8]) -> Result<Vec<u8>, Damaged> {
        let mut out = Vec::new();
        while let Some(length) = unpack(packed, usize::MAX, &mut out)? {
            packed = &packed[length..];
        }
        assert_eq!(packed, b"", "an unfinished block");
        Ok(out)
    }

    #[test]
    fn every_level_reads_back_and_more_compression_takes_less_room() {
        let text: Vec<u8> = (0..60_000u32)
            .flat_map(|n| format!("RMSG $G orders.{} {}\r\n", n % 97, n * n % 1000).into_bytes())
            .collect();
        assert!(text.len() > 3 * CONTENT_BYTES);
        let sizes = Level::ALL.map(|level| {
            let packed = pack_all(&text, level);
            assert!(unpack_all(&packed).unwrap() == text, "{level:?}");
            packed.len()
        });
        let [plain, fast, better, best] = sizes;
        assert!(
            fast < plain / 2 && better < fast && best < fast,
            "{sizes:?}"
        );
    }

    #[test]
    fn damage_is_noticed() {
        let packed = pack_all(&b"a message and ".repeat(20), Level::Fast);
        for position in 0..packed.len() {
            let mut damaged = packed.clone();
            damaged[position] ^= 0x20;
            let mut out = Vec::new();
            // A longer block is waited for, within the limit.
            let found = unpack(&damaged, usize::MAX, &mut out);
            assert!(matches!(found, Err(Damaged) | Ok(None)), "byte {position}");
        }
    }

    #[test]
    fn a_block_may_not_be_large_whatever_it_says() {
        let mut out = Vec::new();
        assert_eq!(
            unpack(b"\x00\xff\xff\xff....", usize::MAX, &mut out),
            Err(Damaged)
        );
        // Five bytes that claim to be four gigabytes.
        let claim = b"\x01\x05\x00\x00....\xff\xff\xff\xff\x0f";
        assert_eq!(unpack(claim, usize::MAX, &mut out), Err(Damaged));
        let claim = b"\x02\x05\x00\x00....\xff\xff\xff\x3f\x00";
        assert_eq!(unpack(claim, usize::MAX, &mut out), Err(Damaged));
        assert!(out.capacity() < READ_CONTENT_BYTES_MAX);
    }

    #[test]
    fn lz4_must_fill_the_size_that_it_claims() {
        let mut packed = compress_lz4(&[0; 200]).unwrap();
        for claimed in [199, 201] {
            packed[0] = claimed;
            assert_eq!(decompress_lz4(&packed, 1000, &mut Vec::new()), Err(Damaged));
        }
    }

    proptest! {
        #[test]
        fn any_content_reads_back(
            pieces in proptest::collection::vec((any::<u8>(), 1usize..300), 0..60),
            level in proptest::sample::select(&Level::ALL[..]),
        ) {
            let content: Vec<u8> = pieces
                .iter()
                .flat_map(|(byte, times)| (0..*times).map(move |n| byte.wrapping_add((n % 7) as u8)))
                .collect();
            let mut packed = Vec::new();
            prop_assert_eq!(pack_lz4(&content, &mut packed), content.len());
            prop_assert_eq!(unpack_all(&packed), Ok(content.clone()));
            prop_assert_eq!(unpack_all(&pack_all(&content, level)), Ok(content));
        }

        #[test]
        fn any_bytes_are_read_or_refused(
            kind in 0u8..4,
            bytes in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            let mut block = vec![kind, bytes.len() as u8, (bytes.len() >> 8) as u8, 0, 0, 0, 0, 0];
            block.extend(bytes);
            unpack(&block, usize::MAX, &mut Vec::new()).ok();
        }
    }
}
