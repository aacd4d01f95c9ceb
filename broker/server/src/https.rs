//! Monitoring over HTTPS.

use std::collections::BTreeSet;
use std::future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use arc_swap::ArcSwap;
use monitor::Listener;
use pki::tls;
use rustls::ServerConfig;
use settings::options::Tls;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Limit on concurrent handshakes; further connections wait.
const MAX_HANDSHAKES: usize = 64;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The current certificates of the client port. Monitoring clients need no certificate.
pub type Certificates = Arc<ArcSwap<ServerConfig>>;

pub fn config(configured: Option<&Tls>) -> anyhow::Result<Arc<ServerConfig>> {
    let configured = configured.context("TLS cert and key required for HTTPS: add a tls block")?;
    tls::server(&Tls {
        verify: false,
        verify_and_map: false,
        pinned_certs: BTreeSet::new(),
        ..configured.clone()
    })
}

/// Yields connections that have finished their handshake, so that a slow handshake blocks no other client.
pub struct HttpsListener {
    address: SocketAddr,
    ready: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
}

impl HttpsListener {
    pub fn new(listener: TcpListener, certificates: Certificates) -> io::Result<HttpsListener> {
        let address = listener.local_addr()?;
        let (sender, ready) = mpsc::channel(MAX_HANDSHAKES);
        task_cpu::spawn("monitor", accept_handshakes(listener, certificates, sender));
        Ok(HttpsListener { address, ready })
    }
}

async fn accept_handshakes(
    mut listener: TcpListener,
    certificates: Certificates,
    ready: mpsc::Sender<(TlsStream<TcpStream>, SocketAddr)>,
) {
    let slots = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    loop {
        let (stream, peer) = tokio::select! {
            accepted = Listener::accept(&mut listener) => accepted,
            () = ready.closed() => return,
        };
        let Ok(slot) = slots.clone().acquire_owned().await else {
            return;
        };
        let acceptor = TlsAcceptor::from(certificates.load_full());
        let ready = ready.clone();
        task_cpu::spawn("monitor", async move {
            match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
                // The receiver is gone once the service has stopped.
                Ok(Ok(stream)) => drop(ready.send((stream, peer)).await),
                Ok(Err(error)) => tracing::debug!(%peer, %error, "monitoring: TLS handshake error"),
                Err(_) => tracing::debug!(%peer, "monitoring: TLS handshake timed out"),
            }
            drop(slot);
        });
    }
}

impl Listener for HttpsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.ready.recv().await {
            Some(accepted) => accepted,
            None => future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::ServerName;
    use tokio_rustls::TlsConnector;

    use super::*;

    /// Makes a certificate for `localhost` under this name.
    fn certificate(dir: &std::path::Path, name: &str) -> Tls {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let (cert_file, key_file) = (dir.join(name), dir.join(format!("{name}.key")));
        std::fs::write(&cert_file, made.cert.pem()).unwrap();
        std::fs::write(&key_file, made.signing_key.serialize_pem()).unwrap();
        Tls {
            ca_file: Some(cert_file.clone()),
            cert_file: Some(cert_file),
            key_file: Some(key_file),
            // NATS clients must present a certificate; monitoring clients need not.
            verify: true,
            ..Tls::default()
        }
    }

    /// Whether a client that trusts only this certificate completes a handshake.
    async fn handshake_succeeds(address: SocketAddr, trusted: &Tls) -> bool {
        let trusting = Tls {
            cert_file: None,
            key_file: None,
            ..trusted.clone()
        };
        let stream = TcpStream::connect(address).await.unwrap();
        let connector = TlsConnector::from(tls::client(&trusting).unwrap());
        let name = ServerName::try_from("localhost").unwrap();
        connector.connect(name, stream).await.is_ok()
    }

    #[tokio::test]
    async fn the_current_certificate_is_served_despite_a_stalled_handshake() {
        let dir = tempfile::tempdir().unwrap();
        let (first, second) = (certificate(dir.path(), "a"), certificate(dir.path(), "b"));
        let certificates = Certificates::new(ArcSwap::new(config(Some(&first)).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut listener = HttpsListener::new(listener, certificates.clone()).unwrap();
        let address = listener.local_addr().unwrap();
        let _silent = TcpStream::connect(address).await.unwrap();
        assert!(handshake_succeeds(address, &first).await);
        listener.accept().await;
        certificates.store(config(Some(&second)).unwrap());
        assert!(handshake_succeeds(address, &second).await);
        assert!(!handshake_succeeds(address, &first).await);
        assert!(config(None).is_err());
    }
}
