//! Writes and reads an S2 stream piece by piece. [`wire::route::s2`] defines its chunks.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use wire::route::block;
use wire::route::compression::Level;
use wire::route::s2::{
    self, CONTENT_BYTES_MAX, Corruption, HEAD_BYTES, IDENTIFIER, Kind, SNAPPY_CONTENT_BYTES,
    SNAPPY_IDENTIFIER,
};

use crate::error::Error;

/// An empty chunk that readers skip. Between other chunks, it keeps a slow transfer from timing out.
pub const PADDING: &[u8] = b"\xfe\x00\x00\x00";
/// The longest data chunk: a block that compression made longer, and its checksum.
const CHUNK_BYTES_MAX: usize = CONTENT_BYTES_MAX + CONTENT_BYTES_MAX / 6 + 64;

/// Compresses what it is given.
pub(crate) struct Compressor {
    is_compressing: bool,
    waiting: BytesMut,
    out: BytesMut,
}

impl Compressor {
    pub(crate) fn new() -> Self {
        Compressor {
            is_compressing: true,
            waiting: BytesMut::new(),
            out: BytesMut::from(IDENTIFIER),
        }
    }

    pub(crate) fn disable_compression(&mut self) {
        self.is_compressing = false;
    }

    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) {
        while self.waiting.len() + bytes.len() >= SNAPPY_CONTENT_BYTES {
            let (now, later) = bytes.split_at(SNAPPY_CONTENT_BYTES - self.waiting.len());
            self.waiting.extend_from_slice(now);
            self.flush();
            bytes = later;
        }
        self.waiting.extend_from_slice(bytes);
    }

    /// Makes everything written so far part of the output.
    pub(crate) fn flush(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        if self.is_compressing {
            s2::pack_as_snappy(&self.waiting, &mut self.out);
        } else {
            s2::pack(&self.waiting, Level::Uncompressed, &mut self.out);
        }
        self.waiting.clear();
    }

    /// Adds a chunk of another stream as it is.
    pub(crate) fn write_chunk(&mut self, chunk: &[u8]) {
        self.flush();
        self.out.put_slice(chunk);
    }

    /// How many compressed bytes can be taken.
    pub(crate) fn ready_bytes(&self) -> usize {
        self.out.len()
    }

    /// Takes at most so many compressed bytes.
    pub(crate) fn take(&mut self, bytes_max: usize) -> Bytes {
        let length = self.out.len().min(bytes_max);
        self.out.split_to(length).freeze()
    }
}

/// One chunk of data, and what it holds.
pub(crate) struct Block {
    pub(crate) chunk: BytesMut,
    pub(crate) content: Vec<u8>,
}

/// Reads a compressed stream as it arrives.
#[derive(Default)]
pub(crate) struct Decompressor {
    input: BytesMut,
    /// Bytes of a chunk that is passed over.
    skipping: usize,
    has_begun: bool,
}

impl Decompressor {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// The next block, if all of it is here.
    pub(crate) fn next_block(&mut self) -> Result<Option<Block>, Error> {
        loop {
            let skipped = self.skipping.min(self.input.len());
            self.input.advance(skipped);
            self.skipping -= skipped;
            self.check_beginning()?;
            let Some((kind, length)) = s2::read_head(&self.input) else {
                return Ok(None);
            };
            if kind == Kind::Skippable {
                self.skipping = HEAD_BYTES + length;
                continue;
            }
            if length > CHUNK_BYTES_MAX {
                return Err(Error::Damaged("invalid chunk length"));
            }
            if self.input.len() < HEAD_BYTES + length {
                return Ok(None);
            }
            let chunk = self.input.split_to(HEAD_BYTES + length);
            match kind {
                Kind::Identifier if chunk == IDENTIFIER || chunk == SNAPPY_IDENTIFIER => {
                    self.has_begun = true;
                }
                Kind::Identifier => return Err(Error::NotCompressed),
                Kind::Data { is_compressed } => {
                    let content = data(&chunk[HEAD_BYTES..], is_compressed)?;
                    return Ok(Some(Block { chunk, content }));
                }
                _ => return Err(Error::Damaged("unknown chunk type")),
            }
        }
    }

    /// Whether everything that arrived has been taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.input.is_empty() && self.skipping == 0
    }

    /// A stream is told from something else at the first byte that differs, however it arrives.
    fn check_beginning(&self) -> Result<(), Error> {
        let agrees = |identifier: &[u8]| self.input.iter().zip(identifier).all(|(a, b)| a == b);
        match self.has_begun || agrees(IDENTIFIER) || agrees(SNAPPY_IDENTIFIER) {
            true => Ok(()),
            false => Err(Error::NotCompressed),
        }
    }
}

