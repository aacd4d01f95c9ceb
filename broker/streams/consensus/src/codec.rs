//! The few primitives all binary formats of this crate are made of.
//!
//! Integers are LEB128 varints: most indexes, terms and lengths are small, and a heartbeat of an
//! idle group should be about 40 bytes.

use bytes::{Buf, Bytes};
use primitives::varint;
pub(crate) use primitives::varint::{put as put_varint, put_bytes};

/// Bytes that do not follow the format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed {0}")]
pub(crate) struct Malformed(pub &'static str);

/// Takes one byte off the front.
pub(crate) fn take_u8(from: &mut Bytes) -> Result<u8, Malformed> {
    if from.is_empty() {
        return Err(Malformed("byte"));
    }
    Ok(from.get_u8())
}

/// Takes an integer off the front.
pub(crate) fn take_varint(from: &mut Bytes) -> Result<u64, Malformed> {
    varint::take(from).ok_or(Malformed("integer"))
}

/// Takes a length and as many bytes off the front, without copying them.
pub(crate) fn take_bytes(from: &mut Bytes) -> Result<Bytes, Malformed> {
    let len = varint::take_count(from).ok_or(Malformed("length"))?;
    Ok(from.split_to(len))
}

/// Takes a count that the remaining input bounds.
pub(crate) fn take_count(from: &mut Bytes) -> Result<usize, Malformed> {
    varint::take_count(from).ok_or(Malformed("count"))
}

/// Fails if any input is left.
pub(crate) fn expect_end(from: &Bytes) -> Result<(), Malformed> {
    if from.is_empty() {
        Ok(())
    } else {
        Err(Malformed("end"))
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn integers_survive(value: u64) {
            let mut buf = BytesMut::new();
            put_varint(&mut buf, value);
            let mut bytes = buf.freeze();
            prop_assert_eq!(take_varint(&mut bytes), Ok(value));
            prop_assert!(bytes.is_empty());
        }

        #[test]
        fn arbitrary_bytes_never_panic(raw: Vec<u8>) {
            let bytes = Bytes::from(raw);
            let _ = take_varint(&mut bytes.clone());
            let _ = take_bytes(&mut bytes.clone());
            let count = take_count(&mut bytes.clone()).unwrap_or(0);
            prop_assert!(count <= bytes.len());
        }
    }

    #[test]
    fn integers_that_overflow_are_refused() {
        let mut bytes =
            Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02]);
        assert!(take_varint(&mut bytes).is_err());
    }
}
