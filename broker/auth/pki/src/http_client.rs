//! HTTP client for fetching account JWTs, OCSP responses and the keys of token issuers.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, RequestBuilder, Url};
use rustls::ClientConfig;

pub use http_client::Proxies;

/// Maximum size of a response body.
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;
/// Maximum number of redirects to follow.
const MAX_REDIRECTS: usize = 5;
/// Maximum number of idle connections per host.
const MAX_IDLE: usize = 4;
/// The `User-Agent`. Some web application firewalls block requests without one.
const PRODUCT: &str = concat!("weir-server/", env!("CARGO_PKG_VERSION"));

/// An HTTP client with a timeout for each request.
pub struct HttpClient {
    for_get: Client,
    /// Follows no redirect, which would turn a POST into a GET.
    for_post: Client,
    timeout: Duration,
    proxies: Option<Proxies>,
}

/// The body of a POST request.
pub struct Body<'a> {
    pub bytes: &'a [u8],
    pub content_type: &'a str,
    /// The expected content type of the response.
    pub accept: &'a str,
}

impl HttpClient {
    /// Connects directly, and follows the redirects of GET requests.
    pub fn new(tls: ClientConfig, timeout: Duration) -> HttpClient {
        let following = http_client::builder(tls.clone()).redirect(Policy::limited(MAX_REDIRECTS));
        HttpClient {
            for_get: build(following),
            for_post: build(http_client::builder(tls)),
            timeout,
            proxies: None,
        }
    }

    /// Connects through `proxies`, and treats a redirect as a failure, since it could lead to plain HTTP.
    pub fn for_issuer(tls: ClientConfig, timeout: Duration, proxies: Proxies) -> HttpClient {
        let client = build(http_client::builder(tls).proxy(proxies.clone().into()));
        HttpClient {
            for_get: client.clone(),
            for_post: client,
            timeout,
            proxies: Some(proxies),
        }
    }

    /// Sends a GET request and returns the response body.
    pub async fn get(&self, url: &str) -> anyhow::Result<Bytes> {
        self.send(url, |url| self.for_get.get(url)).await
    }

    /// Sends a POST request and returns the response body.
    pub async fn post(&self, url: &str, body: &Body<'_>) -> anyhow::Result<Bytes> {
        let request = |url: Url| {
            self.for_post
                .post(url)
                .header(CONTENT_TYPE, body.content_type)
                .header(ACCEPT, body.accept)
                .body(body.bytes.to_vec())
        };
        self.send(url, request).await
    }

    async fn send(
        &self,
        url: &str,
        request: impl FnOnce(Url) -> RequestBuilder,
    ) -> anyhow::Result<Bytes> {
        // An invalid URL is not shown, because its password cannot be masked.
        let url = Url::parse(url).context("could not fetch an invalid URL")?;
        let result = tokio::time::timeout(self.timeout, fetch(request(url.clone()))).await;
        let result = result.context("request timed out").flatten();
        let route = match &self.proxies {
            Some(proxies) if proxies.applies_to(&url) => {
                " through the proxy (add the host to NO_PROXY to connect directly)"
            }
            _ => "",
        };
        result.with_context(|| format!("could not fetch <{:?}>{route}", redacted(url)))
    }
}

fn build(builder: ClientBuilder) -> Client {
    builder
        .user_agent(PRODUCT)
        .pool_max_idle_per_host(MAX_IDLE)
        .build()
        .expect("reqwest accepts a configuration of rustls")
}

async fn fetch(request: RequestBuilder) -> anyhow::Result<Bytes> {
    let response = request.send().await.map_err(reqwest::Error::without_url)?;
    ensure!(response.status().is_success(), "{}", response.status());
    let body = http_client::read_body(response, MAX_RESPONSE_BYTES).await;
    body.map_err(|error| anyhow!(error))
}

