//! The client details in request info headers and events.

use std::time::SystemTime;

use primitives::json::is_empty;
use serde::{Deserialize, Serialize};

/// A client as services and events see it. Empty fields are left out.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientInfo {
    /// RFC 3339.
    pub start: String,
    pub host: String,
    pub id: u64,
    pub acc: String,
    /// The last account that passed a request on.
    pub svc: String,
    pub user: String,
    pub name: String,
    pub lang: String,
    pub ver: String,
    /// Nanoseconds; 0 when not measured.
    pub rtt: u64,
    pub server: String,
    pub cluster: String,
    /// When the connection ended, RFC 3339.
    pub stop: String,
    pub jwt: String,
    pub issuer_key: String,
    pub name_tag: String,
    pub tags: Vec<String>,
    pub kind: String,
    pub client_type: String,
    /// Of an MQTT client.
    pub client_id: String,
    /// The reply subject in the client's account, if the service needs it.
    pub reply: String,
    /// The client is its account's management user.
    pub management: bool,
}

pub fn rfc3339(time: SystemTime) -> String {
    jiff::Timestamp::try_from(time)
        .map(|time| time.to_string())
        .unwrap_or_default()
}
