//! New client connections, up to the point where their driver takes over.

use std::{
    io::ErrorKind,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use routing::{
    batch,
    connection::{Connection, NewConnection, traits},
    delivery::OriginKind,
    protocol_log,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};
use wire::{CloseReason, Error, ServerInfo, encode};

use crate::{
    client::Session,
    drive::{Driver, Endpoint},
    encrypted::Encrypted,
    hub::{Hub, Phase},
    info::{self, Door},
    linger,
    options::{HandshakeFirst, TlsOptions},
    proxied, sweeper,
    transport::Transport,
    websocket::Greeted,
};

/// Pauses after a failed accept: descriptors may be free again by then.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(10);
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// First byte of every TLS handshake record.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

impl Hub {
    /// Accepts clients until lame duck mode or shutdown closes the listener.
    pub async fn serve_clients(self: &Arc<Self>, listener: TcpListener) {
        learn_port(&self.client_port, &listener);
        let hub = self.clone();
        self.accept_until(Phase::LameDuck, listener, move |stream, peer| {
            hub.clone().welcome(stream, peer);
        })
        .await;
    }

    /// Calls `welcome` with every accepted connection until the hub reaches `end`.
    pub(crate) async fn accept_until(
        &self,
        end: Phase,
        listener: TcpListener,
        welcome: impl Fn(TcpStream, SocketAddr),
    ) {
        let mut pause = ACCEPT_PAUSE_MIN;
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.reached(end) => return,
            };
            match accepted {
                Ok((stream, peer)) => {
                    pause = ACCEPT_PAUSE_MIN;
                    // A listener for both families sees IPv4 addresses in their mapped form.
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    self.mishaps.contain(|| welcome(stream, peer));
                }
                Err(error) => {
                    tracing::warn!(%error, "accept failed; retrying");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(ACCEPT_PAUSE_MAX);
                }
            }
        }
    }

    fn welcome(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        // Small messages must not wait for each other; a socket that refuses the option works too.
        let _ = stream.set_nodelay(true);
        let greeting = Greeting::new(&self, Door::Clients, peer);
        if self.clients.lock().len() >= self.limits().max_connections {
            self.turned_away(
                greeting.cid,
                greeting.peer,
                CloseReason::MaxConnectionsExceeded,
            );
            self.log_stranger(peer, greeting.cid, Error::MaxConnections);
            tokio::spawn(refuse(stream, greeting));
            return;
        }
        if self.limits().proxy_protocol {
            tokio::spawn(proxied::welcome(self, stream, greeting));
            return;
        }
        match self.tls() {
            Some(tls) => {
                tokio::spawn(secure(self, stream, greeting, tls, false));
            }
            None => {
                let driver = self.start_client(Io::Plain(stream), greeting, true);
                tokio::spawn(driver.run());
            }
        }
    }

    pub(crate) fn start_client(
        self: &Arc<Self>,
        io: Io,
        greeting: Greeting,
        greet: bool,
    ) -> Driver<Session> {
        let is_tls = matches!(io, Io::Tls(_));
        let endpoint = io.into_endpoint(self, greeting.cid, greeting.peer, greeting.nonce.into());
        let connection = endpoint.connection.clone();
        connection.facts.lock().tls_first = greet && is_tls;
        let limits = self.limits();
        let door = Door::of(&connection);
        if self.authenticator().has_users(door.kind()) {
            let limit_ms = self.auth_timeout(door).as_millis() as u64;
            connection.deadline_ms.store(limit_ms, Ordering::Relaxed);
        }
        // Others may have come since it was accepted.
        let is_full = {
            let mut clients = self.clients.lock();
            let is_full = clients.len() >= limits.max_connections;
            clients.insert(connection.id, connection.clone());
            is_full
        };
        if greet {
            let info = &greeting.info;
            batch::run(|| connection.send(0, |out| encode::info(out, info)));
        }
        if is_full {
            self.log_mistake(&connection, &Error::MaxConnections);
            sweeper::end(&connection, Error::MaxConnections);
        }
        if self.phase() == Phase::Stopped {
            connection.close(CloseReason::ServerShutdown);
        }
        tracing::debug!(
            "{} - Client connection created",
            protocol_log::name(&connection)
        );
        let session = Session::new(self.clone(), connection.clone());
        Driver::new(endpoint, session, self)
    }

    /// Time for CONNECT when authentication is required.
    fn auth_timeout(&self, door: Door) -> Duration {
        let websocket = self.websocket().filter(|_| door == Door::WebSockets);
        let own = websocket.and_then(|websocket| websocket.auth_timeout);
        own.unwrap_or(self.limits().auth_timeout)
    }

    /// The TLS handshake of a client. Logs why it failed.
    pub(crate) async fn accept_tls(
        &self,
        stream: TcpStream,
        tls: &TlsOptions,
        cid: u64,
        peer: SocketAddr,
    ) -> Option<Io> {
        match timeout(tls.timeout, Encrypted::accept(stream, &tls.config)).await {
            Ok(Ok(stream)) => return Some(Io::Tls(Box::new(stream))),
            // Whoever only looks whether the port is open makes no mistake.
            Ok(Err(error))
                if matches!(
                    error.kind(),
                    ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
                ) => {}
            Ok(Err(error)) => {
                let reason = reason(&error);
                self.log_stranger(peer, cid, format_args!("TLS handshake error: {reason}"));
            }
            Err(_) => self.log_stranger(peer, cid, "TLS handshake timeout"),
        }
        None
    }

    /// Remembers somebody who did not get as far as to be a client.
    pub(crate) fn turned_away(&self, cid: u64, peer: SocketAddr, reason: CloseReason) {
        let connection = Connection::new(NewConnection {
            pool: self.outbound.clone(),
            id: cid,
            kind: OriginKind::Client,
            peer,
            socket: None,
            max_pending: 0,
            tls: None,
            nonce: Box::default(),
        });
        self.note_stranger(&connection, reason);
    }
}

