//! What arrives on a connection between two JetStream peers.

use bytes::BytesMut;
use engine::peer::frame;

pub fn check(input: &[u8]) {
    let whole = reencode(input, input.len().max(1));
    assert!(input.starts_with(&whole.0));
    for step in [1, 7] {
        assert_eq!(reencode(input, step), whole);
    }
}

/// The frames of `input`, which arrives `step` bytes at a time, and whether an error ended them.
fn reencode(input: &[u8], step: usize) -> (BytesMut, bool) {
    let (mut buffer, mut out) = (BytesMut::new(), BytesMut::new());
    for piece in input.chunks(step) {
        buffer.extend_from_slice(piece);
        loop {
            match frame::split(&mut buffer) {
                Ok(Some((kind, id, body))) => frame::put_head(&mut out, kind, id, &body, 0),
                Ok(None) => break,
                Err(_) => return (out, true),
            }
        }
        assert!(
            buffer.capacity() <= 4 * input.len() + 64,
            "an announced length was allocated"
        );
    }
    (out, false)
}
