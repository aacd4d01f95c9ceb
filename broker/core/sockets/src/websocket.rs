//! The transport of WebSocket clients: frames around the bytes of the client protocol.
//!
//! To the rest of the hub it is a stream like that of TLS.

use std::{
    cell::RefCell,
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, ReadBuf};
use websocket::{CloseCode, Event, Failure, Reader, ReaderOptions, Writer, WriterOptions};
use wire::CloseReason;

use routing::{claimed::CookieLogin, connection::PeerTls};

use crate::stream::{
    AsyncStream, Codec, Decoded, Layer, Output, StreamMemory, VECTORED_BYTES_MIN, contiguous,
    first_pieces, total_bytes,
};

/// Bounds of a read with compression. Between them it follows the caller's buffer, because what does not fit is kept.
const READ_BYTES_MIN: usize = 16 * 1024;
const READ_BYTES_MAX: usize = 64 * 1024;
/// The caller's buffer is zeroed in steps of this size before it is decoded into.
const OUTPUT_STEP_BYTES: usize = 16 * 1024;
/// Maximum number of payload bytes in one outgoing message.
const MESSAGE_BYTES: usize = 64 * 1024;
/// Maximum number of bytes of pongs and other control frames that are queued for a peer that does not read. Beyond it
/// the peer is closed.
const MAX_UNREAD_CONTROL_BYTES: usize = 256 * 1024;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES_MAX]);
}

/// A message may be this many times as long as the largest payload.
const PAYLOADS_PER_MESSAGE: u64 = 8;
const MAX_MESSAGE_BYTES: u64 = 64 * 1024 * 1024;

/// The direction in which frames are masked. The dialling side masks, unless two servers negotiate to skip it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Masking {
    Inbound,
    Outbound,
    None,
}

/// The parameters negotiated with the peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parameters {
    pub compression: bool,
    pub masking: Masking,
    pub max_frame: usize,
    pub refuses_text: bool,
    /// Maximum number of bytes in one incoming message.
    pub max_message: u64,
}

impl Parameters {
    pub fn new(compression: bool, masking: Masking, max_payload: usize) -> Parameters {
        Parameters {
            compression,
            masking,
            max_frame: usize::MAX,
            refuses_text: false,
            max_message: (max_payload as u64)
                .saturating_mul(PAYLOADS_PER_MESSAGE)
                .min(MAX_MESSAGE_BYTES),
        }
    }
}

/// Frames over TCP or TLS.
pub(crate) type WebSocket = Layer<Framing>;

pub(crate) struct Framing {
    is_compressed: bool,
    reader: Reader,
    writer: Writer,
    /// Received bytes that did not fit into the caller's buffer.
    unread: Vec<u8>,
    frames: Output,
    /// Either side has sent a close frame.
    is_closing: bool,
    /// No more input follows.
    is_eof: bool,
}

impl WebSocket {
    /// `unread` holds the bytes that followed the HTTP head.
    pub fn new(stream: Box<dyn AsyncStream>, parameters: Parameters, unread: Vec<u8>) -> WebSocket {
        let compression = parameters.compression;
        let masking = parameters.masking;
        let codec = Framing {
            is_compressed: compression,
            reader: Reader::new(ReaderOptions {
                compression,
                max_message: parameters.max_message,
            })
            .requiring_masks(masking == Masking::Inbound)
            .refusing_text(parameters.refuses_text),
            writer: Writer::new(WriterOptions {
                compression,
                max_frame: parameters.max_frame,
            })
            .masking(masking == Masking::Outbound),
            unread,
            frames: Output::default(),
            is_closing: false,
            is_eof: false,
        };
        Layer {
            below: stream,
            codec,
        }
    }

    /// Inserts a layer between the framing and the underlying stream.
    pub fn wrap_stream(
        self,
        layer: impl FnOnce(Box<dyn AsyncStream>) -> Box<dyn AsyncStream>,
    ) -> WebSocket {
        WebSocket {
            below: layer(self.below),
            codec: self.codec,
        }
    }

    pub fn is_compressed(&self) -> bool {
        self.codec.is_compressed
    }

