//! A Raft frame: read as a request with its entries, as each kind of answer, and as a seal.

use bytes::Bytes;
use consensus::reencode_frame;

pub fn check(input: &[u8]) {
    let readings = reencode_frame(&Bytes::copy_from_slice(input));
    for (kind, encoded) in readings.iter().enumerate() {
        if let Some(bytes) = encoded {
            assert_eq!(reencode_frame(bytes)[kind], *encoded);
        }
    }
}