/// Compresses what is there as a whole.
pub fn compress(bytes: &[u8]) -> Bytes {
    let mut compressor = Compressor::new();
    compressor.write(bytes);
    compressor.flush();
    compressor.take(usize::MAX)
}

/// Reads what was compressed as a whole, if it has no more than so many bytes.
pub fn decompress(bytes: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut decompressor = Decompressor::default();
    decompressor.push(bytes);
    let mut content = Vec::new();
    while let Some(block) = decompressor.next_block()? {
        if content.len() + block.content.len() > bytes_max {
            return Err(Error::Damaged("decompressed size exceeds the limit"));
        }
        content.extend(block.content);
    }
    match decompressor.is_empty() {
        true => Ok(content),
        false => Err(Error::Damaged("end")),
    }
}

/// Reads one block without the framing of a stream, if it has no more than so many bytes.
pub fn decompress_block(bytes: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    block::decompress(bytes, bytes_max, &mut content).map_err(|_| Error::Damaged("block"))?;
    Ok(content)
}

fn data(body: &[u8], is_compressed: bool) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    match s2::read_data(body, is_compressed, CONTENT_BYTES_MAX, &mut content) {
        Ok(()) => Ok(content),
        Err(Corruption::Length) => Err(Error::Damaged("invalid chunk length")),
        Err(Corruption::Block) => Err(Error::Damaged("block")),
        Err(Corruption::Checksum) => Err(Error::Damaged("checksum")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn compress_pieces(pieces: &[&[u8]]) -> Bytes {
        let mut compressor = Compressor::new();
        for piece in pieces {
            compressor.write(piece);
        }
        compressor.flush();
        compressor.take(usize::MAX)
    }

    fn decompress_pieces(bytes: &[u8], step: usize) -> Result<Vec<u8>, Error> {
        let mut decompressor = Decompressor::default();
        let mut out = Vec::new();
        for piece in bytes.chunks(step) {
            decompressor.push(piece);
            while let Some(block) = decompressor.next_block()? {
                out.extend(block.content);
            }
        }
        Ok(out)
    }

    #[test]
    fn what_was_compressed_reads_back_however_it_is_cut() {
        let text = b"orders.placed ".repeat(20_000);
        let packed = compress_pieces(&[&text[..100], &text[100..]]);
        assert!(packed.len() < text.len() / 10);
        for step in [1, 7, 4096, usize::MAX] {
            assert_eq!(decompress_pieces(&packed, step).unwrap(), text);
        }
    }

    #[test]
    fn a_whole_has_a_limit_and_an_end() {
        let text = b"good ".repeat(30_000);
        let packed = compress(&text);
        assert_eq!(decompress(&packed, text.len()).unwrap(), text);
        assert!(decompress(&packed, text.len() - 1).is_err());
        assert!(decompress(&packed[..packed.len() - 1], text.len()).is_err());
        assert_eq!(decompress(&compress(b""), 0).unwrap(), b"");
    }

    #[test]
    fn damage_is_noticed() {
        let packed = compress_pieces(&[b"hello hello hello hello"]).to_vec();
        assert_eq!(decompress_pieces(b"hello", 9), Err(Error::NotCompressed));
        assert_eq!(decompress_pieces(b"h", 9), Err(Error::NotCompressed));
        for position in IDENTIFIER.len() + HEAD_BYTES..packed.len() {
            let mut damaged = packed.clone();
            damaged[position] ^= 1;
            assert!(decompress_pieces(&damaged, 9).is_err(), "byte {position}");
        }
    }

    #[test]
    fn unknown_chunks_are_passed_over_or_refused_by_their_kind() {
        let mut stream = IDENTIFIER.to_vec();
        stream.extend(b"\xfe\x02\x00\x00xx\x99\x01\x00\x00y");
        stream.extend(&compress_pieces(&[b"text"])[IDENTIFIER.len()..]);
        assert_eq!(decompress_pieces(&stream, 1).unwrap(), b"text");
        let mut stream = IDENTIFIER.to_vec();
        stream.extend(b"\x02\x00\x00\x00");
        assert!(decompress_pieces(&stream, 64).is_err());
    }

    fn text(input: &[u8]) -> Result<String, Error> {
        decompress_block(input, 1000).map(|out| String::from_utf8(out).unwrap())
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
        assert_eq!(decompress_block(block, 8).map(|out| out.len()), Ok(8));
        assert_eq!(decompress_block(block, 7), Err(Error::Damaged("block")));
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

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let mut stream = IDENTIFIER.to_vec();
            stream.extend(bytes);
            decompress_pieces(&stream, 16).ok();
        }
    }
}