    pub fn queue_close(&mut self, reason: CloseReason) {
        if !self.codec.is_closing {
            let code = close_code(reason).number();
            self.codec.close(Some(code), reason.name());
        }
    }
}

impl Framing {
    fn close(&mut self, code: Option<u16>, reason: &str) {
        self.writer.close(code, reason, &mut self.frames.bytes);
        self.is_closing = true;
    }

    /// Decodes received bytes until `buf` is full. Returns the number of bytes consumed.
    fn unframe(&mut self, bytes: &mut [u8], buf: &mut ReadBuf<'_>) -> io::Result<usize> {
        let mut done = 0;
        loop {
            let rest = &mut bytes[done..];
            let step = buf.remaining().min(OUTPUT_STEP_BYTES);
            let progress = self.reader.read(rest, buf.initialize_unfilled_to(step));
            let progress = progress.map_err(|failure| self.fail(failure))?;
            done += progress.consumed;
            buf.advance(progress.filled);
            match progress.event {
                Some(event) => self.respond(event)?,
                None if progress.filled < step || buf.remaining() == 0 => return Ok(done),
                None => {}
            }
        }
    }

    /// Reads uncompressed frames into `buf`, and replaces them with their data. Returns whether the stream has ended.
    fn poll_fill_in_place(
        &mut self,
        below: &mut Box<dyn AsyncStream>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        let mut filled = buf.filled().len();
        ready!(Pin::new(below).poll_read(cx, buf))?;
        let bytes = buf.filled_mut();
        self.is_eof = bytes.len() == filled;
        let mut done = filled;
        while done < bytes.len() {
            let progress = self.reader.read_in_place(&mut bytes[done..]);
            let progress = progress.map_err(|failure| self.fail(failure))?;
            if done != filled {
                bytes.copy_within(done..done + progress.filled, filled);
            }
            done += progress.consumed;
            filled += progress.filled;
            if let Some(event) = progress.event {
                self.respond(event)?;
            }
        }
        buf.set_filled(filled);
        Poll::Ready(Ok(self.is_eof))
    }

    /// After a close, the reader discards all further input.
    fn respond(&mut self, event: Event) -> io::Result<()> {
        match event {
            Event::Ping(payload) => self.pong(&payload)?,
            Event::Close(code) => {
                if !self.is_closing {
                    self.close(code, "");
                }
                self.is_eof = true;
            }
        }
        Ok(())
    }

    fn pong(&mut self, payload: &[u8]) -> io::Result<()> {
        if self.frames.unwritten().len() > MAX_UNREAD_CONTROL_BYTES {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "too many unread WebSocket pongs",
            ));
        }
        self.writer.pong(payload, &mut self.frames.bytes);
        Ok(())
    }

    fn fail(&mut self, failure: Failure) -> io::Error {
        if !self.is_closing {
            self.close(Some(failure.code().number()), &failure.to_string());
        }
        io::Error::new(ErrorKind::InvalidData, failure)
    }
}

impl Codec for Framing {
    type Below = Box<dyn AsyncStream>;

    /// Pongs and close frames.
    const QUEUES_REPLIES: bool = true;

    fn decode(&mut self, _: &mut Self::Below, buf: &mut ReadBuf<'_>) -> io::Result<Decoded> {
        let has_input = !self.unread.is_empty() || self.reader.has_more();
        if has_input {
            let mut unread = std::mem::take(&mut self.unread);
            let done = self.unframe(&mut unread, buf)?;
            unread.drain(..done);
            if !unread.is_empty() {
                self.unread = unread;
            }
        }
        Ok(if self.is_eof {
            Decoded::Ended
        } else if has_input {
            Decoded::Progress
        } else {
            Decoded::NeedsInput
        })
    }

