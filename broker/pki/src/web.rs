//! What this server asks web servers for: account tokens, the state of certificates.

use std::time::Duration;

use anyhow::{Context, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use http::{Method, Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::ClientConfig;

/// The longest answer that is read.
const MAX_ANSWER_BYTES: usize = 1024 * 1024;
/// How often an answer may name another place.
const MAX_REDIRECTS: usize = 5;
/// Connections to one server that are kept for the next question.
const MAX_IDLE: usize = 4;

/// Asks web servers, each time at most as long as it is told.
pub struct Web {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    timeout: Duration,
}

/// Where a question goes, and who asks.
#[derive(Debug, PartialEq)]
struct Target {
    uri: Uri,
    authorization: Option<String>,
}

/// What is sent, beside nothing.
pub struct Body<'a> {
    pub bytes: &'a [u8],
    pub content_type: &'a str,
    /// The type of the answer.
    pub accept: &'a str,
}

impl Web {
    pub fn new(tls: ClientConfig, timeout: Duration) -> Web {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .build();
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(MAX_IDLE)
            .build(connector);
        Web { client, timeout }
    }

    /// What is at a URL.
    pub async fn get(&self, url: &str) -> anyhow::Result<Bytes> {
        self.ask(url, None).await
    }

    /// The answer to what is sent there.
    pub async fn post(&self, url: &str, body: &Body<'_>) -> anyhow::Result<Bytes> {
        self.ask(url, Some(body)).await
    }

    async fn ask(&self, url: &str, body: Option<&Body<'_>>) -> anyhow::Result<Bytes> {
        let answer = tokio::time::timeout(self.timeout, self.follow(url, body)).await;
        let answer = answer.context("request timed out").flatten();
        answer.with_context(|| format!("could not fetch <{:?}>", redacted(url)))
    }

    async fn follow(&self, url: &str, body: Option<&Body<'_>>) -> anyhow::Result<Bytes> {
        let mut target = Target::parse(url)?;
        for _ in 0..=MAX_REDIRECTS {
            let response = self.client.request(target.request(body)?).await?;
            let elsewhere = location(&response, &target.uri);
            if let Some(elsewhere) = elsewhere.filter(|_| body.is_none()) {
                target = Target::parse(&elsewhere)?;
                continue;
            }
            if !response.status().is_success() {
                bail!("{}", response.status());
            }
            let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES).collect();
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
            authorization: user.map(|user| format!("Basic {}", STANDARD.encode(unescaped(user)))),
        })
    }

    fn request(&self, body: Option<&Body<'_>>) -> anyhow::Result<Request<Full<Bytes>>> {
        let mut request = Request::builder().uri(self.uri.clone());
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

/// Where an answer says that the thing is. Without a server it is on the same.
fn location<B>(response: &Response<B>, asked: &Uri) -> Option<String> {
    if !response.status().is_redirection() {
        return None;
    }
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    match location.starts_with('/') {
        true => Some(format!(
            "{}://{}{location}",
            asked.scheme_str()?,
            asked.authority()?
        )),
        false => Some(location.to_owned()),
    }
}

/// A URL without the password in it.
fn redacted(url: &str) -> String {
    let password = url.split_once("://").and_then(|(scheme, rest)| {
        let (user, rest) = rest.rsplit_once('@')?;
        let (name, _) = user.split_once(':')?;
        Some(format!("{scheme}://{name}:xxxxx@{rest}"))
    });
    password.unwrap_or_else(|| url.to_owned())
}

/// Text of a URL with its `%40` read.
fn unescaped(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let escaped = match (first, after.split_first_chunk::<2>()) {
            (b'%', Some((hex, after))) => std::str::from_utf8(hex)
                .ok()
                .and_then(|hex| u8::from_str_radix(hex, 16).ok())
                .map(|byte| (byte, after)),
            _ => None,
        };
        let (byte, left) = escaped.unwrap_or((*first, after));
        bytes.push(byte);
        rest = left;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use tokio::net::TcpListener;

    use super::*;

    use crate::testing::{answer, serve};

    fn web(timeout: Duration) -> Web {
        Web::new(crate::tls::for_web(), timeout)
    }

    #[tokio::test]
    async fn questions_and_answers() {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let heard = asked.clone();
        let server = serve(move |request| {
            let request = String::from_utf8_lossy(request).into_owned();
            let response = match request.split(' ').nth(1) {
                Some("/a") => answer("302 Found\r\nlocation: /b", b""),
                Some("/b") => answer("200 OK", b"here"),
                Some("/") => answer("200 OK", b"answered"),
                _ => answer("404 Not Found", b"nothing"),
            };
            heard.lock().push(request);
            response
        })
        .await;
        let web = web(Duration::from_secs(10));
        let found = web.get(&format!("http://me:p%40ss@{server}/a")).await;
        assert_eq!(found.unwrap(), "here");
        let question = Body {
            bytes: b"question",
            content_type: "a/b",
            accept: "c/d",
        };
        let answered = web.post(&format!("http://{server}/"), &question).await;
        assert_eq!(answered.unwrap(), "answered");
        let missing = web.get(&format!("http://me:secret@{server}/c")).await;
        let error = format!("{:#}", missing.unwrap_err());
        assert!(
            error.contains("404") && error.contains("me:xxxxx@"),
            "{error}"
        );
        let asked = asked.lock();
        // `me:p@ss`.
        assert!(asked[0].starts_with("GET /a ") && asked[0].contains("Basic bWU6cEBzcw=="));
        assert!(asked[1].starts_with("GET /b "));
        assert!(asked[2].starts_with("POST / ") && asked[2].contains("a/b"));
        assert!(asked[2].ends_with("question"));
    }

    #[tokio::test]
    async fn answers_are_bounded_in_time_and_size() {
        let long = vec![b'x'; MAX_ANSWER_BYTES + 1];
        let server = serve(move |_| answer("200 OK", &long)).await;
        let url = format!("http://{server}/");
        assert!(web(Duration::from_secs(10)).get(&url).await.is_err());
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", silent.local_addr().unwrap());
        let error = web(Duration::from_millis(50)).get(&url).await.unwrap_err();
        assert!(format!("{error:#}").contains("timed out"));
    }
}
