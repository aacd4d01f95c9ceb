//! A compressed stream between two servers.

mod block_size;

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
    task::{Context, Poll},
    time::Instant,
};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, ReadBuf};
use wire::route::{block, compression::Level, s2};

use self::block_size::{BlockSize, SMALL_BYTES};
use crate::stream::{
    AsyncStream, Codec, Decoded, Layer, Output, StreamMemory, VECTORED_BYTES_MIN, contiguous,
    first_pieces, total_bytes,
};

/// Buffer space reserved for one read, in bytes.
const READ_BYTES: usize = 64 * 1024;

/// The largest block before authentication. It fits the longest `CONNECT` and `INFO`.
const ANONYMOUS_BLOCK_BYTES: usize = 128 * 1024;

/// The first [`weir_link`](wire::ServerInfo::weir_link) that reads LZ4.
const VERSION_WITH_LZ4: u64 = 3;

/// Compression settings that a session may change while the stream is in use.
pub(crate) struct CurrentLevel {
    /// This side's compression level. Changes with the round-trip time and the configuration.
    level: AtomicU8,
    is_anonymous: AtomicBool,
    peer_reads_lz4: AtomicBool,
}

impl CurrentLevel {
    pub fn new(level: Level) -> Arc<CurrentLevel> {
        Arc::new(CurrentLevel {
            level: AtomicU8::new(level as u8),
            is_anonymous: AtomicBool::new(false),
            peer_reads_lz4: AtomicBool::new(false),
        })
    }

    /// An unauthenticated peer may send only small blocks, because a few bytes can decompress to megabytes.
    pub fn set_anonymous(&self, is_anonymous: bool) {
        self.is_anonymous.store(is_anonymous, Ordering::Relaxed);
    }

    /// Records the peer's `weir_link`. Until then, this side sends only S2.
    pub fn set_peer_version(&self, version: u64) {
        self.peer_reads_lz4
            .store(version >= VERSION_WITH_LZ4, Ordering::Relaxed);
    }

    pub fn get(&self) -> Level {
        let index = usize::from(self.level.load(Ordering::Relaxed));
        Level::ALL.get(index).copied().unwrap_or(Level::Best)
    }

    pub fn set(&self, level: Level) {
        self.level.store(level as u8, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy)]
enum Framing {
    /// Used by routes.
    Blocks,
    /// Used by leafnodes.
    S2,
}

pub(crate) type Compressed = Layer<Compression>;

impl Compressed {
    /// `early` holds the bytes already read from the stream.
    pub fn new(stream: Box<dyn AsyncStream>, early: &[u8], level: Arc<CurrentLevel>) -> Compressed {
        Layer {
            below: stream,
            codec: Compression {
                level,
                framing: Framing::Blocks,
                block_size: BlockSize::new(Instant::now()),
                input: BytesMut::from(early),
                plain_bytes: 0,
                content: Vec::new(),
                read: 0,
                output: Output::default(),
            },
        }
    }

    /// Like [`Compressed::new`], in the S2 stream format.
    pub fn s2(stream: Box<dyn AsyncStream>, early: &[u8], level: Arc<CurrentLevel>) -> Compressed {
        let mut compressed = Compressed::new(stream, early, level);
        compressed.codec.framing = Framing::S2;
        compressed.codec.output.bytes = s2::IDENTIFIER.to_vec();
        compressed
    }
}

/// Compresses writes and decompresses reads. Holds at most one block per direction.
pub(crate) struct Compression {
    level: Arc<CurrentLevel>,
    framing: Framing,
    block_size: BlockSize,
    /// Received blocks, the last of which may be incomplete.
    input: BytesMut,
    /// This many bytes at the start of `input` are the verified content of an uncompressed block.
    plain_bytes: usize,
    /// Content of the last compressed block, and how much of it was read.
    content: Vec<u8>,
    read: usize,
    output: Output,
}

impl Compression {
    /// How many of the bytes of `pieces` the next block takes.
    fn next_block_bytes(&mut self, pieces: &[IoSlice<'_>]) -> usize {
        match total_bytes(pieces) {
            bytes @ ..=SMALL_BYTES => bytes,
            bytes => bytes.min(self.block_size.limit(Instant::now())),
        }
    }
}

impl Codec for Compression {
    type Below = Box<dyn AsyncStream>;

