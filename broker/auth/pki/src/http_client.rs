//! HTTP client for fetching account JWTs, OCSP responses and the keys of token issuers.

use std::time::Duration;

use anyhow::{Context, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION, USER_AGENT};
use http::{Method, Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::ClientConfig;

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
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    timeout: Duration,
    follows_redirects: bool,
}

/// The URI and credentials of a request.
#[derive(Debug, PartialEq)]
struct Target {
    uri: Uri,
    authorization: Option<String>,
}

/// The body of a POST request.
pub struct Body<'a> {
    pub bytes: &'a [u8],
    pub content_type: &'a str,
    /// The expected content type of the response.
    pub accept: &'a str,
}

impl HttpClient {
    pub fn new(tls: ClientConfig, timeout: Duration) -> HttpClient {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .build();
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(MAX_IDLE)
            .build(connector);
        HttpClient {
            client,
            timeout,
            follows_redirects: true,
        }
    }

    /// Treats a redirect as a failure.
    pub fn without_redirects(self) -> HttpClient {
        HttpClient {
            follows_redirects: false,
            ..self
        }
    }

    /// Sends a GET request and returns the response body.
    pub async fn get(&self, url: &str) -> anyhow::Result<Bytes> {
        self.send(url, None).await
    }

    /// Sends a POST request and returns the response body.
    pub async fn post(&self, url: &str, body: &Body<'_>) -> anyhow::Result<Bytes> {
        self.send(url, Some(body)).await
    }

    async fn send(&self, url: &str, body: Option<&Body<'_>>) -> anyhow::Result<Bytes> {
        let result = tokio::time::timeout(self.timeout, self.follow_redirects(url, body)).await;
        let result = result.context("request timed out").flatten();
        result.with_context(|| format!("could not fetch <{:?}>", redacted(url)))
    }

    async fn follow_redirects(&self, url: &str, body: Option<&Body<'_>>) -> anyhow::Result<Bytes> {
        let mut target = Target::parse(url)?;
        for _ in 0..=MAX_REDIRECTS {
            let response = self.client.request(target.request(body)?).await?;
            let redirect = location(&response, &target.uri);
            if let Some(redirect) = redirect.filter(|_| self.follows_redirects && body.is_none()) {
                target = Target::parse(&redirect)?;
                continue;
            }
            if !response.status().is_success() {
                bail!("{}", response.status());
            }
            let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect();
            return match body.await {
                Ok(body) => Ok(body.to_bytes()),
                Err(error) => bail!("{error}"),
            };
        }
        bail!("more than {MAX_REDIRECTS} redirects")
    }
}

impl Target {
    fn parse(url: &str) -> anyhow::Result<Target> {
        let (scheme, rest) = url.split_once("://").context("invalid URL")?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (user, host) = match authority.rsplit_once('@') {
            Some((user, host)) => (Some(user), host),
            None => (None, authority),
        };
        Ok(Target {
            uri: format!("{scheme}://{host}{path}").parse()?,
            authorization: user.map(|user| {
                let user: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
                format!("Basic {}", STANDARD.encode(user))
            }),
        })
    }

    fn request(&self, body: Option<&Body<'_>>) -> anyhow::Result<Request<Full<Bytes>>> {
        let mut request = Request::builder()
            .uri(self.uri.clone())
            .header(USER_AGENT, PRODUCT);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        Ok(match body {
            None => request.body(Full::default())?,
            Some(body) => request
                .method(Method::POST)
                .header(CONTENT_TYPE, body.content_type)
                .header(ACCEPT, body.accept)
                .body(Full::new(Bytes::copy_from_slice(body.bytes)))?,
        })
    }
}

/// The target of a redirect. An absolute path is resolved against the request's host.
fn location<B>(response: &Response<B>, base: &Uri) -> Option<String> {
    if !response.status().is_redirection() {
        return None;
    }
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    match location.starts_with('/') {
        true => Some(format!(
            "{}://{}{location}",
            base.scheme_str()?,
            base.authority()?
        )),
        false => Some(location.to_owned()),
    }
}

/// The URL with its password masked.
fn redacted(url: &str) -> String {
    let password = url.split_once("://").and_then(|(scheme, rest)| {
        let (user, rest) = rest.rsplit_once('@')?;
        let (name, _) = user.split_once(':')?;
        Some(format!("{scheme}://{name}:xxxxx@{rest}"))
    });
    password.unwrap_or_else(|| url.to_owned())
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
