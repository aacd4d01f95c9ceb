//! Streams between servers that are not routes.
//!
//! The cluster port has one more use: a server may open a stream there, introduce itself with a
//! line `PEER <json>`, and whoever asked for such streams gets it, encrypted like a route.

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

use crate::stream::AsyncStream;

/// The verb of the introduction.
pub(super) const VERB: &[u8] = b"PEER ";

/// How a peer introduced itself on a stream of its own.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerHello {
    /// What the peer gave to [`Hub::dial_peer`].
    pub hello: Value,
    pub server_id: String,
    pub peer: SocketAddr,
}

/// Takes over streams that peers open for other things than routing. Called on the task that
/// accepted the stream; spawn one for what takes time.
pub type PeerStreams = Arc<dyn Fn(PeerHello, Box<dyn AsyncStream>) + Send + Sync>;

/// The JSON of a `PEER` line.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Introduction {
    server_id: String,
    cluster: String,
    user: String,
    pass: String,
    hello: Value,
}

/// A server that opened a stream of its own, as it introduced itself.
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
    /// Hands streams opened with [`Hub::dial_peer`] to `take_over`.
    pub fn on_peer_stream(&self, take_over: PeerStreams) {
        *self.peer_streams.lock() = Some(take_over);
    }

    /// Takes no such streams any more, and ends those there are.
    pub fn end_peer_streams(&self) {
        *self.peer_streams.lock() = None;
        for inbound in self.inbound_peers() {
            inbound.disconnect();
        }
    }

    /// Opens a stream to the cluster port at `address` (`host:port`) and introduces this server.
    /// What is written next reaches the other server's [`Hub::on_peer_stream`].
    pub async fn dial_peer(
        &self,
        address: &str,
        hello: &Value,
    ) -> io::Result<Box<dyn AsyncStream>> {
        let host = handshake::host_of(address);
        let opened = self.open(address, host).await?;
        let cluster = self.options().unwrap_or_default();
        let (user, pass) = self.credentials_for(address);
        let introduction = Introduction {
            server_id: self.shared.options().server.server_id.clone(),
            cluster: cluster.name.clone(),
            user,
            pass,
            hello: hello.clone(),
        };
        let mut line = VERB.to_vec();
        line.extend_from_slice(&serde_json::to_vec(&introduction)?);
        line.extend_from_slice(b"\r\n");
        let mut stream = opened.into_stream();
        stream.write_all(&line).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// A peer sent a `PEER` line. `buffer` is everything read so far, `line_len` of it the line.
    pub(super) async fn take_over(&self, buffer: &[u8], line_len: usize, io: Io, peer: SocketAddr) {
        let Some(cluster) = self.options() else {
            return;
        };
        let json = buffer[VERB.len()..line_len].trim_ascii();
        let introduction: Introduction = serde_json::from_slice(json).unwrap_or_default();
        let inbound = Arc::new(InboundPeer {
            certificates: io.certificates(),
            user: introduction.user,
            pass: introduction.pass,
            ..InboundPeer::default()
        });
        // Registered before it is checked, so that a concurrent reload or shutdown cannot miss it.
        self.register_peer(&inbound);
        let is_member =
            introduction.cluster == cluster.name || self.is_connected(&introduction.server_id);
        if !is_member || !self.admits_peer(&inbound).await {
            tracing::warn!(%peer, "peer connection rejected: wrong cluster name or credentials");
            return;
        }
        let Some(take_over) = self.peer_streams.lock().clone() else {
            tracing::debug!(%peer, "peer connection rejected: JetStream is not accepting peers yet");
            return;
        };
        let hello = PeerHello {
            hello: introduction.hello,
            server_id: introduction.server_id,
            peer,
        };
        let early = buffer[line_len..].to_vec();
        take_over(
            hello,
            Box::new(PeerStream {
                inbound,
                early,
                read: 0,
                stream: io.into_stream(),
            }),
        );
    }
}

impl Routes {
    async fn admits_peer(&self, inbound: &InboundPeer) -> bool {
        self.accepts_still(&inbound.certificates)
            && self
                .admits(&inbound.certificates, &inbound.user, &inbound.pass)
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

    /// Ends the streams of servers that may not be members any more.
    pub async fn recheck_peers(&self) {
        for inbound in self.inbound_peers() {
            if !self.admits_peer(&inbound).await {
                inbound.disconnect();
            }
        }
    }
}

/// A stream whose first bytes were read together with the introduction, and which ends when the other
/// server is sent away.
struct PeerStream {
    inbound: Arc<InboundPeer>,
    early: Vec<u8>,
    read: usize,
    stream: Box<dyn AsyncStream>,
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
        let rest = &this.early[this.read..];
        if rest.is_empty() {
            return Pin::new(&mut this.stream).poll_read(cx, buf);
        }
        let now = rest.len().min(buf.remaining());
        buf.put_slice(&rest[..now]);
        this.read += now;
        if this.read == this.early.len() {
            this.early = Vec::new();
            this.read = 0;
        }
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
