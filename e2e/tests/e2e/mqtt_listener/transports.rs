//! MQTT 3.1.1 clients over TLS and WebSocket.

use std::io;
use std::path::Path;
use std::sync::Arc;

use e2e::mqtt::{Client, Connect, Packet, Version};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Shorter than any packet that the tests send, so that each spans frames.
const FRAME_BYTES: usize = 3;
const BINARY_FRAME: u8 = 0x82;

/// Sends CONNECT. Returns the CONNACK's return code, unless the connection is closed without one.
pub async fn greet(client: &mut Client, client_id: &str) -> Option<u8> {
    client
        .send(Connect::new(client.version, client_id).encode())
        .await;
    match client.next().await? {
        Packet::ConnAck(answer) => Some(answer.reason),
        other => panic!("the first packet is {other:?}"),
    }
}

/// Trusts the CA in `dir`, and presents the certificate `stem` from there.
pub async fn tls(port: u16, dir: &Path, server: &str, stem: Option<&str>) -> Option<Client> {
    let certificate = |stem: &str| {
        CertificateDer::from_pem_file(dir.join(stem).with_extension("pem")).expect("a certificate")
    };
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca")).expect("a CA");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has them")
        .with_root_certificates(roots);
    let config = match stem {
        None => config.with_no_client_auth(),
        Some(stem) => {
            let key = PrivateKeyDer::from_pem_file(dir.join(stem).with_extension("key"));
            let config = config.with_client_auth_cert(vec![certificate(stem)], key.expect("a key"));
            config.expect("they match")
        }
    };
    let socket = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let name = ServerName::try_from(server.to_owned()).expect("a DNS name");
    let stream = TlsConnector::from(Arc::new(config)).connect(name, socket);
    Some(Client::over(stream.await.ok()?, Version::V311))
}

/// Upgrades at `/mqtt`. Also returns the head of the server's response.
pub async fn websocket(port: u16) -> (Client, String) {
    let mut socket = TcpStream::connect(("127.0.0.1", port))
        .await
        .expect("it listens");
    socket.set_nodelay(true).expect("TCP has the option");
    let request = "GET /mqtt HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
        Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Protocol: mqtt\r\n\r\n";
    socket
        .write_all(request.as_bytes())
        .await
        .expect("it reads");
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(socket.read_u8().await.expect("a response").into());
    }
    let (near, far) = tokio::io::duplex(4096);
    let (from_client, to_client) = tokio::io::split(far);
    let (from_server, to_server) = socket.into_split();
    tokio::spawn(frame(from_client, to_server));
    tokio::spawn(unframe(from_server, to_client));
    (Client::over(near, Version::V311), head)
}

async fn frame(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    const MASK: u8 = 0x5A;
    let mut bytes = [0; FRAME_BYTES];
    while let count @ 1.. = from.read(&mut bytes).await? {
        let mut frame = vec![BINARY_FRAME, 0x80 | count as u8, MASK, MASK, MASK, MASK];
        frame.extend(bytes[..count].iter().map(|byte| byte ^ MASK));
        to.write_all(&frame).await?;
    }
    Ok(())
}

/// Passes on short binary frames, and ends at anything else.
async fn unframe(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    while let [BINARY_FRAME, length @ ..126] = from.read_u16().await?.to_be_bytes() {
        let mut payload = vec![0; length.into()];
        from.read_exact(&mut payload).await?;
        to.write_all(&payload).await?;
    }
    to.shutdown().await
}
