//! The bytes of one record.
//!
//! ```text
//! 0  u32 checksum of bytes 4..40      16 u64 group
//! 4  u32 length of the body           24 u64 index
//! 8  u32 checksum of the body         32 u32 synced_to
//! 12 u8  kind                         36 u32 zero
//! 13 u8  key, or MOVED                40 body, then zeros up to a multiple of 8
//! 14 u8  1 if the body is encrypted
//! 15 u8  zero
//! ```
//!
//! Numbers are little endian. Both checksums (CRC-32) start from a seed made of the store and the
//! segment, so a record that a reused file still holds from an earlier life never passes. The
//! header has its own checksum so that a corrupt body still tells whose it was, and how far it is
//! to the next record. Headers are never encrypted: they name no client, no subject and no stream.

use bytes::Bytes;

use super::GroupId;
use crate::encryption::{Keys, OVERHEAD_BYTES};

pub(super) const HEADER_LEN: usize = 40;

/// The key of an entry that was copied from an earlier segment.
pub(super) const MOVED: u8 = 1;

/// Records start at multiples of this.
pub(super) const ALIGN: usize = 8;

/// For a shorter body, computing the checksum is faster than seeding a precomputed one.
const PREPARED_BYTES_MIN: usize = 2 << 10;

/// The body of a record that is not written yet.
pub(super) enum Body {
    Plain(Bytes),
    /// The body as it will be written, encrypted if the log is. The checksum has no seed, because the segment is not
    /// known yet.
    Prepared {
        stored: Bytes,
        checksum: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The entry `index`; the body is its bytes.
    Entry = 1,
    /// Entries from `index` on are gone.
    Truncate = 2,
    /// `index` is now the first of the log; entries before it are gone.
    First = 3,
    /// The value of `key`; the body is its bytes.
    Value = 4,
    /// The group is gone. `key` is the number of its [companions](Kind::companions).
    Remove = 5,
    /// An end mark, which carries only `synced_to`. The next record overwrites it. `key` is an [`Ending`].
    Mark = 6,
}

/// The state of the rest of the segment, according to the mark after its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// Nothing followed when it was written.
    Open = 0,
    /// Nothing will follow: the file was shortened to end with this mark.
    Closed = 1,
    /// The log goes on in the next segment.
    Continued = 2,
}

/// The initial value for the checksums of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seed(u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub kind: Kind,
    pub key: u8,
    pub is_encrypted: bool,
    pub group: GroupId,
    pub index: u64,
    pub body_len: u32,
    pub body_crc: u32,
    /// When this record was written, every byte of the segment before this offset was durable.
    pub synced_to: u32,
}

impl Body {
    /// Encrypts and checksums the body, which is the part of the encoding whose cost grows with its size.
    pub(super) fn prepare(keys: Option<&Keys>, header: &Header, plain: Bytes) -> Body {
        let stored = match keys {
            Some(keys) if !plain.is_empty() => {
                let mut sealed = Vec::new();
                keys.seal(&header.context(), &plain, &mut sealed);
                Bytes::from(sealed)
            }
            None if plain.len() >= PREPARED_BYTES_MIN => plain,
            _ => return Body::Plain(plain),
        };
        let checksum = crc32fast::hash(&stored);
        Body::Prepared { stored, checksum }
    }
}

impl Kind {
    /// How many of the records after one with this key are atomic with it. They are written in the same batch.
    pub(super) fn companions(self, key: u8) -> usize {
        match self {
            Kind::Remove => key.into(),
            _ => 0,
        }
    }

    fn from_byte(byte: u8) -> Option<Kind> {
        let kinds = [
            Kind::Entry,
            Kind::Truncate,
            Kind::First,
            Kind::Value,
            Kind::Remove,
            Kind::Mark,
        ];
        kinds.into_iter().find(|kind| *kind as u8 == byte)
    }
}

impl Ending {
    pub(super) fn from_byte(byte: u8) -> Option<Ending> {
        let endings = [Ending::Open, Ending::Closed, Ending::Continued];
        endings.into_iter().find(|ending| *ending as u8 == byte)
    }
}

