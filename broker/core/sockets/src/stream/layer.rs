//! Turns a codec, such as TLS, WebSocket framing or compression, into a stream.

use std::{
    borrow::Cow,
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{AsyncStream, StreamMemory, Tcp};

/// Shorter data are copied behind their head, which is faster than a vectored write.
pub(crate) const VECTORED_BYTES_MIN: usize = 4 * 1024;

/// Translates between the bytes of a connection and those of the stream below it.
///
/// A codec keeps its own buffers, because each avoids copies in a different way.
pub(crate) trait Codec: Unpin + Send {
    type Below: AsyncStream;

    /// Whether decoding queues replies, which must be sent even while nothing else is written.
    const QUEUES_REPLIES: bool = false;

    /// Continues to decode the input that the codec holds.
    fn decode(&mut self, below: &mut Self::Below, buf: &mut ReadBuf<'_>) -> io::Result<Decoded>;

    /// Reads once from below, and may decode into `buf`. Returns whether the stream has ended.
    fn poll_fill(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>>;

    /// Queues the output for the start of `pieces`, and returns how many bytes it took. Earlier output has been written by
    /// then.
    fn encode(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize>;

    /// Like [`Codec::encode`], for a codec that may write `pieces` without copying them, and then queues only what the
    /// stream below did not take.
    fn write(
        &mut self,
        _below: &mut Self::Below,
        _cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        self.encode(pieces)
    }

    /// Queues the output that must precede a shutdown.
    fn finish(&mut self) {}

    /// Writes all queued output.
    fn poll_drain(&mut self, below: &mut Self::Below, cx: &mut Context<'_>)
    -> Poll<io::Result<()>>;

    /// The codec's own memory, without that of the stream below.
    fn memory(&self) -> StreamMemory;
}

/// The outcome of one step of decoding.
pub(crate) enum Decoded {
    /// The step produced bytes or consumed input.
    Progress,
    /// The step produced nothing, and cannot without more input.
    NeedsInput,
    Ended,
}

/// A stream that passes through a codec. It queues the output of at most one write.
pub(crate) struct Layer<C: Codec> {
    pub below: C::Below,
    pub codec: C,
}

impl<C: Codec> Layer<C> {
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.codec.poll_drain(&mut self.below, cx)
    }

    fn poll_decode(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        loop {
            let has_ended = match self.codec.decode(&mut self.below, buf)? {
                Decoded::Progress => false,
                Decoded::NeedsInput => ready!(self.codec.poll_fill(&mut self.below, cx, buf))?,
                Decoded::Ended => true,
            };
            if has_ended || buf.filled().len() > before || buf.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<C: Codec> AsyncStream for Layer<C> {
    fn memory(&self) -> StreamMemory {
        let below = self.below.memory();
        let own = self.codec.memory();
        StreamMemory {
            idle: below.idle + own.idle,
            buffered: below.buffered + own.buffered,
        }
    }

    fn tcp(&mut self) -> Option<&mut Tcp> {
        self.below.tcp()
    }
}

impl<C: Codec> AsyncRead for Layer<C> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = this.poll_decode(cx, buf)?;
        if C::QUEUES_REPLIES {
            let _ = this.poll_drain(cx)?;
        }
        read.map(Ok)
    }
}

impl<C: Codec> AsyncWrite for Layer<C> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_drain(cx))?;
        let taken = this.codec.write(&mut this.below, cx, pieces)?;
        // Write as much as possible now; the rest is written before the next bytes or on flush.
        let _ = this.poll_drain(cx)?;
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_drain(cx))?;
        Pin::new(&mut this.below).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.codec.finish();
        ready!(this.poll_drain(cx))?;
        Pin::new(&mut this.below).poll_shutdown(cx)
    }
}

pub(crate) fn total_bytes(pieces: &[IoSlice<'_>]) -> usize {
    pieces.iter().map(|piece| piece.len()).sum()
}

/// The first `bytes_max` of `pieces`. They are copied only if they span several pieces.
pub(crate) fn contiguous<'a>(pieces: &'a [IoSlice<'_>], bytes_max: usize) -> Cow<'a, [u8]> {
    let bytes = total_bytes(pieces).min(bytes_max);
    if let Some(first) = pieces.first().and_then(|piece| piece.get(..bytes)) {
        return Cow::Borrowed(first);
    }
    let mut joined = Vec::with_capacity(bytes);
    for piece in pieces {
        let taken = piece.len().min(bytes - joined.len());
        joined.extend_from_slice(&piece[..taken]);
    }
    Cow::Owned(joined)
}

/// The first `bytes_max` of `pieces`, without a copy.
pub(crate) fn first_pieces<'a>(pieces: &'a [IoSlice<'_>], bytes_max: usize) -> Vec<IoSlice<'a>> {
    let mut bytes_left = bytes_max;
    let limited = pieces.iter().filter_map(|piece| {
        let taken = piece.len().min(bytes_left);
        bytes_left -= taken;
        (taken > 0).then(|| IoSlice::new(&piece[..taken]))
    });
    limited.collect()
}

/// The queued output of a codec.
#[derive(Default)]
pub(crate) struct Output {
    /// Codecs append to it.
    pub bytes: Vec<u8>,
    written: usize,
}

impl Output {
    pub fn unwritten(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    /// Writes `head` and `body` together, and queues what `below` does not take. Earlier output must have been written.
    pub fn write_or_queue(
        &mut self,
        below: &mut impl AsyncStream,
        cx: &mut Context<'_>,
        head: &[u8],
        body: &[IoSlice<'_>],
    ) -> io::Result<()> {
        let mut pieces = Vec::with_capacity(1 + body.len());
        pieces.push(IoSlice::new(head));
        pieces.extend_from_slice(body);
        let written = match Pin::new(below).poll_write_vectored(cx, &pieces) {
            Poll::Ready(written) => written?,
            Poll::Pending => 0,
        };
        let mut unwritten = &mut pieces[..];
        IoSlice::advance_slices(&mut unwritten, written);
        self.bytes.reserve_exact(total_bytes(unwritten));
        for piece in unwritten.iter() {
            self.bytes.extend_from_slice(piece);
        }
        Ok(())
    }

    pub fn poll_drain(
        &mut self,
        below: &mut impl AsyncStream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.unwritten().is_empty() {
            match ready!(Pin::new(&mut *below).poll_write(cx, self.unwritten()))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        // An idle connection owns no buffer.
        *self = Output::default();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_copied_only_when_the_first_is_too_short() {
        let pieces = [&b"abc"[..], b"", b"defg", b"h"].map(IoSlice::new);
        for bytes_max in 0..10 {
            let joined = contiguous(&pieces, bytes_max);
            assert_eq!(joined[..], b"abcdefgh"[..bytes_max.min(8)]);
            assert_eq!(matches!(joined, Cow::Borrowed(_)), bytes_max <= 3);
        }
    }
}
