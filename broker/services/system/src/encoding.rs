//! Compresses messages for requesters that accept an encoding.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use wire::headers::Builder;
use wire::route::s2;

/// The header that lists the encodings a requester accepts.
pub const ACCEPT_ENCODING: &str = "Accept-Encoding";
const CONTENT_ENCODING: &str = "Content-Encoding";

/// Returns the header block and payload, compressed with one of the `accepted` encodings if any is
/// supported.
pub fn encode_payload(payload: Vec<u8>, accepted: Option<&str>) -> (Vec<u8>, Vec<u8>) {
    let Some(accepted) = accepted.map(str::to_ascii_lowercase) else {
        return (Vec::new(), payload);
    };
    let (name, compressed) = if accepted.contains("snappy") || accepted.contains("s2") {
        ("snappy", Some(s2::snappy_stream(&payload)))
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
    Builder::new().add(CONTENT_ENCODING, encoding).build()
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
    fn accepted_encodings_round_trip() {
        let text = b"a message ".repeat(100);
        let encode = |accepted: Option<&str>| {
            let (headers, payload) = encode_payload(text.clone(), accepted);
            let encoding = wire::headers::get(&headers, CONTENT_ENCODING).map(<[u8]>::to_vec);
            (encoding, payload)
        };
        assert_eq!(encode(None), (None, text.clone()));
        assert_eq!(
            encode(Some("br")),
            (Some(b"identity".to_vec()), text.clone())
        );
        let (encoding, compressed) = encode(Some("gzip, Snappy"));
        assert_eq!(encoding.as_deref(), Some(&b"snappy"[..]));
        let mut decoded = Vec::new();
        let chunk = compressed.strip_prefix(s2::SNAPPY_IDENTIFIER).unwrap();
        s2::unpack(chunk, usize::MAX, &mut decoded).unwrap();
        assert_eq!(decoded, text);
        let (encoding, compressed) = encode(Some("gzip"));
        assert_eq!(encoding.as_deref(), Some(&b"gzip"[..]));
        decoded.clear();
        let mut decoder = flate2::read::GzDecoder::new(&compressed[..]);
        decoder.read_to_end(&mut decoded).unwrap();
        assert_eq!(decoded, text);
    }
}