    fn decode(&mut self, _: &mut Self::Below, buf: &mut ReadBuf<'_>) -> io::Result<Decoded> {
        if self.plain_bytes > 0 {
            let count = self.plain_bytes.min(buf.remaining());
            buf.put_slice(&self.input[..count]);
            self.input.advance(count);
            self.plain_bytes -= count;
            return Ok(Decoded::Progress);
        }
        let rest = &self.content[self.read..];
        if !rest.is_empty() {
            let count = rest.len().min(buf.remaining());
            buf.put_slice(&rest[..count]);
            self.read += count;
            return Ok(Decoded::Progress);
        }
        self.content.clear();
        self.read = 0;
        let content_max = match self.level.is_anonymous.load(Ordering::Relaxed) {
            true => ANONYMOUS_BLOCK_BYTES,
            false => usize::MAX,
        };
        let plain = match self.framing {
            Framing::Blocks => block::plain_content(&self.input, content_max),
            Framing::S2 => s2::plain_content(&self.input, content_max),
        };
        if let Some(content) = plain {
            self.plain_bytes = content.len();
            self.input.advance(block::HEAD_BYTES);
            return Ok(Decoded::Progress);
        }
        let unpacked = match self.framing {
            Framing::Blocks => block::unpack(&self.input, content_max, &mut self.content),
            Framing::S2 => s2::unpack(&self.input, content_max, &mut self.content),
        };
        match unpacked.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))? {
            Some(length) => {
                self.input.advance(length);
                Ok(Decoded::Progress)
            }
            None => Ok(Decoded::NeedsInput),
        }
    }

    fn poll_fill(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        if self.input.is_empty() {
            self.content = Vec::new();
        }
        self.input.reserve(READ_BYTES);
        let read = pin!(below.read_buf(&mut self.input)).poll(cx);
        if self.input.is_empty() {
            // An idle link owns no buffer.
            self.input = BytesMut::new();
        }
        read.map_ok(|count| count == 0)
    }

    fn encode(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let bytes = contiguous(pieces, self.next_block_bytes(pieces));
        let output = &mut self.output.bytes;
        let level = self.level.get();
        let uses_lz4 = level == Level::Fast && self.level.peer_reads_lz4.load(Ordering::Relaxed);
        let taken = match self.framing {
            Framing::Blocks if uses_lz4 => block::pack_lz4(&bytes, output),
            Framing::Blocks => block::pack(&bytes, level, output),
            Framing::S2 if uses_lz4 => s2::pack_lz4(&bytes, output),
            Framing::S2 => s2::pack(&bytes, level, output),
        };
        self.block_size.record(taken, output.len());
        Ok(taken)
    }

    fn write(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        if self.level.get() != Level::Uncompressed || total_bytes(pieces) < VECTORED_BYTES_MIN {
            return self.encode(pieces);
        }
        let bytes = self.next_block_bytes(pieces);
        let content = first_pieces(pieces, bytes);
        let head = match self.framing {
            Framing::Blocks => block::plain_head(&content),
            Framing::S2 => s2::plain_head(&content),
        };
        self.output.write_or_queue(below, cx, &head, &content)?;
        self.block_size.record(bytes, head.len() + bytes);
        Ok(bytes)
    }

    fn poll_drain(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        self.output.poll_drain(below, cx)
    }