impl Seed {
    pub(super) fn new(store_id: u64, segment: u64) -> Seed {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&store_id.to_le_bytes());
        hasher.update(&segment.to_le_bytes());
        Seed(hasher.finalize())
    }

    /// [`Seed::checksum`] of `len` bytes whose checksum without a seed is known.
    pub(super) fn apply_to(self, checksum: u32, len: usize) -> u32 {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.0);
        hasher.combine(&crc32fast::Hasher::new_with_initial_len(
            checksum, len as u64,
        ));
        hasher.finalize()
    }

    /// The checksum without a seed of the `len` bytes that follow `before`, given [`Seed::checksum`] of both.
    pub(super) fn remove_from(self, whole: u32, before: &[u8], len: usize) -> u32 {
        // A seed is applied with an exclusive or, so applying it again removes it.
        Seed(self.checksum(before)).apply_to(whole, len)
    }

    pub(super) fn checksum(self, bytes: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.0);
        hasher.update(bytes);
        hasher.finalize()
    }
}

impl Header {
    /// The body that was given to [`encode`].
    pub(super) fn open(&self, keys: Option<&Keys>, body: &[u8]) -> Option<Bytes> {
        match self.is_encrypted {
            true => keys?.open(&self.context(), body).map(Bytes::from),
            false => Some(Bytes::copy_from_slice(body)),
        }
    }

    /// The associated data that binds an encrypted body to its record.
    fn context(&self) -> [u8; 18] {
        let mut context = [self.kind as u8; 18];
        context[1] = self.key;
        context[2..10].copy_from_slice(&self.group.0.to_le_bytes());
        context[10..].copy_from_slice(&self.index.to_le_bytes());
        context
    }
}

/// The stored length of a body. An empty body is not encrypted.
pub(super) fn stored_len(is_encrypted: bool, body_len: usize) -> usize {
    match is_encrypted && body_len > 0 {
        true => body_len + OVERHEAD_BYTES,
        false => body_len,
    }
}

/// Bytes of a record with a body of this length, padding included.
pub(super) fn record_len(body_len: usize) -> usize {
    (HEADER_LEN + body_len).next_multiple_of(ALIGN)
}

/// Appends a record to `out`, whose length must be a multiple of [`ALIGN`]. The header's body fields are computed here,
/// and the checksum covers the body as stored.
pub(super) fn encode(
    out: &mut Vec<u8>,
    seed: Seed,
    keys: Option<&Keys>,
    header: &Header,
    body: &[u8],
) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_LEN]);
    let keys = keys.filter(|_| !body.is_empty());
    match keys {
        Some(keys) => keys.seal(&header.context(), body, out),
        None => out.extend_from_slice(body),
    }
    let body = &out[start + HEADER_LEN..];
    let body_len = body.len();
    let bytes = encode_header(seed, header, keys.is_some(), body_len, seed.checksum(body));
    out[start..start + HEADER_LEN].copy_from_slice(&bytes);
    out.resize(start + record_len(body_len), 0);
}

