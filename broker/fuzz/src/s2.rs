//! The S2 stream of a compressed leafnode link. The input is read as a stream, and also compressed and read back.

use wire::route::compression::Level;
use wire::route::s2::{pack, unpack};

/// The format's limit for one chunk.
const CONTENT_BYTES_MAX: usize = 4 * 1024 * 1024;

pub fn check(input: &[u8]) {
    let (mut rest, mut content) = (input, Vec::new());
    while let Ok(Some(length)) = unpack(rest, usize::MAX, &mut content) {
        assert!((1..=rest.len()).contains(&length) && content.len() <= CONTENT_BYTES_MAX);
        content.clear();
        assert!(matches!(
            unpack(&rest[..length - 1], usize::MAX, &mut content),
            Ok(None)
        ));
        assert!(content.is_empty(), "an incomplete chunk has content");
        rest = &rest[length..];
    }
    assert!(content.len() <= CONTENT_BYTES_MAX);

    for level in Level::ALL {
        let (mut rest, mut content) = (input, Vec::new());
        while !rest.is_empty() {
            let mut chunk = Vec::new();
            rest = &rest[pack(rest, level, &mut chunk)..];
            assert!(
                matches!(unpack(&chunk, usize::MAX, &mut content), Ok(Some(length)) if length == chunk.len())
            );
        }
        assert_eq!(content, input);
    }
}
