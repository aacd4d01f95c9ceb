//! `websocket`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{ListenerAuthorization, Port, Tls};

/// The listener for WebSocket clients.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct WebSocket {
    pub host: Option<String>,
    /// No listener without one.
    pub port: Option<Port>,
    /// `host:port` advertised to WebSocket clients in place of the listen addresses.
    pub advertise: Option<String>,
    /// Permits a listener without `tls`, for example behind a proxy that terminates TLS.
    pub no_tls: bool,
    pub tls: Option<Tls>,
    pub same_origin: bool,
    pub allowed_origins: Vec<String>,
    /// Time from the accepted connection to the end of the request.
    pub handshake_timeout: Option<Duration>,
    /// Enables permessage-deflate for clients that offer it.
    pub compression: bool,
    pub authorization: ListenerAuthorization,
    pub no_auth_user: Option<String>,
    /// Names of the cookies that supply credentials missing from CONNECT.
    pub jwt_cookie: Option<String>,
    pub user_cookie: Option<String>,
    pub pass_cookie: Option<String>,
    pub token_cookie: Option<String>,
    /// Header lines of every answer.
    pub headers: BTreeMap<String, String>,
    /// Overrides the ping interval of other clients.
    pub ping_interval: Option<Duration>,
}

/// Header lines that the handshake itself decides.
const RESERVED_HEADERS: [&str; 6] = [
    "host",
    "content-length",
    "connection",
    "upgrade",
    "nats-no-masking",
    "transfer-encoding",
];
const RESERVED_PREFIX: &str = "sec-websocket-";

impl WebSocket {
    /// The host that the listener binds to.
    pub fn host(&self) -> &str {
        self.host.as_deref().unwrap_or(super::ALL_INTERFACES)
    }

    /// The first header line that an answer cannot have.
    pub(super) fn impossible_header(&self) -> Option<&str> {
        let mut names = self.headers.iter().filter(|(name, value)| {
            let lower = name.to_ascii_lowercase();
            let is_reserved =
                RESERVED_HEADERS.contains(&lower.as_str()) || lower.starts_with(RESERVED_PREFIX);
            is_reserved || !is_token(name) || value.contains(['\r', '\n'])
        });
        names.next().map(|(name, _)| name.as_str())
    }
}

/// Whether this can be the name of a header line (RFC 9110, section 5.6.2).
fn is_token(name: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !name.is_empty() && name.bytes().all(is_part)
}
