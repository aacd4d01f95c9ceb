//! Requests to brokers, and the parsing of their responses.

mod nats;

use std::sync::Arc;
use std::time::Duration;

use client::{Credentials, Login};
use futures::future::BoxFuture;
use identity::Creds;
use identity::jwt::UserLimits;
use identity::nkey::{KeyPair, Kind};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::keys::Secret;

pub use client::RequestError;
pub use nats::{Servers, Tls};

/// How long one request may take.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The subject that takes an account's JWT.
pub(crate) const CLAIMS_UPDATE: &str = "$SYS.REQ.CLAIMS.UPDATE";

/// The identity with which a request is made.
#[derive(Clone, Debug)]
pub enum Caller {
    /// A user that is generated on demand in the account of this key.
    Account(Box<KeyPair>),
    /// A user with externally issued credentials.
    Creds(Arc<Creds>),
    /// A username and a password.
    Password(String, Secret),
    Token(Secret),
    /// A user that the servers know by its public key.
    NKey(Box<KeyPair>),
    /// The credentials that were passed to a CLI command.
    Given(Credentials),
    /// No credentials, for servers that do not require authentication.
    Anonymous,
}

impl Caller {
    /// Parses a credentials file.
    ///
    /// # Errors
    /// If the text is not a valid credentials file.
    pub fn from_creds(text: &str) -> Result<Caller, identity::creds::Error> {
        Creds::parse(text).map(|creds| Caller::Creds(Arc::new(creds)))
    }

    /// Parses an NKey file, which has a user seed on a line of its own.
    ///
    /// # Errors
    /// If there is no valid seed. The error does not quote the text.
    pub fn from_seed(text: &str) -> Result<Caller, &'static str> {
        let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let key = lines.find(|line| line.starts_with("SU"));
        let key = key.and_then(|seed| KeyPair::from_seed(seed).ok());
        let caller = key.map(|key| Caller::NKey(Box::new(key)));
        caller.ok_or("no valid user seed, which starts with SU")
    }

    /// Identifies the caller by its public key, or by a hash of its credentials.
    pub fn id(&self) -> String {
        let hash = |text: String| data_encoding::HEXLOWER.encode(&Sha256::digest(text));
        match self {
            Caller::Account(key) | Caller::NKey(key) => key.public_key(),
            Caller::Password(name, password) => hash(format!("{name:?}{:?}", password.expose())),
            Caller::Token(token) => hash(format!("{:?}", token.expose())),
            Caller::Creds(creds) => creds.key.public_key(),
            Caller::Given(it) => hash(format!("{:?}", (&it.user, &it.token, &it.jwt, &it.seed))),
            Caller::Anonymous => String::new(),
        }
    }
}

/// The user as which the operator logs in to an account. Its key is derived from the account's seed and never changes, so the
/// account can exempt it from an auth callout.
pub(crate) fn own_user(account: &KeyPair) -> KeyPair {
    let mut hasher = Sha256::new();
    hasher.update("weir user of ");
    hasher.update(account.seed());
    KeyPair::from_entropy(Kind::User, hasher.finalize().into())
}

/// The limits of [`own_user`]. A user without explicit permissions would get the account's default ones.
pub(crate) fn own_limits() -> UserLimits {
    let mut limits = UserLimits::unlimited();
    limits.publish.allow = vec![">".to_owned()];
    limits.subscribe.allow = vec![">".to_owned()];
    limits
}

/// The inbox prefix for a login with an account's key, which may subscribe to anything. A grant of `_INBOX.>` does not cover it.
/// Replies from another domain or account keep the default prefix, which may be all that a leafnode is allowed to send.
pub fn own_inbox_prefix(login: &Login) -> Option<String> {
    let is_local = login.domain.is_none() && login.api_prefix.is_none();
    let private = is_local.then(|| identity::inboxes::TOOLS_PREFIX.to_owned());
    login.inbox_prefix.clone().or(private)
}

/// A broker cluster to make requests to.
pub trait Broker: Send + Sync {
    /// Sends one request and returns the first response.
    fn request<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, RequestError>>;

    /// Sends one request to all servers and returns their responses. It waits up to a second for each connected server.
    fn gather<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
    ) -> BoxFuture<'a, Result<Vec<Vec<u8>>, RequestError>>;

    /// Whether the servers have stopped responding to new connections.
    fn is_silent(&self) -> bool {
        false
    }

    /// Releases the caller's connection, or its last failure to connect. The next request connects again.
    fn forget<'a>(&'a self, caller: &'a Caller) -> BoxFuture<'a, ()>;
}

/// Sends a request and parses its JSON response, which has an `error` field on failure. A null body is not sent.
///
/// # Errors
/// If there is no response within 5 s, or the response is an error or invalid JSON.
pub async fn call(
    broker: &dyn Broker,
    caller: &Caller,
    subject: &str,
    body: &Value,
) -> Result<Value, RequestError> {
    let response = broker
        .request(caller, subject, client::encode(body), REQUEST_TIMEOUT)
        .await?;
    client::parse(subject, &response)
}
