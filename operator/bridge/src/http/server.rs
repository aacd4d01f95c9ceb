//! An HTTP/1.1 server with limits on connections and idle time.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::endpoint::{PEER_TIMEOUT, within};

const MAX_CONNECTIONS: usize = 1024;
const MAX_HEAD_BYTES: usize = 32 << 10;
/// Also ends an idle keep-alive connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(65);
/// After a failed accept, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub enum Transport {
    Plain,
    Tls(Arc<ServerConfig>),
    /// The certificate is missing.
    Closed,
}

/// Serves in the background. `transport` is asked for each connection.
pub async fn start(
    address: SocketAddr,
    router: Router,
    transport: impl Fn() -> Transport + Send + 'static,
) -> Result<()> {
    let listener = match TcpListener::bind(address).await {
        // A machine without IPv6.
        Err(_) if address.is_ipv6() && address.ip().is_unspecified() => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        result => result,
    };
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    tracing::info!("listening on {}", listener.local_addr()?);
    let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    tokio::spawn(async move {
        while let Ok(permit) = connections.clone().acquire_owned().await {
            let Ok((socket, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let (router, transport) = (router.clone(), transport());
            tokio::spawn(async move {
                let _permit = permit;
                socket.set_nodelay(true)?;
                match transport {
                    Transport::Plain => serve(socket, router).await,
                    Transport::Tls(config) => {
                        serve(
                            within(PEER_TIMEOUT, TlsAcceptor::from(config).accept(socket)).await?,
                            router,
                        )
                        .await
                    }
                    Transport::Closed => Ok(()),
                }
            });
        }
    });
    Ok(())
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, router: Router) -> Result<()> {
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .title_case_headers(true);
    Ok(server
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await?)
}
