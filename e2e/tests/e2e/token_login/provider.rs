//! The HTTPS endpoints of an OpenID Connect provider, on loopback.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use rustls::ServerConfig;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Serves until the test's runtime ends.
pub struct Provider {
    pub url: String,
    pub address: SocketAddr,
    /// Its certificate, in PEM.
    pub ca: String,
    /// `None` during an outage.
    jwks: Mutex<Option<String>>,
    fetches: AtomicUsize,
}

impl Provider {
    pub async fn start(jwks: String) -> Arc<Provider> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        Provider::serve(listener, "127.0.0.1", format!("https://{address}"), jwks)
    }

    /// Starts a provider whose URL names `host`, so that only a proxy that knows its address can reach it.
    pub async fn start_as(host: &str, jwks: String) -> Arc<Provider> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        Provider::serve(listener, host, format!("https://{host}"), jwks)
    }

    fn serve(listener: TcpListener, host: &str, url: String, jwks: String) -> Arc<Provider> {
        let own = rcgen::generate_simple_self_signed([host.to_owned()]).expect("a certificate");
        let provider = Arc::new(Provider {
            url,
            address: listener.local_addr().expect("an address"),
            ca: own.cert.pem(),
            jwks: Mutex::new(Some(jwks)),
            fetches: AtomicUsize::new(0),
        });
        let key = own.signing_key.serialize_der().try_into().expect("a key");
        let config = ServerConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key);
        let tls = TlsAcceptor::from(Arc::new(config.expect("a configuration")));
        let serving = provider.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serving.clone().respond(tls.clone(), socket));
            }
        });
        provider
    }

    pub fn publish(&self, jwks: Option<String>) {
        *self.jwks.lock() = jwks;
    }

    /// How often the key set was requested.
    pub fn fetches(&self) -> usize {
        self.fetches.load(Ordering::Relaxed)
    }

    async fn respond(self: Arc<Self>, tls: TlsAcceptor, socket: TcpStream) -> std::io::Result<()> {
        let mut stream = BufReader::new(tls.accept(socket).await?);
        let mut request = String::new();
        while stream.read_line(&mut request).await? > 2 {}
        let body = match request.split(' ').nth(1) {
            Some("/.well-known/openid-configuration") => Some(
                json!({"issuer": self.url, "jwks_uri": format!("{}/keys", self.url)}).to_string(),
            ),
            Some("/keys") => {
                self.fetches.fetch_add(1, Ordering::Relaxed);
                self.jwks.lock().clone()
            }
            _ => None,
        };
        let status = body
            .as_ref()
            .map_or("503 Service Unavailable", |_| "200 OK");
        let body = body.unwrap_or_default();
        let response = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    }
}
