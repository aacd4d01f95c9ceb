//! Clients behind a proxy that uses the PROXY protocol.
//!
//! The header comes before anything else that the client sends, TLS included, and may be absent.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use super::listener::{Greeting, negotiate_tls};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use wire::proxy::{self, Parsed};

use super::Clients;
use crate::{
    accept::{Io, write_and_close},
    close::error_line,
    options::HandshakeFirst,
};

/// Time for the whole header.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of reading the optional PROXY header.
#[derive(Default)]
struct Header {
    source: Option<SocketAddr>,
    /// Bytes that were read but turned out to be the client's own.
    unread: Vec<u8>,
}

/// Reads the header, if there is one, and continues as for a direct connection.
pub(crate) async fn accept(clients: Arc<Clients>, mut stream: TcpStream, mut greeting: Greeting) {
    greeting.clear_client_ip();
    let tls = clients.tls();
    let handshake_first = tls.as_ref().map(|tls| tls.handshake_first);
    let greets = match handshake_first {
        None | Some(HandshakeFirst::No) => true,
        Some(HandshakeFirst::Always) => false,
        Some(HandshakeFirst::Fallback(pause)) => {
            timeout(pause, stream.peek(&mut [0])).await.is_err()
        }
    };
    if greets && stream.write_all(&greeting.line()).await.is_err() {
        return;
    }
    let peer = greeting.peer;
    let header = match timeout(HEADER_TIMEOUT, read(&mut stream)).await {
        Ok(Ok(header)) => header,
        Ok(Err(error)) => {
            tracing::warn!(%peer, %error, "cannot read PROXY protocol header");
            return;
        }
        Err(_) => {
            tracing::debug!(%peer, "timed out reading PROXY protocol header");
            return;
        }
    };
    if let Some(source) = header.source {
        greeting.set_peer(SocketAddr::new(source.ip().to_canonical(), source.port()));
    }
    match tls {
        Some(tls) if header.unread.is_empty() => {
            negotiate_tls(clients, stream, greeting, tls, greets).await
        }
        Some(tls) if !tls.allow_non_tls || !greets => {
            // No TLS handshake begins with these bytes.
            write_and_close(&mut stream, &error_line(&wire::Error::TlsRequired)).await;
        }
        _ => {
            let driver = clients.start(Io::Plain(stream), greeting, !greets);
            driver.with_leftover(header.unread).run().await;
        }
    }
}

async fn read(stream: &mut TcpStream) -> io::Result<Header> {
    let mut header = Header::default();
    let mut first = [0];
    // The first byte of a TLS handshake must not be consumed.
    if stream.peek(&mut first).await? == 0 || !proxy::may_begin_with(first[0]) {
        return Ok(header);
    }
    loop {
        match proxy::parse(&header.unread).map_err(io::Error::other)? {
            Parsed::Incomplete { more } => {
                let mut missing = (&mut *stream).take(more as u64);
                if missing.read_buf(&mut header.unread).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            Parsed::Absent => return Ok(header),
            Parsed::Complete { source } => {
                return Ok(Header {
                    source,
                    unread: Vec::new(),
                });
            }
        }
    }
}
