//! The WebSocket listener.

use ::websocket::Origins;
use std::time::Duration;

use super::TlsOptions;

/// The WebSocket listener.
#[derive(Clone, Default)]
pub struct WebSocketOptions {
    pub host: String,
    /// If it is 0, [`crate::WebSockets::serve`] uses the listener's.
    pub port: u16,
    /// `host:port` advertised to WebSocket clients in place of the listen addresses.
    pub advertise: Option<String>,
    pub tls: Option<TlsOptions>,
    pub origins: Origins,
    /// Time from the accepted connection to the end of the request.
    pub handshake_timeout: Duration,
    /// Enables permessage-deflate for clients that offer it.
    pub compression: bool,
    /// Header lines added to every response.
    pub headers: Vec<(String, String)>,
    pub cookies: Cookies,
    /// Time for CONNECT; overrides the timeout of other clients.
    pub auth_timeout: Option<Duration>,
    /// Overrides the ping interval of other clients.
    pub ping_interval: Option<Duration>,
}

/// Names of the cookies that supply credentials missing from CONNECT.
#[derive(Clone, Debug, Default)]
pub struct Cookies {
    pub jwt: Option<String>,
    pub user: Option<String>,
    pub pass: Option<String>,
    pub token: Option<String>,
}
