//! A compressed stream between two servers.

mod block_size;

use std::{
    io::{self, ErrorKind},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
    task::{Context, Poll, ready},
    time::Instant,
};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use wire::route::{block, compression::Level, s2};

use self::block_size::{BlockSize, SMALL_BYTES};
use crate::stream::{AsyncStream, StreamMemory, Tcp};

/// Buffer space reserved for one read, in bytes.
const READ_BYTES: usize = 64 * 1024;

/// The largest block before authentication. It fits the longest `CONNECT` and `INFO`.
const ANONYMOUS_BLOCK_BYTES: usize = 128 * 1024;

/// Compression settings that a session may change while the stream is in use.
pub(crate) struct CurrentLevel {
    /// This side's compression level. Changes with the round-trip time and the configuration.
    level: AtomicU8,
    is_anonymous: AtomicBool,
}

impl CurrentLevel {
    pub fn new(level: Level) -> Arc<CurrentLevel> {
        Arc::new(CurrentLevel {
            level: AtomicU8::new(level as u8),
            is_anonymous: AtomicBool::new(false),
        })
    }

    /// An unauthenticated peer may send only small blocks, because a few bytes can decompress to megabytes.
    pub fn set_anonymous(&self, is_anonymous: bool) {
        self.is_anonymous.store(is_anonymous, Ordering::Relaxed);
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

/// Compresses writes and decompresses reads. Holds at most one block per direction.
pub(crate) struct Compressed {
    stream: Box<dyn AsyncStream>,
    level: Arc<CurrentLevel>,
    framing: Framing,
    block_size: BlockSize,
    /// Received blocks, the last of which may be incomplete.
    input: BytesMut,
    /// Content of the last block, and how much of it was read.
    content: Vec<u8>,
    read: usize,
    /// The outgoing block, and how much of it has been written.
    output: Vec<u8>,
    written: usize,
}

impl Compressed {
    /// `early` holds the bytes already read from the stream.
    pub fn new(stream: Box<dyn AsyncStream>, early: &[u8], level: Arc<CurrentLevel>) -> Compressed {
        Compressed {
            stream,
            level,
            framing: Framing::Blocks,
            block_size: BlockSize::new(Instant::now()),
            input: BytesMut::from(early),
            content: Vec::new(),
            read: 0,
            output: Vec::new(),
            written: 0,
        }
    }

    /// Like [`Compressed::new`], in the S2 stream format.
    pub fn s2(stream: Box<dyn AsyncStream>, early: &[u8], level: Arc<CurrentLevel>) -> Compressed {
        Compressed {
            framing: Framing::S2,
            output: s2::IDENTIFIER.to_vec(),
            ..Compressed::new(stream, early, level)
        }
    }

    /// Writes the rest of the outgoing block.
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            let rest = &self.output[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        // An idle route owns no buffer.
        self.output = Vec::new();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

impl AsyncStream for Compressed {
    fn memory(&self) -> StreamMemory {
        let bytes = self.input.capacity() + self.content.capacity() + self.output.capacity();
        self.stream.memory().with_buffered(bytes)
    }

    fn tcp(&mut self) -> Option<&mut Tcp> {
        self.stream.tcp()
    }
}

impl AsyncRead for Compressed {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            let rest = &this.content[this.read..];
            if !rest.is_empty() {
                let count = rest.len().min(buf.remaining());
                buf.put_slice(&rest[..count]);
                this.read += count;
                return Poll::Ready(Ok(()));
            }
            this.content.clear();
            this.read = 0;
            let content_max = match this.level.is_anonymous.load(Ordering::Relaxed) {
                true => ANONYMOUS_BLOCK_BYTES,
                false => usize::MAX,
            };
            let decoded = match this.framing {
                Framing::Blocks => block::unpack(&this.input, content_max, &mut this.content),
                Framing::S2 => s2::unpack(&this.input, content_max, &mut this.content),
            };
            if let Some(length) =
                decoded.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?
            {
                this.input.advance(length);
                continue;
            }
            if this.input.is_empty() {
                this.content = Vec::new();
            }
            this.input.reserve(READ_BYTES);
            let read = pin!(this.stream.read_buf(&mut this.input)).poll(cx);
            if this.input.is_empty() {
                // An idle link owns no buffer.
                this.input = BytesMut::new();
            }
            if ready!(read)? == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for Compressed {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_drain(cx))?;
        let bytes = match bytes.len() {
            ..=SMALL_BYTES => bytes,
            length => &bytes[..length.min(this.block_size.limit(Instant::now()))],
        };
        let taken = match this.framing {
            Framing::Blocks => block::pack(bytes, this.level.get(), &mut this.output),
            Framing::S2 => s2::pack(bytes, this.level.get(), &mut this.output),
        };
        this.block_size.record(taken, this.output.len());
        // Write as much as possible now; the rest is written before the next block or on flush.
        let _ = this.poll_drain(cx)?;
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_drain(cx))?;
        Pin::new(&mut this.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_drain(cx))?;
        Pin::new(&mut this.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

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
