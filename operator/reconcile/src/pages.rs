//! Reads the monitoring pages of a broker or bridge. Requests use HTTP/1.1, because mesh sidecars reject HTTP/1.0.

use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;
use std::time::Duration;

use http_client::roots;
use reqwest::{Client, header};
use rustls::RootCertStore;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::Secret;

/// The timeout of one request. A broker queries its peers before it reports whether it can be stopped.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The size limit of a response. The largest response, for a rebalance, lists a broker's streams.
const MAX_RESPONSE_BYTES: usize = 32 * 1024 * 1024;

/// Uses no proxy and keeps no connection, because the addresses are those of pods or of this machine.
static CLIENT: LazyLock<Client> = LazyLock::new(|| {
    http_client::builder(roots::trusting(RootCertStore::empty()))
        .pool_max_idle_per_host(0)
        .build()
        .expect("reqwest accepts a configuration of rustls")
});

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("request failed: {0}")]
    Request(String),
    #[error("request timed out after {TIMEOUT:?}")]
    Timeout,
    #[error("HTTP status {0}")]
    Status(u16),
    #[error("invalid response: {0}")]
    NotUnderstood(String),
}

/// Reads a JSON page, with a bearer token if there is one. `also` is a status code to accept besides 200.
///
/// # Errors
/// If the request fails, or the response has another status or is invalid.
pub async fn read<T: DeserializeOwned>(
    address: IpAddr,
    port: u16,
    token: Option<&Secret>,
    path: &str,
    also: u16,
) -> Result<T, Error> {
    read_at_most(
        SocketAddr::new(address, port),
        token,
        path,
        also,
        MAX_RESPONSE_BYTES,
    )
    .await
}

/// Reads a page of plain text.
///
/// # Errors
/// If the request fails, or the status is not 200.
pub async fn read_text(address: SocketAddr, path: &str) -> Result<String, Error> {
    match timeout(TIMEOUT, fetch(address, None, path, MAX_RESPONSE_BYTES))
        .await
        .map_err(|_| Error::Timeout)??
    {
        (200, body) => Ok(String::from_utf8_lossy(&body).into_owned()),
        (status, _) => Err(Error::Status(status)),
    }
}

pub(crate) async fn read_at_most<T: DeserializeOwned>(
    address: SocketAddr,
    token: Option<&Secret>,
    path: &str,
    also: u16,
    bytes: usize,
) -> Result<T, Error> {
    let (status, body) = timeout(TIMEOUT, fetch(address, token, path, bytes))
        .await
        .map_err(|_| Error::Timeout)??;
    if status != 200 && status != also {
        return Err(Error::Status(status));
    }
    serde_json::from_slice(&body).map_err(|error| Error::NotUnderstood(error.to_string()))
}

async fn fetch(
    address: SocketAddr,
    token: Option<&Secret>,
    path: &str,
    bytes: usize,
) -> Result<(u16, Vec<u8>), Error> {
    let mut request = CLIENT
        .get(format!("http://{address}{path}"))
        .header(header::ACCEPT, "application/json")
        .header(header::CONNECTION, "close");
    if let Some(token) = token {
        request = request.bearer_auth(token.expose());
    }
    let response = request.send().await;
    let response = response.map_err(|error| failed(&error.without_url()))?;
    let status = response.status().as_u16();
    let body = http_client::read_body(response, bytes).await;
    let body = body.map_err(|error| failed(&*error))?;
    Ok((status, body.into()))
}

fn failed(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::Request(http_client::with_causes(error))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Serves one response. Returns the request line and the result of `read`.
    async fn exchange(response: &'static str) -> (String, Result<Value, Error>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let serve = async {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let mut request = String::new();
            let mut reader = BufReader::new(&mut stream);
            while reader.read_line(&mut request).await.expect("a request") > 2 {}
            stream
                .write_all(response.as_bytes())
                .await
                .expect("it is sent");
            request.lines().next().unwrap_or_default().to_owned()
        };
        tokio::join!(
            serve,
            read(address.ip(), address.port(), None, "/safez", 503)
        )
    }

    #[tokio::test]
    async fn a_chunked_page_is_read_over_http_1_1() {
        let response = "HTTP/1.1 503 Service Unavailable\r\nTransfer-Encoding: chunked\r\n\r\n\
                      8\r\n{\"safe\":\r\n6\r\nfalse}\r\n0\r\n\r\n";
        let (request, page) = exchange(response).await;
        assert_eq!(request, "GET /safez HTTP/1.1");
        assert_eq!(page.expect("a page")["safe"], false);
    }

    #[tokio::test]
    async fn other_responses_are_errors() {
        let (_, missing) = exchange("HTTP/1.1 404 Not Found\r\n\r\n").await;
        assert!(matches!(missing, Err(Error::Status(404))));
        let (_, not_http) = exchange("INFO {}\r\n\r\n").await;
        assert!(matches!(not_http, Err(Error::Request(_))));
    }
}
