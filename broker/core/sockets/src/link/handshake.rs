//! A leafnode or gateway connection before its session starts: lines are read and written one at a time, and layers
//! are added in between.

use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use routing::{
    connection::{NewConnection, PeerTls, traits},
    delivery::OriginKind,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{ServerConfig, pki_types::ServerName},
};
use websocket::client::{Answer, Request};
use wire::{ServerInfo, encode};

use super::{peer_error, refused};

use crate::{
    address::host_and_port,
    compressed::{Compressed, CurrentLevel},
    drive::Endpoint,
    encrypted::{self, Encrypted},
    options::ClientTls,
    shared::Shared,
    stream::{AsyncStream, Tcp},
    transport::Transport,
    websocket::{Masking, Parameters, Upgraded, WebSocket},
};

/// Longest line or HTTP head before the session starts.
const LINE_BYTES_MAX: usize = 256 * 1024;
const READ_BYTES: usize = 2048;

enum Stream {
    Plain(TcpStream),
    Layered(Transport),
}

impl Stream {
    fn boxed(self) -> Box<dyn AsyncStream> {
        match self {
            Stream::Plain(socket) => Box::new(Tcp::new(socket)),
            Stream::Layered(transport) => Box::new(transport),
        }
    }

    fn io(&mut self) -> &mut dyn AsyncStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Layered(transport) => transport,
        }
    }
}

pub(crate) struct Handshake {
    stream: Stream,
    /// Read from the stream, and not used yet.
    pub(super) unread: Vec<u8>,
    pub peer: SocketAddr,
    pub tls: Option<Box<PeerTls>>,
    pub is_websocket: bool,
    /// WebSocket compression is already in use.
    pub is_deflated: bool,
    /// A first estimate, until a ping measures it.
    pub round_trip: Option<Duration>,
}

/// Runs `step` with a timeout. `what` names the step in the timeout error.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    what: &str,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let timed_out = |_| io::Error::new(ErrorKind::TimedOut, format!("{what} timed out"));
    timeout(limit, step).await.map_err(timed_out)?
}

impl Handshake {
    pub fn new(socket: TcpStream, peer: SocketAddr) -> Handshake {
        Handshake::on(Stream::Plain(socket), peer)
    }

    pub fn over_websocket(upgraded: Upgraded, peer: SocketAddr) -> Handshake {
        let is_deflated = upgraded.websocket.is_compressed();
        Handshake {
            tls: upgraded.tls,
            is_websocket: true,
            is_deflated,
            ..Handshake::on(
                Stream::Layered(Transport::WebSocket(upgraded.websocket)),
                peer,
            )
        }
    }

    fn on(stream: Stream, peer: SocketAddr) -> Handshake {
        Handshake {
            stream,
            unread: Vec::new(),
            peer,
            tls: None,
            is_websocket: false,
            is_deflated: false,
            round_trip: None,
        }
    }

