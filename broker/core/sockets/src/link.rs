//! Code common to leafnode and gateway connections.
//!
//! - [`handshake`]: a connection before its session starts; [`proxy`]: through an HTTP proxy.
//! - [`jetstream`]: the JetStream subjects that do not cross a link.
//! - [`status`]: snapshots for monitoring.

mod handshake;
pub(crate) mod jetstream;
mod proxy;
mod status;

use std::{
    io,
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use routing::{
    backpressure, batch,
    connection::{Connection, traits},
    protocol_log,
};
use wire::{
    ConnectOptions, Error, ServerInfo, encode,
    route::{Message, Op, Parsed},
};

pub(crate) use self::handshake::{Handshake, with_timeout};
pub use self::status::{
    GatewayLink, GatewaySnapshot, LeafRemoteStatus, LeafSnapshot, RemoteServer,
};

use crate::{address::split, drive::Next};

/// The server protocol that includes message tracing.
pub(crate) const PROTOCOL: i32 = 3;
/// See [`ServerInfo::weir_link`].
pub(crate) const VERSION: u64 = 3;
/// The first version that understands [`Op::Pause`].
pub(crate) const VERSION_WITH_PAUSES: u64 = 2;
/// Maximum number of discovered addresses that are kept for one remote.
pub(crate) const DISCOVERED_MAX: usize = 256;
/// Characters of a peer's error that are kept.
const ERROR_CHARS_MAX: usize = 512;

/// The operations of a leafnode or gateway session.
pub(crate) trait LinkSession {
    fn connection(&self) -> &Arc<Connection>;
    fn parse<'a>(&self, buf: &'a [u8]) -> Result<Parsed<'a>, Error>;
    /// Handles any operation except pings and pongs.
    fn handle_op(&mut self, op: Op<'_>) -> Result<Option<Next>, Error>;
    /// How long a message has to wait for a rate limit.
    fn delay(&mut self, _: &Message<'_>) -> Option<Duration> {
        None
    }
    /// Records the error that ends the link.
    fn record_error(&mut self, text: String);

    /// Processes every complete operation in `buf`. Returns the number of bytes consumed.
    fn process_operations(&mut self, buf: &[u8]) -> (usize, Next) {
        let connection = self.connection().clone();
        let (mut done, mut messages, mut bytes) = (0, 0, 0);
        let next = loop {
            let op = match self.parse(&buf[done..]) {
                Ok(Parsed::Complete { op, consumed }) => {
                    if let Op::Msg(message) = &op
                        && let Some(pause) = self.delay(message)
                    {
                        break Next::Wait(pause);
                    }
                    done += consumed;
                    op
                }
                Ok(Parsed::Incomplete { needed }) => break Next::Read { needed },
                Err(error) => break self.fail(&error),
            };
            if let Op::Msg(message) = &op {
                messages += 1;
                bytes += message.message.len() as u64;
            }
            match op {
                Op::Ping => {
                    connection.note_ping();
                    connection.send_first(encode::pong);
                }
                Op::Pong => connection.note_pong(),
                op => match self.handle_op(op) {
                    Ok(None) => {}
                    Ok(Some(next)) => break next,
                    Err(error) => break self.fail(&error),
                },
            }
            if connection.is_closed() {
                break Next::Close;
            }
            let waits = || !connection.is_shared() && !connection.has_trait(traits::NOTICES);
            if backpressure::must_stop() && (batch::must_yield() || waits()) {
                break Next::Backpressure;
            }
        };
        connection
            .in_messages
            .fetch_add(messages, Ordering::Relaxed);
        connection.in_bytes.fetch_add(bytes, Ordering::Relaxed);
        protocol_log::received(&connection, &buf[..done]);
        (done, next)
    }

    /// Sends the error to the peer and closes the link.
    fn fail(&mut self, error: &Error) -> Next {
        let text = error.text().unwrap_or_else(|| error.to_string());
        let connection = self.connection();
        connection.send(text.len(), |out| encode::err(out, &text));
        connection.close(error.close_reason());
        self.record_error(text);
        Next::Close
    }
}

pub(crate) fn parse_connect(json: &[u8]) -> Result<Box<ConnectOptions>, Error> {
    let options = ConnectOptions::parse(json).map(Box::new);
    options.map_err(|_| Error::Malformed { verb: "CONNECT" })
}

pub(crate) fn parse_info(json: &[u8]) -> Result<ServerInfo, Error> {
    ServerInfo::parse(json).map_err(|_| Error::Malformed { verb: "INFO" })
}

/// The text of a peer's `-ERR`, sanitized for logs and status reports.
pub(crate) fn peer_error(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let chars = text.trim().trim_matches('\'').chars();
    chars
        .filter(|ch| !ch.is_control())
        .take(ERROR_CHARS_MAX)
        .collect()
}

pub(crate) fn refused(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.into())
}

/// Hosts and ports of the addresses that a peer advertises.
pub(crate) fn discovered(addresses: &[String]) -> impl Iterator<Item = (String, u16)> {
    let addresses = addresses.iter().map(|address| split(address, 0));
    let is_host = |host: &str| {
        let is_name = |ch: char| ch.is_ascii_alphanumeric() || ".-_:%".contains(ch);
        (1..=253).contains(&host.len()) && host.chars().all(is_name)
    };
    let usable = addresses.filter(move |(host, port)| *port != 0 && is_host(host));
    usable.take(DISCOVERED_MAX)
}

/// The name to verify in a server's certificate. Advertised addresses are often IP addresses, which certificates seldom
/// name, so attempts alternate between the address and the first configured name.
pub(crate) fn tls_name<'a>(
    host: &'a str,
    mut configured: impl Iterator<Item = &'a str> + Clone,
    attempt: u64,
) -> &'a str {
    let is_name = |host: &&str| host.parse::<IpAddr>().is_err();
    if is_name(&host) || configured.clone().any(|known| known == host) || attempt % 2 == 1 {
        return host;
    }
    configured.find(is_name).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_advertised_addresses_are_ignored() {
        let addresses = ["a:1", "[::1]:2", "a", "a b:3", "a\r\nb:4", ":5"].map(str::to_owned);
        let found: Vec<_> = discovered(&addresses).collect();
        assert_eq!(found, [("a".to_owned(), 1), ("::1".to_owned(), 2)]);
    }

    #[test]
    fn a_discovered_ip_address_is_tried_under_both_names() {
        let name = |host, attempt| tls_name(host, ["10.0.0.1", "hub"].into_iter(), attempt);
        assert_eq!(
            [name("10.0.0.2", 0), name("10.0.0.2", 1)],
            ["hub", "10.0.0.2"]
        );
        assert_eq!(
            [name("10.0.0.1", 0), name("other", 0)],
            ["10.0.0.1", "other"]
        );
    }
}
