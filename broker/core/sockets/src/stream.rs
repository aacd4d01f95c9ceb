//! A byte stream of any transport.

mod layer;
mod tcp;

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

pub(crate) use self::{
    layer::{
        Codec, Decoded, Layer, Output, VECTORED_BYTES_MIN, contiguous, first_pieces, total_bytes,
    },
    tcp::Tcp,
};

/// A socket with any layers above it.
pub trait AsyncStream: AsyncRead + AsyncWrite + Unpin + Send {
    fn memory(&self) -> StreamMemory;

    /// The socket below the layers, if the connection's driver watches its progress.
    fn tcp(&mut self) -> Option<&mut Tcp> {
        None
    }
}

/// The bytes that the layers of a stream hold.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamMemory {
    /// For as long as the stream is open.
    pub idle: usize,
    /// For data that is on its way.
    pub buffered: usize,
}

impl StreamMemory {
    pub(crate) fn with_buffered(self, bytes: usize) -> StreamMemory {
        StreamMemory {
            buffered: self.buffered + bytes,
            ..self
        }
    }
}

impl AsyncStream for Box<dyn AsyncStream> {
    fn memory(&self) -> StreamMemory {
        (**self).memory()
    }

    fn tcp(&mut self) -> Option<&mut Tcp> {
        (**self).tcp()
    }
}

impl AsyncStream for TcpStream {
    fn memory(&self) -> StreamMemory {
        StreamMemory::default()
    }
}

impl<S: AsyncStream> AsyncStream for tokio_rustls::client::TlsStream<S> {
    fn memory(&self) -> StreamMemory {
        self.get_ref().0.memory()
    }

    fn tcp(&mut self) -> Option<&mut Tcp> {
        self.get_mut().0.tcp()
    }
}

#[cfg(test)]
impl AsyncStream for tokio::io::DuplexStream {
    fn memory(&self) -> StreamMemory {
        StreamMemory::default()
    }
}
