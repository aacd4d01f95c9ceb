//! Route connection setup: dialling, accepting, TLS and compression.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use routing::{
    connection::{Connection, NewConnection, traits},
    delivery::OriginKind,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_rustls::rustls::pki_types::ServerName;
use wire::{ConnectOptions, Error, route::encode};

use super::{
    Routes,
    info::{PeerInfo, info_line},
    nats_server, peer,
    pool::Assignment,
    session::{Role, RouteSession},
};
use crate::{
    accept::record_bound_port,
    close,
    compressed::{Compressed, CurrentLevel},
    drive::{Driver, Endpoint},
    encrypted::{Encrypted, is_plain_text},
    link::refused,
    options::ClusterOptions,
    shared::Phase,
    stream::{AsyncStream, Tcp},
    transport::Transport,
};

/// Pending bytes for a peer at which the route is overloaded.
const PENDING_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Longest line a server may send before its route exists.
const LINE_MAX_BYTES: usize = 1024 * 1024;
/// Bytes read at once while looking for that line.
const READ_BYTES: usize = 4096;

/// A connection to another server that has not become a route yet.
pub(super) struct Opened {
    io: Io,
    pub peer: SocketAddr,
    pub info: PeerInfo,
    /// The line of `info`, and whatever was read after it.
    greeting: Vec<u8>,
}

pub(super) enum Io {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

impl Io {
    /// The peer's certificate chain, leaf first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        match self {
            Io::Plain(_) => Vec::new(),
            Io::Tls(stream) => stream.peer().certificates,
        }
    }

    pub fn into_stream(self) -> Box<dyn AsyncStream> {
        match self {
            Io::Plain(stream) => Box::new(Tcp::new(stream)),
            Io::Tls(stream) => stream,
        }
    }

    fn stream(&mut self) -> &mut dyn AsyncStream {
        match self {
            Io::Plain(stream) => stream,
            Io::Tls(stream) => &mut **stream,
        }
    }

    /// Reads until `buffer` starts with a whole line, and returns its length including the terminator.
    async fn read_line(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        loop {
            if let Some(end) = memchr::memchr(b'\n', buffer) {
                return Ok(end + 1);
            }
            if buffer.len() > LINE_MAX_BYTES {
                return Err(refused("INFO line is too long"));
            }
            buffer.reserve(READ_BYTES);
            if self.stream().read_buf(buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream().write_all(bytes).await?;
        self.stream().flush().await
    }
}

impl Opened {
    /// Reads the INFO with which the other server begins.
    async fn read(mut io: Io, peer: SocketAddr) -> io::Result<Opened> {
        let mut greeting = Vec::new();
        let line_len = io.read_line(&mut greeting).await?;
        let json = greeting[..line_len].trim_ascii().strip_prefix(b"INFO ");
        Ok(Opened {
            info: PeerInfo::parse(json.unwrap_or_default(), peer)?,
            io,
            peer,
            greeting,
        })
    }

    /// Fails unless this is the given server. Its address may have passed to another one while its route is still open.
    pub fn require_server(self, server_id: &str) -> io::Result<Opened> {
        match self.info.server_id == server_id {
            true => Ok(self),
            false => Err(io::Error::other(
                "a different server responded at this address",
            )),
        }
    }

    pub fn into_stream(self) -> Box<dyn AsyncStream> {
        self.io.into_stream()
    }

    /// Closes the connection with an error, so that both servers log it.
    pub async fn refuse(mut self, text: String) -> io::Error {
        let mut line = Vec::new();
        wire::encode::err(&mut line, &text);
        // The line fits in the socket's buffer, and the other server may be gone already.
        let _ = self.io.write(&line).await;
        io::Error::new(io::ErrorKind::PermissionDenied, text)
    }
}

/// The host of `host:port`, as certificates name it.
pub(super) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

impl Routes {
    /// Connects to a cluster port, starts TLS if that is configured, and reads the server's INFO. The server's
    /// certificate must be valid for `host`. Times out after `auth_timeout`.
    pub(super) async fn open(&self, address: &str, host: &str) -> io::Result<Opened> {
        let Some(cluster) = self.options() else {
            let text = "cannot connect to a peer: no cluster is configured";
            return Err(io::Error::other(text));
        };
        let opened = open(&cluster, address, host).await?;
        if !self.admit_to_cluster(&opened.info) {
            let theirs = &opened.info.cluster;
            let text = format!("{address} belongs to a different cluster: {theirs:?}");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        if self.refuses_jetstream_of(&opened.info) {
            let text = "it is a nats-server with JetStream";
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, text));
        }
        Ok(opened)
    }
}