/// The URL with its password masked.
fn redacted(mut url: Url) -> String {
    if url.password().is_some() {
        url.set_password(Some("xxxxx"))
            .expect("a URL with a password can have another");
    }
    url.into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use tokio::net::TcpListener;

    use super::*;

    use crate::testing::{http_response, serve};

    fn new_client(timeout: Duration) -> HttpClient {
        HttpClient::new(crate::tls::with_system_roots(), timeout)
    }

    #[tokio::test]
    async fn get_and_post_with_redirects_and_credentials() {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = requests.clone();
        let server = serve(move |request| {
            let request = String::from_utf8_lossy(request).into_owned();
            let response = match request.split(' ').nth(1) {
                Some("/a") => http_response("302 Found\r\nlocation: /b", b""),
                Some("/b") => http_response("200 OK", b"here"),
                Some("/") => http_response("200 OK", b"answered"),
                _ => http_response("404 Not Found", b"nothing"),
            };
            recorded.lock().push(request);
            response
        })
        .await;
        let client = new_client(Duration::from_secs(10));
        let found = client.get(&format!("http://me:p%40ss@{server}/a")).await;
        assert_eq!(found.unwrap(), "here");
        let body = Body {
            bytes: b"question",
            content_type: "a/b",
            accept: "c/d",
        };
        let posted = client.post(&format!("http://{server}/"), &body).await;
        assert_eq!(posted.unwrap(), "answered");
        let missing = client.get(&format!("http://me:secret@{server}/c")).await;
        let error = format!("{:#}", missing.unwrap_err());
        assert!(
            error.contains("404") && error.contains("me:xxxxx@"),
            "{error}"
        );
        let requests = requests.lock();
        // `me:p@ss`.
        assert!(requests[0].starts_with("GET /a ") && requests[0].contains("Basic bWU6cEBzcw=="));
        assert!(requests[1].starts_with("GET /b "));
        assert!(requests[2].starts_with("POST / ") && requests[2].contains("a/b"));
        assert!(requests[2].ends_with("question"));
        for request in requests.iter() {
            assert!(
                request.contains("\r\nuser-agent: weir-server/"),
                "{request}"
            );
        }
    }

    #[tokio::test]
    async fn redirects_are_limited_and_only_followed_by_direct_gets() {
        let requests = Arc::new(Mutex::new(0));
        let counted = requests.clone();
        let server = serve(move |_| {
            *counted.lock() += 1;
            http_response("302 Found\r\nlocation: /again", b"")
        })
        .await;
        let url = format!("http://{server}/");
        let count = || std::mem::take(&mut *requests.lock());
        let timeout = Duration::from_secs(10);

        let client = new_client(timeout);
        let error = format!("{:#}", client.get(&url).await.unwrap_err());
        assert!(error.contains("too many redirects"), "{error}");
        assert_eq!(count(), 1 + MAX_REDIRECTS);

        let body = Body {
            bytes: b"question",
            content_type: "a/b",
            accept: "c/d",
        };
        assert!(client.post(&url, &body).await.is_err());
        assert_eq!(count(), 1);

        let tls = crate::tls::with_system_roots();
        let client = HttpClient::for_issuer(tls, timeout, Proxies::new(|_| None));
        let error = format!("{:#}", client.get(&url).await.unwrap_err());
        assert!(error.contains("302 Found"), "{error}");
        assert_eq!(count(), 1);
    }

    #[tokio::test]
    async fn responses_are_bounded_in_time_and_size() {
        let long = vec![b'x'; MAX_RESPONSE_BYTES + 1];
        let server = serve(move |_| http_response("200 OK", &long)).await;
        let url = format!("http://{server}/");
        assert!(new_client(Duration::from_secs(10)).get(&url).await.is_err());
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", silent.local_addr().unwrap());
        let error = new_client(Duration::from_millis(50))
            .get(&url)
            .await
            .unwrap_err();
        assert!(format!("{error:#}").contains("timed out"));
    }
}
