//! The JSON envelopes of system responses and events.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jetstream::timestamp::Timestamp;
use monitor::accountz::{AccountStat, DataStats};
use monitor::statsz::{self, ServerInfo, ServerStats};
use monitor::{Encoded, Sources};
use pki::ocsp::clients::Rejection;
use pki::tls;
use rand::distr::{Alphanumeric, SampleString};
use serde::Serialize;
use sha2::{Digest, Sha256};
use sockets::{ClientInfo, ConnectionSnapshot};

/// A monitoring page with the identity of the responding server.
#[derive(Serialize)]
struct Response<'a, T> {
    server: &'a ServerInfo,
    /// `null` when there is an error instead.
    data: Option<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiError>,
}

/// A response without data: the result of a command, or an error.
#[derive(Serialize)]
struct StatusResponse<'a> {
    server: &'a ServerInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiError>,
}

#[derive(Serialize)]
struct ApiError {
    code: u16,
    description: String,
}

/// The request is malformed.
pub const BAD_REQUEST: u16 = 400;
/// The request is well-formed but cannot be fulfilled.
pub const INTERNAL_ERROR: u16 = 500;

/// Encodes the pages that this server responds with.
pub struct Pages<'a>(pub &'a Sources, pub &'a ServerInfo);

impl Pages<'_> {
    pub fn data(&self, page: impl Serialize) -> Vec<u8> {
        let response = Response {
            server: self.1,
            data: Some(page),
            error: None,
        };
        // Once it is published, the response is charged to its receiver.
        Encoded::new(self.0, &response, false).map_or_else(|error| self.error(error), |it| it.bytes)
    }

    /// The requested page, or the error that prevented it.
    pub fn result(&self, page: Result<impl Serialize, impl ToString>) -> Vec<u8> {
        page.map_or_else(|error| self.error(error), |page| self.data(page))
    }

    fn error(&self, error: impl ToString) -> Vec<u8> {
        let (code, description) = (INTERNAL_ERROR, error.to_string());
        json(&Response::<()> {
            server: self.1,
            data: None,
            error: Some(ApiError { code, description }),
        })
    }
}

/// A response without data. Without `error`, it reports that a command succeeded.
pub fn status(server: &ServerInfo, error: Option<(u16, String)>) -> Vec<u8> {
    let error = error.map(|(code, description)| ApiError { code, description });
    json(&StatusResponse { server, error })
}

#[derive(Serialize)]
struct Statistics<'a> {
    server: &'a ServerInfo,
    statsz: ServerStats,
}

pub fn statistics(server: &ServerInfo, sources: &Sources) -> Vec<u8> {
    json(&Statistics {
        server,
        statsz: statsz::statsz(sources),
    })
}

/// The short server identity returned by `IDZ`.
#[derive(Serialize)]
struct Identity<'a> {
    name: &'a str,
    host: &'a str,
    id: &'a str,
}

pub fn identity(server: &ServerInfo) -> Vec<u8> {
    json(&Identity {
        name: &server.name,
        host: &server.host,
        id: &server.id,
    })
}

/// A message trace event.
#[derive(Serialize)]
struct TraceEvent<'a> {
    server: &'a ServerInfo,
    #[serde(flatten)]
    report: &'a sockets::Report,
}

pub fn trace(server: &ServerInfo, report: &sockets::Report) -> Vec<u8> {
    json(&TraceEvent { server, report })
}

#[serde_with::skip_serializing_none]
#[derive(Serialize)]
struct ClientAdvisory<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    id: String,
    timestamp: Timestamp,
    server: &'a ServerInfo,
    client: &'a ClientInfo,
    sent: Option<DataStats>,
    received: Option<DataStats>,
    reason: Option<&'a str>,
}

pub fn client_connected(server: &ServerInfo, client: &ClientInfo) -> Vec<u8> {
    json(&ClientAdvisory {
        kind: "io.nats.server.advisory.v1.client_connect",
        id: event_id(),
        timestamp: server.time,
        server,
        client,
        sent: None,
        received: None,
        reason: None,
    })
}

/// `connection` is the final snapshot. `sent` and `received` are from the client's point of view.
/// An empty `reason` defaults to the connection's close reason.
pub fn client_disconnected(
    server: &ServerInfo,
    client: &ClientInfo,
    connection: &ConnectionSnapshot,
    reason: &str,
) -> Vec<u8> {
    let close_reason = connection.reason.map(|reason| reason.name());
    json(&ClientAdvisory {
        kind: "io.nats.server.advisory.v1.client_disconnect",
        id: event_id(),
        timestamp: server.time,
        server,
        client,
        sent: Some(DataStats::new(connection.in_messages, connection.in_bytes)),
        received: Some(DataStats::new(
            connection.out_messages,
            connection.out_bytes,
        )),
        reason: Some(reason)
            .filter(|reason| !reason.is_empty())
            .or(close_reason),
    })
}

#[derive(Serialize)]
struct AccountConnections<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    id: String,
    timestamp: Timestamp,
    server: &'a ServerInfo,
    #[serde(flatten)]
    stat: AccountStat,
}

pub fn account_connections(server: &ServerInfo, stat: AccountStat) -> Vec<u8> {
    json(&AccountConnections {
        kind: "io.nats.server.advisory.v1.account_connections",
        id: event_id(),
        timestamp: server.time,
        server,
        stat,
    })
}

#[derive(Serialize)]
struct LeafnodeConnected<'a> {
    server: &'a ServerInfo,
    acc: &'a str,
}

pub fn leafnode_connected(server: &ServerInfo, acc: &str) -> Vec<u8> {
    json(&LeafnodeConnected { server, acc })
}

/// An OCSP peer rejection event.
#[derive(Serialize)]
struct OcspRejectionEvent<'a> {
    #[serde(rename = "type")]
    event: &'static str,
    id: String,
    timestamp: Timestamp,
    /// The kind of connection that was rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    /// The certificate in the chain that failed the check, if the event names one.
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<Certificate>,
    /// The client's leaf certificate.
    peer: Certificate,
    server: &'a ServerInfo,
    reason: &'a str,
}

#[derive(Serialize)]
struct Certificate {
    #[serde(skip_serializing_if = "String::is_empty")]
    subject: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    issuer: String,
    fingerprint: String,
    raw: String,
}

impl Certificate {
    fn new(der: &[u8]) -> Certificate {
        let (subject, issuer) = tls::subject_and_issuer(der);
        Certificate {
            subject,
            issuer,
            fingerprint: STANDARD.encode(Sha256::digest(der)),
            raw: STANDARD.encode(der),
        }
    }
}

pub fn ocsp_rejection(server: &ServerInfo, rejection: &Rejection) -> Vec<u8> {
    let (event, kind, link, client, reason) = match rejection {
        Rejection::Client { client, reason } => {
            let event = "io.nats.server.advisory.v1.ocsp_peer_reject";
            (event, Some("Client"), None, client, *reason)
        }
        Rejection::Link {
            link,
            client,
            reason,
        } => {
            let event = "io.nats.server.advisory.v1.ocsp_peer_link_invalid";
            (event, None, Some(link), client, reason.as_str())
        }
    };
    json(&OcspRejectionEvent {
        event,
        id: event_id(),
        timestamp: server.time,
        kind,
        link: link.map(|link| Certificate::new(link)),
        peer: Certificate::new(client),
        server,
        reason,
    })
}

/// A unique event ID.
pub fn event_id() -> String {
    const LETTERS: usize = 22;
    Alphanumeric.sample_string(&mut rand::rng(), LETTERS)
}

pub fn json(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot encode system message");
        Vec::new()
    })
}
