//! Streams between servers that are not routes.
//!
//! The cluster port has a second use: a server may open a stream there and send a line `PEER <json>`. The stream is
//! encrypted like a route, and is passed to the registered handler.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures::task::AtomicWaker;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use super::{
    Routes,
    handshake::{self, Io},
};

use crate::stream::{AsyncStream, StreamMemory};

/// The verb that opens a peer stream.
pub(super) const VERB: &[u8] = b"PEER ";

/// The handshake data of an inbound peer stream.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerHello {
    /// The value that the peer passed to [`Routes::dial_peer`].
    pub hello: Value,
    pub server_id: String,
    pub peer: SocketAddr,
}

/// Handles inbound peer streams. Called on the task that accepted the stream, so slow work must be spawned.
pub type PeerStreams = Arc<dyn Fn(PeerHello, Box<dyn AsyncStream>) + Send + Sync>;

/// The JSON of a `PEER` line.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct PeerRequest {
    server_id: String,
    cluster: String,
    user: String,
    pass: String,
    hello: Value,
}

/// The credentials and the disconnect signal of an inbound peer stream.
#[derive(Default)]
pub(super) struct InboundPeer {
    certificates: Vec<Vec<u8>>,
    user: String,
    pass: String,
    is_disconnected: AtomicBool,
    reader: AtomicWaker,
}

impl InboundPeer {
    fn disconnect(&self) {
        self.is_disconnected.store(true, Ordering::Release);
        self.reader.wake();
    }
}

impl Routes {
    /// Passes streams opened with [`Routes::dial_peer`] to `handler`.
    pub fn on_peer_stream(&self, handler: PeerStreams) {
        *self.peer_streams.lock() = Some(handler);
    }

    /// Stops accepting peer streams, and closes the existing ones.
    pub fn end_peer_streams(&self) {
        *self.peer_streams.lock() = None;
        for inbound in self.inbound_peers() {
            inbound.disconnect();
        }
    }

    /// Opens a stream to the cluster port at `address` (`host:port`) and sends the `PEER` line. Subsequent writes reach
    /// the other server's [`Routes::on_peer_stream`] handler. Fails unless that server is `server_id`.
    pub async fn dial_peer(
        &self,
        address: &str,
        server_id: &str,
        hello: &Value,
    ) -> io::Result<Box<dyn AsyncStream>> {
        let host = handshake::host_of(address);
        let opened = self.open(address, host).await?.require_server(server_id)?;
        let cluster = self.options().unwrap_or_default();
        let (user, pass) = self.credentials_for(address);
        let request = PeerRequest {
            server_id: self.shared.options().server.server_id.clone(),
            cluster: cluster.name.clone(),
            user,
            pass,
            hello: hello.clone(),
        };
        let mut line = VERB.to_vec();
        line.extend_from_slice(&serde_json::to_vec(&request)?);
        line.extend_from_slice(b"\r\n");
        let mut stream = opened.into_stream();
        stream.write_all(&line).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// Handles a `PEER` line. `buffer` is everything read so far, and its first `line_len` bytes are the line.
    pub(super) async fn accept_peer_stream(
        &self,
        buffer: &[u8],
        line_len: usize,
        io: Io,
        peer: SocketAddr,
    ) {
        let Some(cluster) = self.options() else {
            return;
        };
        let json = buffer[VERB.len()..line_len].trim_ascii();
        let request: PeerRequest = serde_json::from_slice(json).unwrap_or_default();
        let inbound = Arc::new(InboundPeer {
            certificates: io.certificates(),
            user: request.user,
            pass: request.pass,
            ..InboundPeer::default()
        });
        // Registered before it is checked, so that a concurrent reload or shutdown cannot miss it.
        self.register_peer(&inbound);
        let is_member = request.cluster == cluster.name || self.is_connected(&request.server_id);
        if !is_member || !self.admits_peer(&inbound).await {
            tracing::warn!(%peer, "peer connection rejected: wrong cluster name or credentials");
            return;
        }
        let Some(handler) = self.peer_streams.lock().clone() else {
            tracing::debug!(%peer, "peer connection rejected: JetStream is not accepting peers yet");
            return;
        };
        let hello = PeerHello {
            hello: request.hello,
            server_id: request.server_id,
            peer,
        };
        let early = buffer[line_len..].to_vec();
        handler(
            hello,
            Box::new(PeerStream {
                inbound,
                early,
                stream: io.into_stream(),
            }),
        );
    }

    async fn admits_peer(&self, inbound: &InboundPeer) -> bool {
        self.admits(&inbound.certificates, &inbound.user, &inbound.pass)
            .await
    }

    fn register_peer(&self, inbound: &Arc<InboundPeer>) {
        let mut inbound_peers = self.inbound_peers.lock();
        inbound_peers.retain(|inbound| inbound.strong_count() > 0);
        inbound_peers.push(Arc::downgrade(inbound));
    }

    fn inbound_peers(&self) -> Vec<Arc<InboundPeer>> {
        let inbound_peers = self.inbound_peers.lock();
        inbound_peers.iter().filter_map(Weak::upgrade).collect()
    }

    /// Closes the streams of servers that are no longer authorized.
    pub async fn recheck_peers(&self) {
        for inbound in self.inbound_peers() {
            if !self.admits_peer(&inbound).await {
                inbound.disconnect();
            }
        }
    }
}

/// A stream that first replays the bytes read with the `PEER` line, and fails once the peer is disconnected.
struct PeerStream {
    inbound: Arc<InboundPeer>,
    early: Vec<u8>,
    stream: Box<dyn AsyncStream>,
}

impl AsyncStream for PeerStream {
    fn memory(&self) -> StreamMemory {
        self.stream.memory().with_buffered(self.early.capacity())
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        this.inbound.reader.register(cx.waker());
        if this.inbound.is_disconnected.load(Ordering::Acquire) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let rest = &this.early;
        if rest.is_empty() {
            return Pin::new(&mut this.stream).poll_read(cx, buf);
        }
        let count = rest.len().min(buf.remaining());
        buf.put_slice(&rest[..count]);
        this.early = this.early[count..].to_vec();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
