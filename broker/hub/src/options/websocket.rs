//! The WebSocket listener.

use ::websocket::Origins;
use std::time::Duration;

use super::TlsOptions;

/// The WebSocket listener.
#[derive(Clone, Default)]
pub struct WebSocketOptions {
    pub host: String,
    /// `serve_websockets` replaces it with the listener's own when it is 0.
    pub port: u16,
    /// `host:port` told to WebSocket clients in place of the listen addresses.
    pub advertise: Option<String>,
    pub tls: Option<TlsOptions>,
    pub origins: Origins,
    /// Time from the accepted connection to the end of the request.
    pub handshake_timeout: Duration,
    /// permessage-deflate is granted to those who can.
    pub compression: bool,
    /// Header lines added to every answer.
    pub headers: Vec<(String, String)>,
    pub cookies: Cookies,
    /// Time for CONNECT in place of that of the other clients.
    pub auth_timeout: Option<Duration>,
    /// Pings in place of those of the other clients.
    pub ping_interval: Option<Duration>,
}

/// Names of cookies that stand for what CONNECT does not say.
#[derive(Clone, Debug, Default)]
pub struct Cookies {
    pub jwt: Option<String>,
    pub user: Option<String>,
    pub pass: Option<String>,
    pub token: Option<String>,
}
