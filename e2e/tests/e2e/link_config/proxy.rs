//! A remote behind an HTTPS proxy.

use std::sync::Arc;

use e2e::free_port;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::credentials::Authority;
use super::{RELOADED, Site, crosses, reload, remote};

/// The name resolves nowhere, so only the proxy can reach the hub.
const HUB: &str = "hub.test:443";

async fn tunnel(socket: TcpStream, acceptor: TlsAcceptor, port: u16) -> std::io::Result<()> {
    let mut near = BufReader::new(acceptor.accept(socket).await?);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && near.read_line(&mut head).await? > 0 {}
    if !head.starts_with(&format!("CONNECT {HUB} ")) || !head.contains("Basic dTpw") {
        near.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
            .await?;
        return near.shutdown().await;
    }
    near.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    let mut far = TcpStream::connect(("127.0.0.1", port)).await?;
    tokio::io::copy_bidirectional(&mut near, &mut far)
        .await
        .map(drop)
}

#[tokio::test]
async fn a_secure_websocket_remote_passes_an_https_proxy() {
    let (site, port) = (Site::new(), free_port());
    let dir = site.0.path();
    let authority = Authority::new(dir);
    let files = authority.issue("hub", "hub.test");
    let config = format!(
        "leafnodes {{ listen: '127.0.0.1:-1' }}\n\
         websocket {{ listen: '127.0.0.1:{port}', tls {{ {files}, timeout: 30 }} }}"
    );
    let hub = site.broker("hub", &config).await;

    authority.issue("proxy", "proxy.test");
    let certificate = CertificateDer::from_pem_file(dir.join("proxy.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("proxy.key")).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = rustls::ServerConfig::builder_with_provider(provider);
    let tls = tls.with_safe_default_protocol_versions().unwrap();
    let tls = tls
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key);
    let acceptor = TlsAcceptor::from(Arc::new(tls.unwrap()));
    let listener = TcpListener::bind(("127.0.0.1", free_port())).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(tunnel(socket, acceptor.clone(), port));
        }
    });

    let tls = format!("tls {{ ca_file: {:?}, timeout: 30 }}", dir.join("ca.pem"));
    let config = |password: &str| {
        let proxy = format!("url: 'https://{address}', username: u, password: {password}, {tls}");
        remote(
            &format!("wss://{HUB}"),
            &format!("{tls}\nproxy {{ {proxy} }}"),
        )
    };
    let mut leaf = site.broker("leaf", &config("wrong")).await;
    leaf.logs("proxy CONNECT failed: HTTP 407").await;
    reload(&mut leaf, &config("p"), RELOADED).await;
    crosses(&leaf.client().await, &hub.client().await).await;
}
