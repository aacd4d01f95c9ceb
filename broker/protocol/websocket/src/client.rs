//! The request of the side that dials, and its reading of the answer (RFC 6455, section 4.1).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::upgrade::{DEFLATE, DEFLATE_HEADER, Headers, KEY_BYTES, MAX_HEADERS, accept_value};

pub struct Request<'a> {
    /// `host:port`.
    pub host: &'a str,
    pub path: &'a str,
    pub compression: bool,
    /// Asks not to mask frames; only NATS servers agree.
    pub no_masking: bool,
}

impl Request<'_> {
    /// The request, and the key that its answer is checked with.
    pub fn head(&self) -> (String, String) {
        let key = STANDARD.encode(rand::random::<[u8; KEY_BYTES]>());
        let [host, path] = [self.host, self.path]
            .map(|text| text.replace(|letter: char| !letter.is_ascii_graphic(), "%20"));
        let mut head = format!(
            "GET /{} HTTP/1.1\r\nHost: {host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n",
            path.trim_start_matches('/')
        );
        if self.compression {
            head += DEFLATE_HEADER;
        }
        if self.no_masking {
            head += "Nats-No-Masking: true\r\n";
        }
        (head + "\r\n", key)
    }
}

/// What the server granted.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    pub compression: bool,
    pub no_masking: bool,
    /// Bytes of the answer. What follows belongs to the connection.
    pub consumed: usize,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    #[error("WebSocket handshake failed: HTTP {0}")]
    Status(u16),
    #[error("WebSocket handshake failed: invalid answer")]
    Invalid,
}

impl Answer {
    /// `None` while the answer is incomplete.
    pub fn parse(bytes: &[u8], key: &str) -> Result<Option<Answer>, Rejected> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut answer = httparse::Response::new(&mut headers);
        let httparse::Status::Complete(consumed) =
            answer.parse(bytes).map_err(|_| Rejected::Invalid)?
        else {
            return Ok(None);
        };
        if answer.code != Some(101) {
            return Err(Rejected::Status(answer.code.unwrap_or_default()));
        }
        let headers = Headers(answer.headers);
        let deflate = headers
            .all("Sec-WebSocket-Extensions")
            .find(|value| value.contains(DEFLATE));
        if !headers.has_token("Upgrade", "websocket")
            || headers.first("Sec-WebSocket-Accept") != Some(&accept_value(key))
            || deflate.is_some_and(|value| !value.contains("server_no_context_takeover"))
        {
            return Err(Rejected::Invalid);
        }
        Ok(Some(Answer {
            compression: deflate.is_some(),
            no_masking: headers.has_token("Nats-No-Masking", "true"),
            consumed,
        }))
    }
}