/// What a connection is told first.
pub(crate) struct Greeting {
    cid: u64,
    peer: SocketAddr,
    nonce: String,
    info: Box<ServerInfo>,
}

impl Greeting {
    fn new(hub: &Hub, door: Door, peer: SocketAddr) -> Greeting {
        let cid = hub.next_id();
        let wanted = hub.authenticator().nonce_required();
        let nonce = if wanted { info::nonce() } else { String::new() };
        let info = Box::new(hub.first_info(door, cid, peer.ip().to_string(), &nonce));
        Greeting {
            cid,
            peer,
            nonce,
            info,
        }
    }

    pub fn for_websocket(hub: &Hub, peer: SocketAddr) -> Greeting {
        Greeting::new(hub, Door::WebSockets, peer)
    }

    /// Says nothing of where the client is: it is not known yet.
    pub fn hide_address(&mut self) {
        self.info.client_ip.clear();
    }

    /// The client is elsewhere than it seemed.
    pub fn come_from(&mut self, peer: SocketAddr) {
        self.peer = peer;
        self.info.client_ip = peer.ip().to_string();
    }

    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    pub fn line(&self) -> Vec<u8> {
        let mut line = Vec::new();
        encode::info(&mut line, &self.info);
        line
    }
}

pub(crate) enum Io {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
    WebSocket(Greeted),
}

