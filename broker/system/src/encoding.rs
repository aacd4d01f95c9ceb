//! Compressed messages, for those who accept them.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use snap::write::FrameEncoder;
use wire::headers::Builder;

/// What a requester accepts.
pub const ACCEPTS: &str = "Accept-Encoding";
const ENCODING: &str = "Content-Encoding";

/// Header block and payload of a message to somebody who accepts these encodings, if he named any.
pub fn encoded(payload: Vec<u8>, accepted: Option<&str>) -> (Vec<u8>, Vec<u8>) {
    let Some(accepted) = accepted.map(str::to_ascii_lowercase) else {
        return (Vec::new(), payload);
    };
    let (name, compressed) = if accepted.contains("snappy") || accepted.contains("s2") {
        ("snappy", snappy(&payload))
    } else if accepted.contains("gzip") {
        ("gzip", gzip(&payload))
    } else {
        ("identity", None)
    };
    match compressed {
        Some(compressed) => (header(name), compressed),
        None => (header("identity"), payload),
    }
}

fn header(encoding: &str) -> Vec<u8> {
    Builder::new().add(ENCODING, encoding).build()
}

fn snappy(payload: &[u8]) -> Option<Vec<u8>> {
    let mut encoder = FrameEncoder::new(Vec::new());
    encoder.write_all(payload).ok()?;
    encoder.into_inner().ok()
}

fn gzip(payload: &[u8]) -> Option<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(payload).ok()?;
    encoder.finish().ok()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn who_accepts_an_encoding_can_read_it() {
        let text = b"a message ".repeat(100);
        let encode = |accepted: Option<&str>| {
            let (headers, payload) = encoded(text.clone(), accepted);
            let encoding = wire::headers::get(&headers, ENCODING).map(<[u8]>::to_vec);
            (encoding, payload)
        };
        assert_eq!(encode(None), (None, text.clone()));
        assert_eq!(
            encode(Some("br")),
            (Some(b"identity".to_vec()), text.clone())
        );
        let (encoding, compressed) = encode(Some("gzip, Snappy"));
        assert_eq!(encoding.as_deref(), Some(&b"snappy"[..]));
        let mut back = Vec::new();
        let mut decoder = snap::read::FrameDecoder::new(&compressed[..]);
        decoder.read_to_end(&mut back).unwrap();
        assert_eq!(back, text);
        let (encoding, compressed) = encode(Some("gzip"));
        assert_eq!(encoding.as_deref(), Some(&b"gzip"[..]));
        back.clear();
        let mut decoder = flate2::read::GzDecoder::new(&compressed[..]);
        decoder.read_to_end(&mut back).unwrap();
        assert_eq!(back, text);
    }
}
