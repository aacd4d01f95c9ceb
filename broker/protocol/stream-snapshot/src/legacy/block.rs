//! Message blocks, `msgs/N.blk`.
//!
//! A record is, little-endian: its whole length (u32; the top bit says that it has headers), sequence (u64), time (i64),
//! the subject's length (u16), the subject, the headers' length (u32) and the headers if any, the payload, and a checksum.

use bytes::{Buf, Bytes};

use super::{CHECKSUM_BYTES, Checksum, FILE_BYTES_MAX, number};
use crate::entry::Entry;

const HEAD_BYTES: usize = 22;
const HAS_HEADERS: u32 = 1 << 31;
const ERASED: u64 = 1 << 63;
const TOMBSTONE: u64 = 1 << 62;
/// What a block that is compressed with S2 begins with.
const COMPRESSED: &[u8] = b"cmp\x01";

/// The error for a record that extends beyond the block, as the last one does after an interrupted write.
pub const TRUNCATED: &str = "record is truncated";

pub enum Record {
    Message(Entry),
    /// A sequence that is used, but has no message. `bytes` is the size of the erased message as limits count it, or 0
    /// if the sequence was skipped.
    Erased {
        seq: u64,
        bytes: usize,
    },
    /// The message with this sequence, of this block or an earlier one, is deleted.
    Tombstone {
        seq: u64,
        time_ns: i64,
    },
}

pub struct Block {
    rest: Bytes,
    checksum: Checksum,
}

impl Block {
    pub fn new(content: Bytes, checksum: Checksum) -> Block {
        // The length of a large first record can look like the mark of compression.
        let rest = decompressed(&content).unwrap_or(content);
        Block { rest, checksum }
    }

    /// The bytes that are not read yet.
    pub fn rest(&self) -> &[u8] {
        &self.rest
    }

    pub fn next_record(&mut self) -> Result<Option<Record>, &'static str> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let mut head = self.rest.get(..HEAD_BYTES).ok_or(TRUNCATED)?;
        let mut checksum = self.checksum.clone();
        checksum.add(&head[4..20]);
        let (marked_length, seq) = (head.get_u32_le(), head.get_u64_le());
        let (time_ns, subject_length) = (head.get_i64_le(), usize::from(head.get_u16_le()));
        let length = (marked_length & !HAS_HEADERS) as usize;
        if length < HEAD_BYTES + subject_length + CHECKSUM_BYTES || length > FILE_BYTES_MAX {
            return Err("invalid record length");
        } else if length > self.rest.len() {
            return Err(TRUNCATED);
        }
        let mut body = self.rest.split_to(length);
        let stored = body.split_off(length - CHECKSUM_BYTES);
        body.advance(HEAD_BYTES);
        let name = body.split_to(subject_length);
        let headers_length = match marked_length & HAS_HEADERS {
            0 => 0,
            _ => body.try_get_u32_le().unwrap_or(u32::MAX) as usize,
        };
        checksum.add(&name);
        checksum.add(&body);
        if !checksum.matches(&stored) {
            return Err("checksum mismatch");
        }
        Ok(Some(if seq & TOMBSTONE != 0 {
            Record::Tombstone {
                seq: seq & !(TOMBSTONE | ERASED),
                time_ns,
            }
        } else if seq & ERASED != 0 || seq == 0 {
            let is_skipped = length == HEAD_BYTES + CHECKSUM_BYTES;
            Record::Erased {
                seq: seq & !ERASED,
                bytes: if is_skipped { 0 } else { length },
            }
        } else if headers_length > body.len() {
            return Err("invalid header length");
        } else {
            Record::Message(Entry {
                name,
                time_ns,
                seq,
                headers: body.split_to(headers_length),
                payload: body,
            })
        }))
    }
}

/// After the mark come the original size, an S2 stream, and the last record's checksum uncompressed.
fn decompressed(content: &[u8]) -> Option<Bytes> {
    let mut rest = content.strip_prefix(COMPRESSED)?;
    number(&mut rest).ok()?;
    let (packed, checksum) = rest.split_last_chunk::<CHECKSUM_BYTES>()?;
    let mut plain = crate::s2::decompress(packed, FILE_BYTES_MAX).ok()?;
    plain.extend_from_slice(checksum);
    Some(plain.into())
}