async fn open(cluster: &ClusterOptions, address: &str, host: &str) -> io::Result<Opened> {
    let deadline = Instant::now() + cluster.configured.auth_timeout();
    let stream = timeout_at(deadline, TcpStream::connect(address)).await??;
    let _ = stream.set_nodelay(true);
    let peer = stream.peer_addr()?;
    let Some(tls) = &cluster.tls else {
        let opened = timeout_at(deadline, Opened::read(Io::Plain(stream), peer)).await;
        let opened = opened.map_err(io::Error::from).flatten();
        return opened.map_err(|error| explain_missing_info(error, address));
    };
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let handshake = Encrypted::connect(stream, &tls.client, name);
    let encrypted = match timeout_at(deadline, timeout(tls.timeout, handshake)).await?? {
        Err(error) if is_plain_text(&error) => {
            let text =
                format!("{address} has no TLS: add a tls block to its cluster configuration");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        encrypted => encrypted?,
    };
    timeout_at(deadline, Opened::read(Io::Tls(Box::new(encrypted)), peer)).await?
}

/// A server with TLS sends nothing before the handshake, so to a server without TLS it looks like one that hangs.
fn explain_missing_info(error: io::Error, address: &str) -> io::Error {
    match error.kind() {
        kind @ (io::ErrorKind::TimedOut | io::ErrorKind::UnexpectedEof) => {
            let remedy = "if it requires TLS, add a tls block to the cluster configuration";
            io::Error::new(kind, format!("{address} sent no INFO: {remedy}"))
        }
        _ => error,
    }
}

/// A connection that is about to become a route.
struct Candidate {
    io: Io,
    peer: SocketAddr,
    role: Role,
    /// The bytes already read: the first line, and those after it.
    first_line: Vec<u8>,
    early: Vec<u8>,
    /// Set if everything after the first line is compressed.
    level: Option<Arc<CurrentLevel>>,
    is_nats_server: bool,
}

impl Routes {
    /// Accepts the other servers of the cluster until shutdown.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        record_bound_port(&self.port, &listener);
        let routes = self.clone();
        self.shared
            .accept_until(Phase::Stopped, listener, move |stream, peer| {
                task_cpu::spawn("route", accept(routes.clone(), stream, peer));
            })
            .await;
    }

    /// Sends CONNECT and INFO on an outbound connection. The INFO includes the connection's assignment.
    pub(super) async fn send_connect(
        self: &Arc<Self>,
        opened: Opened,
        address: &str,
        is_configured: bool,
        assignment: Assignment,
    ) -> io::Result<Driver<RouteSession>> {
        let Some(cluster) = self.options() else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        let theirs = &opened.info.compression;
        let mode = &cluster.configured.compression;
        let is_compressed = mode.agrees_with(theirs);
        let (user, pass) = self.credentials_for(address);
        let server = &self.shared.options().server;
        let options = ConnectOptions {
            verbose: false,
            pedantic: false,
            echo: true,
            user,
            pass,
            name: server.server_name.clone(),
            server_id: server.server_id.clone(),
            cluster: cluster.name.clone(),
            headers: true,
            compress_mode: match is_compressed {
                true => mode.name().to_owned(),
                false => String::new(),
            },
            ..ConnectOptions::default()
        };
        let mut line = Vec::new();
        encode::connect(&mut line, &options);
        let json = self.info_with(Some(&assignment));
        let is_nats_server = opened.info.is_nats_server;
        if is_nats_server {
            info_line(&mut line, &json);
        }
        let mut io = opened.io;
        timeout(cluster.configured.auth_timeout(), io.write(&line)).await??;
        let driver = self.start_route(Candidate {
            io,
            peer: opened.peer,
            role: Role::Dialled {
                is_configured,
                assignment: Arc::new(assignment),
            },
            first_line: Vec::new(),
            // Without compression, nats-server sends no other INFO.
            early: if is_nats_server && !is_compressed {
                opened.greeting
            } else {
                Vec::new()
            },
            level: is_compressed.then(|| CurrentLevel::new(mode.level(theirs, None))),
            is_nats_server,
        });
        let connection = driver.connection().clone();
        if !is_nats_server {
            connection.send(json.len(), |out| info_line(out, &json));
        }
        let limit = cluster.configured.auth_timeout();
        tokio::spawn(enforce_handshake_timeout(connection, limit));
        Ok(driver)
    }

    fn start_route(self: &Arc<Self>, candidate: Candidate) -> Driver<RouteSession> {
        let io = candidate.io;
        let level = candidate.level;
        let mut leftover = candidate.first_line;
        let encrypted = match &io {
            Io::Plain(_) => None,
            Io::Tls(stream) => Some(Box::new(stream.peer())),
        };
        if level.is_none() {
            leftover.extend_from_slice(&candidate.early);
        }
        let (socket, transport) = match (io, &level) {
            (io, Some(level)) => {
                let framed = match candidate.is_nats_server {
                    true => Compressed::s2,
                    false => Compressed::new,
                };
                let compressed = framed(io.into_stream(), &candidate.early, level.clone());
                (None, Some(Transport::Compressed(Box::new(compressed))))
            }
            (Io::Plain(stream), None) => (Some(stream), None),
            (Io::Tls(stream), None) => (None, Some(Transport::Tls(stream))),
        };
        let new = NewConnection {
            memory: self.shared.server_share.clone(),
            id: self.router.next_id(),
            kind: OriginKind::Route,
            peer: candidate.peer,
            socket: None,
            max_pending: PENDING_BYTES_MAX,
            tls: encrypted,
            nonce: Box::default(),
        };
        let endpoint = Endpoint::new(new, socket, transport);
        let connection = endpoint.connection.clone();
        let session = RouteSession::new(self.clone(), connection, candidate.role, level);
        Driver::new(endpoint, session, &self.shared).with_leftover(leftover)
    }

    /// The compression level for a connection that begins with this line, if the peer requests compression.
    fn level_for(&self, first_line: &[u8]) -> Option<Arc<CurrentLevel>> {
        let json = first_line.strip_prefix(b"CONNECT ")?.trim_ascii();
        let theirs = ConnectOptions::parse(json).ok()?.compress_mode;
        let cluster = self.options()?;
        (!theirs.is_empty())
            .then(|| CurrentLevel::new(cluster.configured.compression.level(&theirs, None)))
    }

    /// The compression level for a connection to nats-server, from the INFO at the start of `early`. That INFO is
    /// removed if it only negotiates compression.
    fn level_for_nats_server(
        &self,
        early: &mut Vec<u8>,
        line_len: usize,
    ) -> Option<Arc<CurrentLevel>> {
        let theirs = nats_server::compression_in(&early[..line_len])?;
        let cluster = self
            .options()
            .filter(|cluster| cluster.configured.compression.agrees_with(&theirs))?;
        early.drain(..line_len);
        Some(CurrentLevel::new(
            cluster.configured.compression.level(&theirs, None),
        ))
    }
}