impl Io {
    /// Makes a client connection of it, which is in no table yet.
    pub fn into_endpoint(self, hub: &Hub, cid: u64, peer: SocketAddr, nonce: Box<str>) -> Endpoint {
        let (mut socket, mut transport, mut tls, mut cookies) = (None, None, None, None);
        match self {
            Io::Plain(stream) => socket = Some(stream),
            Io::Tls(stream) => {
                tls = Some(Box::new(stream.peer()));
                transport = Some(Transport::Tls(stream));
            }
            Io::WebSocket(greeted) => {
                tls = greeted.tls;
                cookies = Some(greeted.cookies);
                transport = Some(Transport::WebSocket(greeted.websocket));
            }
        }
        let limits = hub.limits();
        let new = NewConnection {
            pool: hub.outbound.clone(),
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
        connection.set_trait(traits::MISSES, limits.no_fast_producer_stall);
        connection.facts.lock().cookies = cookies;
        endpoint
    }
}

async fn refuse(mut stream: TcpStream, greeting: Greeting) {
    let mut line = greeting.line();
    let text = Error::MaxConnections.text().unwrap_or_default();
    encode::err(&mut line, &text);
    say_last(&mut stream, &line).await;
}

/// Tells somebody who does not become a client why.
pub(crate) async fn say_last(stream: &mut TcpStream, line: &[u8]) {
    if stream.write_all(line).await.is_ok() {
        linger::hang_up(stream).await;
    }
}

/// A client on a port with TLS: finds out who speaks first, and what. It may have been greeted
/// already.
pub(crate) async fn secure(
    hub: Arc<Hub>,
    mut stream: TcpStream,
    greeting: Greeting,
    tls: Arc<TlsOptions>,
    is_greeted: bool,
) {
    let handshake_first = match tls.handshake_first {
        _ if is_greeted => false,
        HandshakeFirst::No => false,
        HandshakeFirst::Yes => true,
        HandshakeFirst::Auto(pause) => {
            matches!(timeout(pause, speaks_tls(&stream)).await, Ok(true))
        }
    };
    if !handshake_first && !is_greeted && stream.write_all(&greeting.line()).await.is_err() {
        return;
    }
    let failed = CloseReason::TlsHandshakeError;
    let Ok(speaks_tls) = timeout(tls.timeout, speaks_tls(&stream)).await else {
        hub.turned_away(greeting.cid, greeting.peer, failed);
        return;
    };
    if !speaks_tls {
        if tls.allow_non_tls && !handshake_first {
            hub.start_client(Io::Plain(stream), greeting, false)
                .run()
                .await;
        } else {
            hub.turned_away(greeting.cid, greeting.peer, failed);
            let mut line = Vec::new();
            encode::err(&mut line, &Error::TlsRequired.text().unwrap_or_default());
            say_last(&mut stream, &line).await;
        }
        return;
    }
    if let Some(limit) = tls.connection_rate_limit
        && !hub.handshakes.allows(limit)
    {
        let mut line = Vec::new();
        let text = Error::ConnectionThrottled.text().unwrap_or_default();
        encode::err(&mut line, &text);
        say_last(&mut stream, &line).await;
        return;
    }
    match hub
        .accept_tls(stream, &tls, greeting.cid, greeting.peer)
        .await
    {
        Some(io) => Box::pin(hub.start_client(io, greeting, handshake_first).run()).await,
        None => hub.turned_away(greeting.cid, greeting.peer, failed),
    }
}

/// Why a handshake failed, in the words of who judged the certificate if that has its own.
fn reason(error: &std::io::Error) -> String {
    use rustls::{CertificateError, Error::InvalidCertificate};
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    match inner {
        Some(InvalidCertificate(CertificateError::Other(reason))) => {
            format!("invalid peer certificate: {reason}")
        }
        _ => error.to_string(),
    }
}

pub(crate) async fn speaks_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    matches!(stream.peek(&mut first).await, Ok(1) if first[0] == TLS_HANDSHAKE_BYTE)
}

/// Sets a port that was configured as 0 to the one the system chose.
pub(crate) fn learn_port(port: &AtomicU64, listener: &TcpListener) {
    if let (Ok(address), 0) = (listener.local_addr(), port.load(Ordering::Relaxed)) {
        port.store(u64::from(address.port()), Ordering::Relaxed);
    }
}
