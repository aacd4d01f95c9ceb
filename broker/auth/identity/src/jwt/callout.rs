//! Claims between a server and the service that decides who may connect.

use primitives::json::is_empty;
use serde::{Deserialize, Serialize};

use super::{Body, Claims};
use crate::nkey::Kind;

/// What a server asks: everything it knows about a client that wants to connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthorizationRequest {
    #[serde(rename = "server_id")]
    pub server: AskingServer,
    /// A public user key that was made for this very request; the answer has to be about it.
    pub user_nkey: String,
    pub client_info: AskingClient,
    pub connect_opts: PresentedOptions,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_tls: Option<PresentedTls>,
}

/// The server that asks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AskingServer {
    pub name: String,
    pub host: String,
    pub id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// The key that the answer can be sealed for.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub xkey: String,
}

/// The client, as the server sees it.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AskingClient {
    pub host: String,
    #[serde_with(skip_apply)]
    pub id: u64,
    pub user: String,
    pub name: String,
    pub tags: Vec<String>,
    pub name_tag: String,
    #[serde_with(skip_apply)]
    pub kind: String,
    pub r#type: String,
    pub mqtt_id: String,
    pub nonce: String,
}

/// What the client's `CONNECT` says.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PresentedOptions {
    pub jwt: String,
    pub nkey: String,
    pub sig: String,
    pub auth_token: String,
    pub user: String,
    pub pass: String,
    pub name: String,
    pub lang: String,
    pub version: String,
    #[serde_with(skip_apply)]
    pub protocol: i64,
}

/// The client's TLS session; certificates are PEM.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PresentedTls {
    pub version: String,
    pub cipher: String,
    /// Certificates that nobody verified.
    pub certs: Vec<String>,
    /// Certificates that were verified.
    pub verified_chains: Vec<Vec<String>>,
}

/// What the service answers: a user's token, or why there is none.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthorizationResponse {
    pub jwt: String,
    pub error: String,
    /// The account, when a signing key of it signed and not its own key.
    pub issuer_account: String,
}

impl Body for AuthorizationRequest {
    const NAME: &'static str = "authorization_request";
    const SUBJECT: Kind = Kind::Account;
    const ISSUERS: &'static [Kind] = &[Kind::Server];
}

impl Body for AuthorizationResponse {
    const NAME: &'static str = "authorization_response";
    const SUBJECT: Kind = Kind::User;
    const ISSUERS: &'static [Kind] = &[Kind::Account];
}

impl Claims<AuthorizationResponse> {
    /// The first reason why the response is invalid, in nats-server's words.
    pub fn fault_at(&self, now_s: i64) -> Option<&'static str> {
        let AuthorizationResponse {
            jwt,
            error,
            issuer_account,
        } = &self.body;
        if !Kind::Server.is_public_key(&self.audience) {
            Some("Audience must be a server public key")
        } else if jwt.is_empty() && error.is_empty() {
            Some("Error or Jwt is required")
        } else if !jwt.is_empty() && !error.is_empty() {
            Some("Only Error or Jwt can be set")
        } else if !issuer_account.is_empty() && !Kind::Account.is_public_key(issuer_account) {
            Some("issuer_account is not an account public key")
        } else {
            self.time_fault_at(now_s)
        }
    }
}
