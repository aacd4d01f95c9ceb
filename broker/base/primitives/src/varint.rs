//! Unsigned LEB128 (seven bits a byte, the lowest first), and the counts and lengths that binary formats write with it.

use bytes::{Buf, BufMut};

/// Longest encoding of a 64-bit integer.
pub const BYTES_MAX: usize = 10;

/// Why bytes do not begin with an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// They end before it does.
    Truncated,
    /// It has more than 64 bits.
    Overflow,
}

/// Appends an integer.
#[inline]
pub fn put(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Appends a length and the bytes.
#[inline]
pub fn put_bytes(out: &mut impl BufMut, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.put_slice(bytes);
}

/// Takes an integer off the front. Invalid input is left unchanged.
#[inline]
pub fn take(input: &mut (impl Buf + AsRef<[u8]>)) -> Option<u64> {
    let (value, length) = match input.as_ref() {
        [byte @ ..0x80, ..] => (u64::from(*byte), 1),
        bytes => read(bytes).ok()?,
    };
    input.advance(length);
    Some(value)
}

/// Takes a length, or a count of items of at least one byte each. It may not exceed the remaining input, which bounds
/// allocations.
#[inline]
pub fn take_count(input: &mut (impl Buf + AsRef<[u8]>)) -> Option<usize> {
    let count = usize::try_from(take(input)?).ok()?;
    (count <= input.remaining()).then_some(count)
}

/// Takes what [`put_bytes`] wrote.
#[inline]
pub fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_count(input)?;
    input.split_off(..length)
}

/// The integer that `bytes` begin with, and the length of its encoding.
#[inline]
pub fn read(bytes: &[u8]) -> Result<(u64, usize), Error> {
    let (value, length) = read_wrapping(bytes)?;
    match length == BYTES_MAX && bytes[BYTES_MAX - 1] > 1 {
        true => Err(Error::Overflow),
        false => Ok((value, length)),
    }
}

/// Like [`read`], but ignores the bits of a tenth byte that do not fit.
#[inline]
pub fn read_wrapping(bytes: &[u8]) -> Result<(u64, usize), Error> {
    let mut value = 0;
    for (position, &byte) in bytes.iter().take(BYTES_MAX).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * position);
        if byte < 0x80 {
            return Ok((value, position + 1));
        }
    }
    match bytes.len() < BYTES_MAX {
        true => Err(Error::Truncated),
        false => Err(Error::Overflow),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_leb128() {
        let cases: [(u64, &[u8]); 5] = [
            (0, b"\x00"),
            (127, b"\x7f"),
            (128, b"\x80\x01"),
            (624_485, b"\xe5\x8e\x26"),
            (u64::MAX, b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ];
        for (value, encoded) in cases {
            let mut out = Vec::new();
            put(&mut out, value);
            assert_eq!(out, encoded);
            out.push(0xff);
            assert_eq!(read(&out), Ok((value, encoded.len())));
            assert_eq!(read(&encoded[..encoded.len() - 1]), Err(Error::Truncated));
        }
    }

    #[test]
    fn a_length_may_reach_the_end_of_the_input_but_not_exceed_it() {
        for length in [0, 1, 127, 128, 20_000] {
            let (content, mut out) = (vec![7; length], Vec::new());
            put_bytes(&mut out, &content);
            let mut input = &out[..];
            assert_eq!(take_bytes(&mut input), Some(&content[..]));
            assert!(input.is_empty());
            assert_eq!(take_count(&mut &out[..out.len() - 1]), None);
        }
    }

    #[test]
    fn more_than_64_bits_are_refused() {
        let wide = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x03";
        assert_eq!(read(wide), Err(Error::Overflow));
        assert_eq!(read_wrapping(wide), Ok((u64::MAX, BYTES_MAX)));
        assert_eq!(read_wrapping(&[0x80; BYTES_MAX]), Err(Error::Overflow));
    }
}
