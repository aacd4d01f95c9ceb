//! A compressed stream between two servers.

use std::{
    io::{self, ErrorKind},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use wire::route::{block, compression::Level, s2};

use crate::stream::AsyncStream;

/// Room made for one read, in bytes.
const READ_BYTES: usize = 64 * 1024;

/// The largest block before a login: room for the longest `CONNECT` and `INFO`.
const ANONYMOUS_BLOCK_BYTES: usize = 128 * 1024;

/// What a session may change of its compression while the stream is in use.
pub(crate) struct CurrentLevel {
    /// How much this side compresses. Changes with the round trip and the configuration.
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

    /// A peer that has not logged in may send only small blocks: a few bytes can stand for megabytes.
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
    /// Of routes.
    Blocks,
    /// Of leafnodes.
    S2,
}

/// Compresses what is written and unpacks what is read. Holds one block of each direction at most.
pub(crate) struct Compressed {
    stream: Box<dyn AsyncStream>,
    level: Arc<CurrentLevel>,
    framing: Framing,
    /// Blocks that arrived, the last one perhaps in part.
    arrived: BytesMut,
    /// Bytes arrived since [`Packed::take_progress`].
    has_progress: bool,
    /// Content of the last block, and how much of it was read.
    content: Vec<u8>,
    read: usize,
    /// The block that leaves, and how much of it is written.
    leaving: Vec<u8>,
    written: usize,
}

impl Compressed {
    /// `early` is what was read of the stream before.
    pub fn new(stream: Box<dyn AsyncStream>, early: &[u8], level: Arc<CurrentLevel>) -> Compressed {
        Compressed {
            stream,
            level,
            framing: Framing::Blocks,
            arrived: BytesMut::from(early),
            has_progress: false,
            content: Vec::new(),
            read: 0,
            leaving: Vec::new(),
            written: 0,
        }
    }

    /// The same in the S2 stream format.
    pub fn s2(stream: Box<dyn AsyncStream>, early: &[u8], level: Arc<CurrentLevel>) -> Compressed {
        Compressed {
            framing: Framing::S2,
            leaving: s2::IDENTIFIER.to_vec(),
            ..Compressed::new(stream, early, level)
        }
    }

    /// Whether bytes arrived since the last call. On a slow link a whole block takes long.
    pub fn take_progress(&mut self) -> bool {
        std::mem::take(&mut self.has_progress)
    }

    /// Writes what is left of the block that leaves.
    fn poll_leave(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.leaving.len() {
            let rest = &self.leaving[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        // An idle route owns no buffer.
        self.leaving = Vec::new();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Compressed {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            let rest = &this.content[this.read..];
            if !rest.is_empty() {
                let now = rest.len().min(room.remaining());
                room.put_slice(&rest[..now]);
                this.read += now;
                return Poll::Ready(Ok(()));
            }
            this.content.clear();
            this.read = 0;
            let content_max = match this.level.is_anonymous.load(Ordering::Relaxed) {
                true => ANONYMOUS_BLOCK_BYTES,
                false => usize::MAX,
            };
            let unpacked = match this.framing {
                Framing::Blocks => block::unpack(&this.arrived, content_max, &mut this.content),
                Framing::S2 => s2::unpack(&this.arrived, content_max, &mut this.content),
            };
            if let Some(length) =
                unpacked.map_err(|damaged| io::Error::new(ErrorKind::InvalidData, damaged))?
            {
                this.arrived.advance(length);
                continue;
            }
            if this.arrived.is_empty() {
                this.content = Vec::new();
            }
            this.arrived.reserve(READ_BYTES);
            let read = pin!(this.stream.read_buf(&mut this.arrived)).poll(cx);
            if this.arrived.is_empty() {
                // An idle link owns no buffer.
                this.arrived = BytesMut::new();
            }
            if ready!(read)? == 0 {
                return Poll::Ready(Ok(()));
            }
            this.has_progress = true;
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
        ready!(this.poll_leave(cx))?;
        let taken = match this.framing {
            Framing::Blocks => block::pack(bytes, this.level.get(), &mut this.leaving),
            Framing::S2 => s2::pack(bytes, this.level.get(), &mut this.leaving),
        };
        // As far as it goes now; the rest leaves before the next block or with a flush.
        match this.poll_leave(cx) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(taken)),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_leave(cx))?;
        Pin::new(&mut this.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_leave(cx))?;
        Pin::new(&mut this.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn everything_arrives_whatever_the_level_and_however_little_fits() {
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
        let (mut near, far) = tokio::io::duplex(1000);
        near.write_all(&block[..block.len() - 1]).await.unwrap();
        let mut reader = Compressed::new(Box::new(far), b"", CurrentLevel::new(Level::Fast));
        assert!(futures::FutureExt::now_or_never(reader.read_u8()).is_none());
        assert!(reader.take_progress() && !reader.take_progress());
    }

    #[tokio::test]
    async fn what_is_no_block_ends_the_stream() {
        let (mut near, far) = tokio::io::duplex(1000);
        near.write_all(b"PING\r\nPING\r\nPING\r\n").await.unwrap();
        let mut reader = Compressed::new(Box::new(far), b"", CurrentLevel::new(Level::Fast));
        let error = reader.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
    }
}