/// The header of a record whose body is written with this length and checksum.
pub(super) fn encode_header(
    seed: Seed,
    header: &Header,
    is_encrypted: bool,
    body_len: usize,
    body_crc: u32,
) -> [u8; HEADER_LEN] {
    let mut bytes = [0; HEADER_LEN];
    bytes[4..8].copy_from_slice(&(body_len as u32).to_le_bytes());
    bytes[8..12].copy_from_slice(&body_crc.to_le_bytes());
    bytes[12] = header.kind as u8;
    bytes[13] = header.key;
    bytes[14] = u8::from(is_encrypted);
    bytes[16..24].copy_from_slice(&header.group.0.to_le_bytes());
    bytes[24..32].copy_from_slice(&header.index.to_le_bytes());
    bytes[32..36].copy_from_slice(&header.synced_to.to_le_bytes());
    let checksum = seed.checksum(&bytes[4..]);
    bytes[..4].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

/// The header at the start of `bytes`, if one is there. Cheap when it is not.
pub(super) fn decode(seed: Seed, bytes: &[u8]) -> Option<Header> {
    let bytes = bytes.get(..HEADER_LEN)?;
    let kind = kind_of(bytes)?;
    if seed.checksum(&bytes[4..]) != u32_at(bytes, 0) {
        return None;
    }
    Some(Header {
        kind,
        key: bytes[13],
        is_encrypted: bytes[14] == 1,
        group: GroupId(u64_at(bytes, 16)),
        index: u64_at(bytes, 24),
        body_len: u32_at(bytes, 4),
        body_crc: u32_at(bytes, 8),
        synced_to: u32_at(bytes, 32),
    })
}

/// The record kind in these header bytes, without verifying the checksum. Returns `None` for most bytes that are not a
/// header.
fn kind_of(header: &[u8]) -> Option<Kind> {
    let kind = Kind::from_byte(header[12])?;
    (header[14] <= 1 && header[15] == 0 && header[36..40] == [0; 4]).then_some(kind)
}

/// The offset of the next position in `bytes` that may hold a header, or of the first position too close to the end to
/// check.
pub(super) fn next_candidate(bytes: &[u8]) -> usize {
    let headers = bytes.windows(HEADER_LEN).step_by(ALIGN).skip(1);
    let before = headers.take_while(|header| kind_of(header).is_none());
    (before.count() + 1) * ALIGN
}

/// Recovers the header at the start of `bytes` if exactly one bit is wrong. This gives the corrupt record's group and
/// length, but the record still counts as lost.
pub(super) fn decode_one_bit_off(seed: Seed, bytes: &[u8]) -> Option<Header> {
    let mut header: [u8; HEADER_LEN] = bytes.get(..HEADER_LEN)?.try_into().ok()?;
    if header == [0; HEADER_LEN] {
        return None;
    }
    for bit in 0..HEADER_LEN * 8 {
        header[bit / 8] ^= 1 << (bit % 8);
        if let Some(found) = decode(seed, &header) {
            return Some(found);
        }
        header[bit / 8] ^= 1 << (bit % 8);
    }
    None
}

/// Encodes a standalone end mark, to be written at `end`.
pub(super) fn mark(seed: Seed, end: u32, ending: Ending) -> Vec<u8> {
    let header = Header {
        kind: Kind::Mark,
        key: ending as u8,
        is_encrypted: false,
        group: GroupId(0),
        index: 0,
        body_len: 0,
        body_crc: 0,
        synced_to: end,
    };
    let mut bytes = Vec::with_capacity(HEADER_LEN);
    encode(&mut bytes, seed, None, &header, &[]);
    bytes
}

/// The `u32` at an offset that the caller knows to be inside.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// The `u64` at an offset that the caller knows to be inside.
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(kind: Kind) -> Header {
        let group = GroupId(7);
        Header {
            kind,
            key: 3,
            is_encrypted: false,
            group,
            index: 9,
            body_len: 5,
            body_crc: 0,
            synced_to: 4096,
        }
    }

    #[test]
    fn a_record_reads_back() {
        let seed = Seed::new(1, 2);
        let mut out = Vec::new();
        encode(&mut out, seed, None, &header(Kind::Entry), b"hello");
        assert_eq!(out.len(), record_len(5));
        let read = decode(seed, &out).unwrap();
        let body_crc = seed.checksum(b"hello");
        assert_eq!(
            read,
            Header {
                body_crc,
                ..header(Kind::Entry)
            }
        );
    }

    #[test]
    fn a_record_of_another_segment_or_store_does_not_pass() {
        let mut out = Vec::new();
        encode(
            &mut out,
            Seed::new(1, 2),
            None,
            &header(Kind::Value),
            b"hello",
        );
        assert_eq!(decode(Seed::new(1, 3), &out), None);
        assert_eq!(decode(Seed::new(2, 2), &out), None);
    }

    #[test]
    fn every_flipped_bit_of_a_header_is_noticed() {
        let seed = Seed::new(1, 2);
        let mut out = Vec::new();
        encode(&mut out, seed, None, &header(Kind::First), b"");
        for bit in 0..HEADER_LEN * 8 {
            out[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(seed, &out), None, "bit={bit}");
            let found = decode_one_bit_off(seed, &out).unwrap();
            assert_eq!(
                (found.kind, found.group, found.index),
                (Kind::First, GroupId(7), 9)
            );
            out[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn more_than_one_flipped_bit_names_nobody() {
        let seed = Seed::new(1, 2);
        let mut out = Vec::new();
        encode(&mut out, seed, None, &header(Kind::First), b"");
        for bit in 1..HEADER_LEN * 8 {
            out[0] ^= 1;
            out[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode_one_bit_off(seed, &out), None, "bit={bit}");
            out[bit / 8] ^= 1 << (bit % 8);
            out[0] ^= 1;
        }
    }
}