    fn memory(&self) -> StreamMemory {
        StreamMemory {
            idle: 0,
            buffered: self.input.capacity()
                + self.content.capacity()
                + self.output.bytes.capacity(),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::stream::Tcp;

    #[tokio::test]
    async fn round_trips_at_every_level_through_a_small_pipe() {
        let (near, far) = tokio::io::duplex(1000);
        let level = CurrentLevel::new(Level::Fast);
        let mut writer = Compressed::new(Box::new(near), b"", level.clone());
        let text = b"MSG orders.placed 1 5\r\nhello\r\n".repeat(30_000);
        let expected = text.repeat(4);
        let writing = tokio::spawn(async move {
            for next in Level::ALL {
                level.set(next);
                writer.write_all(&text).await.unwrap();
                writer.flush().await.unwrap();
            }
            writer.shutdown().await.unwrap();
        });
        let mut reader = Compressed::new(Box::new(far), b"", CurrentLevel::new(Level::Fast));
        let mut read = Vec::new();
        reader.read_to_end(&mut read).await.unwrap();
        writing.await.unwrap();
        assert!(
            read == expected,
            "{} bytes of {}",
            read.len(),
            expected.len()
        );
    }

    /// The constructor of either framing.
    type Open = fn(Box<dyn AsyncStream>, &[u8], Arc<CurrentLevel>) -> Compressed;

    #[tokio::test]
    async fn uncompressed_pieces_survive_partial_writes_and_reads() {
        let framings: [Open; 2] = [Compressed::new, Compressed::s2];
        let sent = Vec::from_iter((0..=250_u8).cycle().take(20_000));
        for open in framings {
            // The pipe ends a write within the head, after it, within a piece, or not at all.
            for pipe_bytes in [5, block::HEAD_BYTES, 1000, 64_000] {
                let (near, far) = tokio::io::duplex(pipe_bytes);
                let level = CurrentLevel::new(Level::Uncompressed);
                let mut writer = open(Box::new(near), b"", level.clone());
                let mut reader = open(Box::new(far), b"", level);
                let writing = async {
                    let mut pieces = Vec::from_iter(sent.chunks(700).map(IoSlice::new));
                    let mut unwritten = &mut pieces[..];
                    while !unwritten.is_empty() {
                        let written = writer.write_vectored(unwritten).await.unwrap();
                        IoSlice::advance_slices(&mut unwritten, written);
                    }
                    writer.shutdown().await.unwrap();
                };
                let reading = async {
                    let mut received = vec![0; sent.len()];
                    for part in received.chunks_mut(333) {
                        reader.read_exact(part).await.unwrap();
                    }
                    received
                };
                let ((), received) = tokio::join!(writing, reading);
                assert!(received == sent, "{pipe_bytes}");
            }
        }
    }

    #[tokio::test]
    async fn only_the_fast_level_to_a_peer_that_announces_it_uses_lz4() {
        let text = b"MSG orders.placed 1 5\r\nhello\r\n".repeat(30);
        // nats-server announces 0, and release 0.4.0 announces 2.
        for (version, level, uses_lz4) in [
            (0, Level::Fast, false),
            (2, Level::Fast, false),
            (VERSION_WITH_LZ4, Level::Fast, true),
            (VERSION_WITH_LZ4, Level::Better, false),
            (VERSION_WITH_LZ4, Level::Uncompressed, false),
        ] {
            let mut blocks = Vec::new();
            let mut chunks = s2::IDENTIFIER.to_vec();
            if uses_lz4 {
                block::pack_lz4(&text, &mut blocks);
                s2::pack_lz4(&text, &mut chunks);
            } else {
                block::pack(&text, level, &mut blocks);
                s2::pack(&text, level, &mut chunks);
            }
            let framings: [(Open, Vec<u8>); 2] =
                [(Compressed::new, blocks), (Compressed::s2, chunks)];
            for (open, expected) in framings {
                let current = CurrentLevel::new(level);
                current.set_peer_version(version);
                let (near, mut far) = tokio::io::duplex(4096);
                let mut writer = open(Box::new(near), b"", current);
                writer.write_all(&text).await.unwrap();
                writer.flush().await.unwrap();
                drop(writer);
                let mut sent = Vec::new();
                far.read_to_end(&mut sent).await.unwrap();
                assert_eq!(sent, expected, "{version} {level:?}");

                let mut reader = open(Box::new(far), &sent, CurrentLevel::new(level));
                let mut read = vec![0; text.len()];
                reader.read_exact(&mut read).await.unwrap();
                assert_eq!(read, text);
            }
        }
    }

    #[tokio::test]
    async fn part_of_a_block_counts_as_progress() {
        let mut block = Vec::new();
        block::pack(&[7; 1000], Level::Fast, &mut block);
        let (far, mut near) = Tcp::pair().await;
        near.write_all(&block[..block.len() - 1]).await.unwrap();
        far.stream.readable().await.unwrap();
        let mut reader = Compressed::new(Box::new(far), b"", CurrentLevel::new(Level::Fast));
        assert!(futures::FutureExt::now_or_never(reader.read_u8()).is_none());
        let tcp = reader.tcp().unwrap();
        assert!(tcp.take_has_read() && !tcp.take_has_read());
    }

    #[tokio::test]
    async fn an_invalid_block_fails_the_stream() {
        let (mut near, far) = tokio::io::duplex(1000);
        near.write_all(b"PING\r\nPING\r\nPING\r\n").await.unwrap();
        let mut reader = Compressed::new(Box::new(far), b"", CurrentLevel::new(Level::Fast));
        let error = reader.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
    }
}
