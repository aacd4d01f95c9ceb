//! Unsigned LEB128: seven bits a byte, the lowest first.

use bytes::BufMut;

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
    fn more_than_64_bits_are_refused() {
        let wide = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x03";
        assert_eq!(read(wide), Err(Error::Overflow));
        assert_eq!(read_wrapping(wide), Ok((u64::MAX, BYTES_MAX)));
        assert_eq!(read_wrapping(&[0x80; BYTES_MAX]), Err(Error::Overflow));
    }
}
