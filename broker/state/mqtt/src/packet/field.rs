//! The data types that packets are made of.

use super::Error;
use crate::text::{MAX_LENGTH, string};

pub const MAX_VARINT: u32 = (1 << 28) - 1;
const TRUNCATED: Error = Error::malformed("a field extends past the end of the packet");
pub const NOT_MINIMAL: Error = Error::malformed("a variable byte integer is not minimal");

/// The unread part of a complete packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..length).ok_or(TRUNCATED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (array, rest) = self.0.split_first_chunk().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(*array)
    }

    pub fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(u8::from_be_bytes)
    }

    pub fn u16(&mut self) -> Result<u16, Error> {
        self.array().map(u16::from_be_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_be_bytes)
    }

    pub fn varint(&mut self) -> Result<u32, Error> {
        let (value, size) = varint(self.0)?.ok_or(TRUNCATED)?;
        if size != varint_size(value as usize) {
            return Err(NOT_MINIMAL);
        }
        self.take(size)?;
        Ok(value)
    }

    pub fn binary(&mut self) -> Result<&'a [u8], Error> {
        let length = self.u16()?;
        self.take(length.into())
    }

    pub fn string(&mut self) -> Result<&'a str, Error> {
        string(self.binary()?).ok_or(Error::malformed("a string is not UTF-8 or contains U+0000"))
    }

    pub fn packet_id(&mut self) -> Result<u16, Error> {
        match self.u16()? {
            0 => Err(Error::protocol("the packet identifier is 0")),
            id => Ok(id),
        }
    }

    pub fn finish(self) -> Result<(), Error> {
        match self.0 {
            [] => Ok(()),
            _ => Err(Error::malformed("bytes follow the last field")),
        }
    }
}

/// The value and size of the variable byte integer that `input` begins with; `None` if it is incomplete.
pub fn varint(input: &[u8]) -> Result<Option<(u32, usize)>, Error> {
    let mut value = 0;
    for (index, byte) in input.iter().take(4).enumerate() {
        value |= u32::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok(Some((value, index + 1)));
        }
    }
    match input.len() {
        ..4 => Ok(None),
        _ => Err(Error::malformed("a variable byte integer is too long")),
    }
}

pub fn varint_size(value: usize) -> usize {
    match value {
        ..0x80 => 1,
        0x80..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        _ => 4,
    }
}

pub fn put_varint(out: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// `bytes` has at most [`MAX_LENGTH`] bytes.
pub fn put_binary(out: &mut Vec<u8>, bytes: &[u8]) {
    debug_assert!(bytes.len() <= MAX_LENGTH);
    out.extend_from_slice(&(bytes.len() as u16).to_be_bytes());
    out.extend_from_slice(bytes);
}