    /// Connects to one of a host's addresses. `limit` applies to each attempt.
    pub async fn dial(host: &str, port: u16, limit: Duration) -> io::Result<Handshake> {
        use rand::seq::SliceRandom;
        let address = host_and_port(host, port);
        let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host(address).await?.collect();
        addresses.shuffle(&mut rand::rng());
        let mut failure = io::Error::new(ErrorKind::NotFound, "the host has no address");
        for address in addresses {
            let started = Instant::now();
            match with_timeout(limit, "connecting", TcpStream::connect(address)).await {
                Ok(socket) => {
                    let _ = socket.set_nodelay(true);
                    return Ok(Handshake {
                        round_trip: Some(started.elapsed()),
                        ..Handshake::new(socket, address)
                    });
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Whether the peer sends anything within `limit`. The input is not consumed.
    pub async fn has_input_within(&mut self, limit: Duration) -> bool {
        match &self.stream {
            Stream::Plain(socket) => timeout(limit, socket.peek(&mut [0])).await.is_ok(),
            Stream::Layered(_) => true,
        }
    }

    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.io().write_all(bytes).await?;
        self.stream.io().flush().await
    }

    pub async fn write_info(&mut self, info: &ServerInfo) -> io::Result<()> {
        let mut line = Vec::new();
        encode::info(&mut line, info);
        self.write(&line).await
    }

    pub(super) async fn read_more(&mut self) -> io::Result<()> {
        if self.unread.len() > LINE_BYTES_MAX {
            return Err(refused("maximum control line exceeded"));
        }
        self.unread.reserve(READ_BYTES);
        match self.stream.io().read_buf(&mut self.unread).await? {
            0 => Err(io::Error::new(
                ErrorKind::UnexpectedEof,
                "the remote server closed the connection",
            )),
            _ => Ok(()),
        }
    }

    /// Waits for a whole line, and takes it if it is an `INFO`.
    pub async fn read_info_if_next(&mut self) -> io::Result<Option<ServerInfo>> {
        let mut searched = 0;
        let end = loop {
            match memchr::memchr(b'\n', &self.unread[searched..]) {
                Some(end) => break searched + end,
                None => searched = self.unread.len(),
            }
            self.read_more().await?;
        };
        let Some(json) = self.unread[..end].strip_prefix(b"INFO") else {
            return Ok(None);
        };
        let info = ServerInfo::parse(json).map_err(|_| refused("malformed INFO"))?;
        self.unread.drain(..=end);
        Ok(Some(info))
    }

    pub async fn read_info(&mut self, limit: Duration) -> io::Result<ServerInfo> {
        let info = with_timeout(limit, "waiting for INFO", self.read_info_if_next()).await?;
        info.ok_or_else(|| match self.unread.strip_prefix(b"-ERR") {
            Some(text) => refused(peer_error(text)),
            None => refused("the remote server does not speak NATS on this port"),
        })
    }

    pub async fn accept_tls(
        self,
        shared: &Shared,
        config: &Arc<ServerConfig>,
        limit: Duration,
    ) -> io::Result<Handshake> {
        let Stream::Plain(socket) = self.stream else {
            return Ok(self);
        };
        let encrypted = with_timeout(
            limit,
            "TLS handshake",
            Encrypted::accept(socket, config, &shared.server_share),
        )
        .await;
        let encrypted = encrypted.map_err(tls_failed)?;
        Ok(Handshake {
            tls: Some(Box::new(encrypted.peer())),
            stream: Stream::Layered(Transport::Tls(Box::new(encrypted))),
            ..self
        })
    }

    /// Performs the client side of the TLS handshake. The server's certificate must be valid for `name`.
    pub async fn connect_tls(self, tls: &ClientTls, name: &str) -> io::Result<Handshake> {
        if !self.unread.is_empty() {
            return Err(refused(
                "TLS handshake error: the remote server does not use TLS",
            ));
        }
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let handshake = async {
            Ok(match self.stream {
                Stream::Plain(socket) => {
                    let encrypted = Encrypted::connect(socket, &tls.config, name).await?;
                    (encrypted.peer(), Transport::Tls(Box::new(encrypted)))
                }
                Stream::Layered(below) => {
                    let stream = TlsConnector::from(tls.config.clone())
                        .connect(name, below)
                        .await
                        .map_err(encrypted::describe)?;
                    (
                        encrypted::peer_of(stream.get_ref().1),
                        Transport::Tunnelled(Box::new(stream)),
                    )
                }
            })
        };
        let (peer, transport) = with_timeout(tls.timeout, "TLS handshake", handshake)
            .await
            .map_err(tls_failed)?;
        Ok(Handshake {
            tls: Some(Box::new(peer)),
            stream: Stream::Layered(transport),
            ..self
        })
    }

    pub async fn upgrade_to_websocket(
        mut self,
        request: &Request<'_>,
        max_payload: usize,
    ) -> io::Result<Handshake> {
        let (head, key) = request.head();
        self.write(head.as_bytes()).await?;
        let response = loop {
            match Answer::parse(&self.unread, &key).map_err(io::Error::other)? {
                Some(response) => break response,
                None => self.read_more().await?,
            }
        };
        let compression = request.compression && response.compression;
        let masking = match request.no_masking && response.no_masking {
            true => Masking::None,
            false => Masking::Outbound,
        };
        let parameters = Parameters::new(compression, masking, max_payload);
        let websocket = WebSocket::new(
            self.stream.boxed(),
            parameters,
            self.unread.split_off(response.consumed),
        );
        Ok(Handshake {
            stream: Stream::Layered(Transport::WebSocket(Box::new(websocket))),
            unread: Vec::new(),
            is_websocket: true,
            is_deflated: compression,
            ..self
        })
    }

    /// Everything from here on is an S2 stream, in both directions.
    pub fn compress(self, level: Arc<CurrentLevel>) -> Handshake {
        let transport = match self.stream {
            // nats-server compresses the frames, not their content.
            Stream::Layered(Transport::WebSocket(websocket)) => {
                let compressed =
                    |below| Box::new(Compressed::s2(below, b"", level)) as Box<dyn AsyncStream>;
                Transport::WebSocket(Box::new(websocket.wrap_stream(compressed)))
            }
            stream => Transport::Compressed(Box::new(Compressed::s2(
                stream.boxed(),
                &self.unread,
                level,
            ))),
        };
        Handshake {
            stream: Stream::Layered(transport),
            unread: Vec::new(),
            ..self
        }
    }

    /// Returns the connection for a session, and the bytes already read from it.
    pub fn finish(
        self,
        shared: &Shared,
        id: u64,
        kind: OriginKind,
        max_pending: usize,
        nonce: &str,
    ) -> (Endpoint, Vec<u8>) {
        let new = NewConnection {
            id,
            kind,
            peer: self.peer,
            socket: None,
            memory: shared.server_share.clone(),
            max_pending,
            tls: self.tls,
            nonce: nonce.into(),
        };
        let endpoint = match self.stream {
            Stream::Plain(socket) => Endpoint::new(new, Some(socket), None),
            Stream::Layered(transport) => Endpoint::new(new, None, Some(transport)),
        };
        let connection = &endpoint.connection;
        connection.set_trait(traits::WEBSOCKET, self.is_websocket);
        if let Some(round_trip) = self.round_trip {
            connection
                .rtt_us
                .store((round_trip.as_micros() as u64).max(1), Ordering::Relaxed);
        }
        (endpoint, self.unread)
    }
}

fn tls_failed(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("TLS handshake error: {error}"))
}
