//! Short copies share an allocation. A message has about ten of them, and they are freed together with their batch.

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};

/// A copy keeps its whole chunk allocated.
const CHUNK_BYTES: usize = 4096;
const MAX_SHARED_BYTES: usize = CHUNK_BYTES / 8;

thread_local! {
    static CHUNK: RefCell<BytesMut> = RefCell::default();
}

pub fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    let bytes = bytes.as_ref();
    if bytes.len() > MAX_SHARED_BYTES {
        return Bytes::copy_from_slice(bytes);
    }
    CHUNK.with_borrow_mut(|chunk| {
        if chunk.capacity() < bytes.len() {
            *chunk = BytesMut::with_capacity(CHUNK_BYTES);
        }
        chunk.extend_from_slice(bytes);
        chunk.split().freeze()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_of_any_length_stay_intact() {
        let original = |length: usize| vec![length as u8; length];
        let copies: Vec<Bytes> = (0..=2 * MAX_SHARED_BYTES).map(original).map(copy).collect();
        for (length, copied) in copies.iter().enumerate() {
            assert_eq!(*copied, original(length));
        }
    }
}
