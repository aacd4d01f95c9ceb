//! Code common to all listeners: the accept loop, the TLS handshake, and client connection setup.

use budget::{Backoff, Holding, Purpose, Reason, reserved_descriptors};
use routing::{
    connection::{Connection, NewConnection, traits},
    delivery::OriginKind,
};
use rustix::process::{Resource, getrlimit};
use std::{
    io::ErrorKind,
    net::SocketAddr,
    os::fd::AsRawFd,
    sync::atomic::{AtomicU16, Ordering},
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};
use wire::CloseReason;

use crate::{
    drive::Endpoint,
    encrypted::Encrypted,
    linger,
    options::TlsOptions,
    shared::{Phase, Shared},
    transport::Transport,
    websocket::Upgraded,
};

/// Backoff after a failed accept, which gives file descriptors time to be freed.
const ACCEPT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// The task that waits for a TLS handshake and performs it, with its socket.
const HANDSHAKE_TASK_BYTES: u64 = 6 * 1024;

/// First byte of every TLS handshake record.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

pub(crate) enum Io {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
    WebSocket(Upgraded),
}

impl Io {
    /// Creates a client connection that is not registered in any table yet.
    pub fn into_endpoint(
        self,
        shared: &Shared,
        cid: u64,
        peer: SocketAddr,
        nonce: Box<str>,
    ) -> Endpoint {
        let (mut socket, mut transport, mut tls, mut cookies) = (None, None, None, None);
        match self {
            Io::Plain(stream) => socket = Some(stream),
            Io::Tls(stream) => {
                tls = Some(Box::new(stream.peer()));
                transport = Some(Transport::Tls(stream));
            }
            Io::WebSocket(upgraded) => {
                tls = upgraded.tls;
                cookies = Some(upgraded.cookies);
                transport = Some(Transport::WebSocket(upgraded.websocket));
            }
        }
        let limits = shared.limits();
        let new = NewConnection {
            memory: shared.anonymous_share.clone(),
            id: cid,
            kind: OriginKind::Client,
            peer,
            socket: None,
            max_pending: limits.max_pending,
            tls,
            nonce,
        };
        let endpoint = Endpoint::new(new, socket, transport);
        let connection = &endpoint.connection;
        connection.set_trait(traits::WEBSOCKET, cookies.is_some());
        connection.set_trait(traits::DROPS_WHEN_SLOW, limits.no_fast_producer_stall);
        connection.facts.lock().cookies = cookies;
        endpoint
    }
}

/// Writes the error line for a rejected connection and closes it.
pub(crate) async fn write_and_close(stream: &mut TcpStream, line: &[u8]) {
    if stream.write_all(line).await.is_ok() {
        linger::close_gracefully(stream).await;
    }
}

pub(crate) async fn speaks_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    matches!(stream.peek(&mut first).await, Ok(1) if first[0] == TLS_HANDSHAKE_BYTE)
}

/// Sets a port that was configured as 0 to the one the system chose.
pub(crate) fn record_bound_port(port: &AtomicU16, listener: &TcpListener) {
    if let (Ok(address), 0) = (listener.local_addr(), port.load(Ordering::Relaxed)) {
        port.store(address.port(), Ordering::Relaxed);
    }
}

/// Whether a connection has taken a reserved descriptor. The system assigns the lowest free number, so refusing the
/// highest numbers keeps them free without counting anything. Other servers may use a quarter of the reserve.
fn takes_reserve(stream: &TcpStream, is_server: bool) -> bool {
    getrlimit(Resource::Nofile).current.is_some_and(|limit| {
        let reserve = reserved_descriptors(limit);
        let lent = if is_server { reserve / 4 } else { 0 };
        stream.as_raw_fd() as u64 >= limit - reserve + lent
    })
}

impl Shared {
    /// Calls `on_accept` with every accepted connection until the hub reaches `end`.
    pub(crate) async fn accept_until(
        &self,
        end: Phase,
        listener: TcpListener,
        on_accept: impl Fn(TcpStream, SocketAddr),
    ) {
        let mut retries = 0;
        // Only routes and gateways are accepted in lame duck mode.
        let is_server = end == Phase::Stopped;
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.reached(end) => return,
            };
            match accepted {
                // It is closed at once, because a graceful refusal would hold the descriptor.
                Ok((stream, _)) if takes_reserve(&stream, is_server) => {
                    self.server_share.refuse(Reason::FileDescriptors, 1);
                }
                Ok((stream, peer)) => {
                    retries = 0;
                    // Small messages must not be delayed. A socket that rejects the option still works.
                    let _ = stream.set_nodelay(true);
                    // A dual-stack listener reports IPv4 addresses in their IPv4-mapped form.
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    self.panics.contain(|| on_accept(stream, peer));
                }
                Err(error) => {
                    tracing::warn!(%error, "accept failed; retrying");
                    tokio::time::sleep(ACCEPT_BACKOFF.delay(retries)).await;
                    retries += 1;
                }
            }
        }
    }

    /// Charges the task that takes a client from its accepted socket to the end of its handshake.
    pub(crate) fn charge_handshake_task(&self) -> Holding {
        let memory = self.server_share.holding(Purpose::Sessions);
        memory.set(HANDSHAKE_TASK_BYTES);
        memory
    }

    /// Performs the TLS handshake with a client and logs a failure.
    pub(crate) async fn accept_tls(
        &self,
        stream: TcpStream,
        tls: &TlsOptions,
        cid: u64,
        peer: SocketAddr,
    ) -> Option<Io> {
        match timeout(
            tls.timeout,
            Encrypted::accept(stream, &tls.config, &self.server_share),
        )
        .await
        {
            Ok(Ok(stream)) => return Some(Io::Tls(Box::new(stream))),
            // A port probe is not an error.
            Ok(Err(error))
                if matches!(
                    error.kind(),
                    ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
                ) => {}
            Ok(Err(error)) => {
                self.log_handshake_error(peer, cid, format_args!("TLS handshake error: {error}"));
            }
            Err(_) => self.log_handshake_error(peer, cid, "TLS handshake timeout"),
        }
        None
    }

    /// Records a connection that was rejected before it was registered as a client.
    pub(crate) fn record_rejected(&self, cid: u64, peer: SocketAddr, reason: CloseReason) {
        let connection = Connection::new(NewConnection {
            memory: self.server_share.clone(),
            id: cid,
            kind: OriginKind::Client,
            peer,
            socket: None,
            max_pending: 0,
            tls: None,
            nonce: Box::default(),
        });
        self.record_unregistered(&connection, reason);
    }
}