/// Serves an inbound connection on the cluster port. The peer is not authenticated yet.
async fn accept(routes: Arc<Routes>, stream: TcpStream, peer: SocketAddr) {
    let limit = routes
        .options()
        .map_or(Duration::ZERO, |cluster| cluster.configured.auth_timeout());
    let deadline = Instant::now() + limit;
    match read_first_line(&routes, stream, limit).await {
        Ok((io, buffer, line_len)) if buffer.starts_with(peer::VERB) => {
            routes.accept_peer_stream(&buffer, line_len, io, peer).await;
        }
        Ok((mut io, mut first_line, line_len)) => {
            let mut early = first_line.split_off(line_len);
            let is_nats_server = nats_server::is_its_connect(&first_line);
            let level = match is_nats_server {
                true => match timeout_at(deadline, io.read_line(&mut early)).await {
                    Ok(Ok(line_len)) => routes.level_for_nats_server(&mut early, line_len),
                    // It has a route to this server already.
                    _ => return,
                },
                false => routes.level_for(&first_line),
            };
            let owes_info = is_nats_server && level.is_some();
            let driver = routes.start_route(Candidate {
                io,
                peer,
                role: Role::Accepted,
                first_line,
                early,
                level,
                is_nats_server,
            });
            let connection = driver.connection().clone();
            if owes_info {
                routes.send_info(&connection);
            }
            tokio::spawn(enforce_handshake_timeout(connection, limit));
            driver.run().await;
        }
        Err(error) => tracing::debug!(%peer, %error, "route handshake failed"),
    }
}

/// Greets a peer and reads until its first line is complete. A peer that exceeds `limit` is sent an error.
async fn read_first_line(
    routes: &Routes,
    stream: TcpStream,
    limit: Duration,
) -> io::Result<(Io, Vec<u8>, usize)> {
    let started = Instant::now();
    let mut io = timeout(limit, greet(routes, stream)).await??;
    let mut buffer = Vec::new();
    let remaining = limit.saturating_sub(started.elapsed());
    let Ok(line_len) = timeout(remaining, io.read_line(&mut buffer)).await else {
        let line = close::error_line(&Error::AuthenticationTimeout);
        timeout(limit, io.write(&line)).await??;
        return Err(io::ErrorKind::TimedOut.into());
    };
    Ok((io, buffer, line_len?))
}

/// Starts TLS if that is configured, and sends INFO.
async fn greet(routes: &Routes, stream: TcpStream) -> io::Result<Io> {
    let mut line = Vec::new();
    info_line(&mut line, &routes.info());
    let mut io = match routes.options().and_then(|cluster| cluster.tls.clone()) {
        Some(tls) => {
            let handshake = Encrypted::accept(stream, &tls.server, &routes.shared.server_share);
            Io::Tls(Box::new(handshake.await?))
        }
        None => Io::Plain(stream),
    };
    io.write(&line).await?;
    Ok(io)
}

/// Closes a route whose peer does not complete the handshake within `limit`.
async fn enforce_handshake_timeout(connection: Arc<Connection>, limit: Duration) {
    sleep(limit).await;
    if !connection.has_trait(traits::INTRODUCED) {
        close::fail(&connection, Error::AuthenticationTimeout);
    }
}