    /// Input that does not fit into `buf` is kept for the next call.
    fn poll_fill(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        if !self.is_compressed && buf.remaining() > 0 {
            return self.poll_fill_in_place(below, cx, buf);
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let read_bytes = buf.remaining().clamp(READ_BYTES_MIN, READ_BYTES_MAX);
            let mut raw = ReadBuf::new(&mut scratch[..read_bytes]);
            ready!(Pin::new(below).poll_read(cx, &mut raw))?;
            let bytes = raw.filled_mut();
            if bytes.is_empty() {
                self.is_eof = true;
            } else {
                let done = self.unframe(bytes, buf)?;
                self.unread.extend_from_slice(&bytes[done..]);
            }
            Poll::Ready(Ok(self.is_eof))
        })
    }

    fn encode(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.is_closing {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let message = contiguous(pieces, MESSAGE_BYTES);
        self.writer.data(&message, &mut self.frames.bytes);
        Ok(message.len())
    }

    fn write(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let bytes = total_bytes(pieces).min(MESSAGE_BYTES);
        if self.is_closing || bytes < VECTORED_BYTES_MIN {
            return self.encode(pieces);
        }
        let Some(header) = self.writer.plain_header(bytes) else {
            return self.encode(pieces);
        };
        let data = first_pieces(pieces, bytes);
        self.frames.write_or_queue(below, cx, &header, &data)?;
        Ok(bytes)
    }

    fn poll_drain(
        &mut self,
        below: &mut Self::Below,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        self.frames.poll_drain(below, cx)
    }

    fn memory(&self) -> StreamMemory {
        StreamMemory {
            idle: 0,
            buffered: self.unread.capacity()
                + self.frames.bytes.capacity()
                + self.reader.memory_bytes(),
        }
    }
}

/// The WebSocket close code for a close reason.
fn close_code(reason: CloseReason) -> CloseCode {
    use CloseReason::*;
    match reason {
        ClientClosed => CloseCode::Normal,
        ServerShutdown | WriteError | ReadError | StaleConnection => CloseCode::GoingAway,
        ParseError | ProtocolViolation | BadClientProtocolVersion => CloseCode::ProtocolError,
        MaxPayloadExceeded => CloseCode::MessageTooBig,
        AuthenticationTimeout
        | AuthenticationFailure
        | AuthenticationExpired
        | ProxyRequired
        | ProxyNotTrusted
        | Revocation
        | MissingAccount
        | SlowConsumerPendingBytes
        | SlowConsumerWriteDeadline
        | MaxConnectionsExceeded
        | MaxAccountConnectionsExceeded
        | MaxControlLineExceeded
        | MaxSubscriptionsExceeded => CloseCode::PolicyViolation,
        _ => CloseCode::InternalError,
    }
}

/// A connection after the WebSocket upgrade and before its first operation.
pub(crate) struct Upgraded {
    pub websocket: Box<WebSocket>,
    pub tls: Option<Box<PeerTls>>,
    pub cookies: Box<CookieLogin>,
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn pieces_arrive_whole_however_little_the_stream_below_takes() {
        let text = Vec::from_iter((0..200_000).map(|index| (index % 251) as u8));
        let variants = [
            (false, Masking::None, Masking::None),
            (false, Masking::Outbound, Masking::Inbound),
            (true, Masking::Outbound, Masking::Inbound),
        ];
        for (compression, sent, received) in variants {
            for pipe_bytes in [1000, 1 << 20] {
                let (near, far) = tokio::io::duplex(pipe_bytes);
                let parameters = |masking| Parameters::new(compression, masking, 1 << 20);
                let mut writer = WebSocket::new(Box::new(near), parameters(sent), Vec::new());
                let mut reader = WebSocket::new(Box::new(far), parameters(received), Vec::new());
                let writing = async {
                    let mut pieces = Vec::from_iter(text.chunks(7001).map(IoSlice::new));
                    let mut rest = &mut pieces[..];
                    while !rest.is_empty() {
                        let written = writer.write_vectored(rest).await.unwrap();
                        IoSlice::advance_slices(&mut rest, written);
                    }
                    writer.shutdown().await.unwrap();
                };
                let mut read = Vec::new();
                let ((), outcome) = tokio::join!(writing, reader.read_to_end(&mut read));
                outcome.unwrap();
                assert!(read == text, "{compression}, {sent:?}, {pipe_bytes}");
            }
        }
    }
}
