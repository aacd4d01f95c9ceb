//! Reading and writing the small files beside the segments.

use bytes::{Buf, BufMut};
use primitives::varint;
pub(super) use primitives::varint::{put as put_varint, put_bytes};
use storage::format::{NewerFormat, check_magic};

/// Appends the checksum of the buffer's content.
pub(super) fn put_checksum(out: &mut Vec<u8>) {
    let crc = crc32fast::hash(out);
    out.put_u32_le(crc);
}

/// Verifies and strips the trailing checksum.
pub(super) fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (content, crc) = bytes.split_last_chunk()?;
    (crc32fast::hash(content) == u32::from_le_bytes(*crc)).then_some(content)
}

/// Refuses a file with a valid checksum and a later version of `magic`.
pub(super) fn refuse_newer(
    name: &'static str,
    magic: &[u8; 8],
    bytes: &[u8],
) -> Result<(), NewerFormat> {
    match check_magic(name, magic, bytes) {
        Err(newer) if checked(bytes).is_some() => Err(newer),
        _ => Ok(()),
    }
}

/// Decodes values from the front of a byte slice. Methods return `None` if the input is too short or invalid.
pub(super) struct Decoder<'a> {
    pub(super) rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    pub(super) fn new(rest: &'a [u8]) -> Self {
        Decoder { rest }
    }

    pub(super) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }

    pub(super) fn varint(&mut self) -> Option<u64> {
        varint::take(&mut self.rest)
    }

    pub(super) fn varint_u32(&mut self) -> Option<u32> {
        self.varint()?.try_into().ok()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.rest.try_get_u32_le().ok()
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.rest.try_get_u64_le().ok()
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        varint::take_bytes(&mut self.rest)
    }
}
