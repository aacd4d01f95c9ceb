//! `/metrics` for Prometheus, `/healthz` and `/readyz` for the kubelet.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

use crate::context::Context;
use crate::stop::Stop;

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

const BACKLOG: i32 = 1024;

/// Listens on an address. `0.0.0.0` covers IPv6 too where the host has it, because the kubelet probes the pod's first
/// address, whatever its family.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    bind(dual_stack(address)).or_else(|_| bind(address))
}

fn dual_stack(address: SocketAddr) -> SocketAddr {
    match address.ip() == Ipv4Addr::UNSPECIFIED {
        true => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
        false => address,
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[derive(Clone)]
pub struct Pages {
    context: Arc<Context>,
    ready: Arc<AtomicBool>,
}

impl Pages {
    pub fn new(context: Arc<Context>) -> Pages {
        let ready = Arc::new(AtomicBool::new(false));
        Pages { context, ready }
    }

    /// Sets the readiness. The operator is ready both as the leader and while it waits for the Lease.
    pub fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Relaxed);
    }

    /// Serves the pages until `stop`.
    pub async fn serve(self, listener: TcpListener, stop: Stop) -> std::io::Result<()> {
        let router = Router::new()
            .route("/metrics", get(metrics))
            // A response shows that the process's tasks are running. An unreachable API server is no reason for a restart.
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(ready))
            .with_state(self);
        axum::serve(listener, router)
            .with_graceful_shutdown(stop.wait())
            .await
    }
}

async fn metrics(State(pages): State<Pages>) -> Response {
    match pages.context.metrics.render() {
        Ok(text) => ([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

async fn ready(State(pages): State<Pages>) -> (StatusCode, &'static str) {
    match pages.ready.load(Ordering::Relaxed) {
        true => (StatusCode::OK, "ok\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_wildcard_address_is_widened_to_ipv6() {
        let address = |text: &str| text.parse::<SocketAddr>().expect("an address");
        assert_eq!(dual_stack(address("0.0.0.0:8080")), address("[::]:8080"));
        let listener = listen(address("127.0.0.1:0")).expect("a port");
        let bound = listener.local_addr().expect("an address");
        assert_eq!(bound.ip(), Ipv4Addr::LOCALHOST);
    }
}
