//! Keeps other web sites and other local users out.

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::uri::Authority;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// With any port, so that an SSH tunnel works. A rebound DNS name arrives under its own name.
const HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

const RESPONSE_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

#[derive(Clone)]
pub struct Token(String);

impl Token {
    pub fn random() -> Token {
        Token(data_encoding::HEXLOWER.encode(&rand::random::<[u8; 16]>()))
    }

    pub fn text(&self) -> &str {
        &self.0
    }
}

/// For every request.
pub async fn local_reads(request: Request, next: Next) -> Response {
    let host = text(request.headers(), "host").and_then(|host| host.parse::<Authority>().ok());
    let mut response = if !host.is_some_and(|host| HOSTS.contains(&host.host())) {
        let message = "open the console at 127.0.0.1 or localhost\n";
        (StatusCode::MISDIRECTED_REQUEST, message).into_response()
    } else if ![Method::GET, Method::HEAD].contains(request.method()) {
        let allow = [(header::ALLOW, "GET, HEAD")];
        let message = "the console is read-only\n";
        (StatusCode::METHOD_NOT_ALLOWED, allow, message).into_response()
    } else {
        next.run(request).await
    };
    for (name, value) in RESPONSE_HEADERS {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

/// For requests that return data. The token is not a cookie, which browsers would share with every other port of the host.
pub async fn token_holders(State(token): State<Token>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    let is_cross_site = text(headers, "sec-fetch-site").is_some_and(|site| site != "same-origin")
        || text(headers, "origin")
            .is_some_and(|origin| origin.strip_prefix("http://") != text(headers, "host"));
    if is_cross_site {
        return (StatusCode::FORBIDDEN, "cross-site request\n").into_response();
    }
    let given = text(headers, "authorization").and_then(|value| value.strip_prefix("Bearer "));
    let given = given.unwrap_or_default().as_bytes();
    if aws_lc_rs::constant_time::verify_slices_are_equal(given, token.0.as_bytes()).is_err() {
        let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
        let message = "missing or wrong token\n";
        return (StatusCode::UNAUTHORIZED, challenge, message).into_response();
    }
    next.run(request).await
}

/// A header that is present but not ASCII reads as empty, which no check accepts.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().unwrap_or_default())
}
