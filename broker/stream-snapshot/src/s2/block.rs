//! One compressed block: its length, then literals and copies of what came before.

use crate::error::Error;

const DAMAGED: Error = Error::Damaged("block");
/// The length is a varint of at most 32 bits.
const LENGTH_BYTES_MAX: usize = 5;

/// The content of a block of at most `bytes_max` bytes.
pub(super) fn decode(input: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
    let (size, length_bytes) = minlz::s2::decode_len(input).map_err(|_| DAMAGED)?;
    if size > bytes_max || length_bytes > LENGTH_BYTES_MAX {
        return Err(DAMAGED);
    }
    let mut out = vec![0; size];
    minlz::s2::decode_into(&mut out, input).map_err(|_| DAMAGED)?;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(input: &[u8]) -> Result<String, Error> {
        decode(input, 1000).map(|out| String::from_utf8(out).unwrap())
    }

    #[test]
    fn copies_may_overlap_and_repeat_the_last_offset() {
        // "ab", a copy of 6 from 2 back, "c", then 4 and 12 from 2 back again.
        assert_eq!(text(b"\x08\x04ab\x09\x02"), Ok("abababab".to_owned()));
        assert_eq!(
            text(b"\x0d\x04ab\x09\x02\x00c\x01\x00"),
            Ok("ababababcbcbc".to_owned())
        );
        assert_eq!(
            text(b"\x15\x04ab\x09\x02\x00c\x15\x00\x04"),
            Ok("ababababcbcbcbcbcbcbc".to_owned())
        );
    }

    #[test]
    fn a_block_above_the_limit_is_refused() {
        let block = b"\x08\x04ab\x09\x02";
        assert_eq!(decode(block, 8).map(|out| out.len()), Ok(8));
        assert_eq!(decode(block, 7), Err(DAMAGED));
    }

    #[test]
    fn a_block_that_is_not_what_it_says_is_refused() {
        for block in [
            &b""[..],
            b"\x02\x00a",
            b"\x01\x04ab",
            b"\x04\x01\x00",
            b"\x08\x04ab\x09\x03",
            b"\x06\x04ab\x09\x02",
            b"\xff\xff\xff\xff\xff\x01",
            b"\x04\xfc\xff\xff\xff\xff",
        ] {
            assert!(text(block).is_err(), "{block:?}");
        }
    }
}
