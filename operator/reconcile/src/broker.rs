//! Requests to brokers, and what their answers mean.

mod nats;

use std::sync::Arc;
use std::time::Duration;

use client::Credentials;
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

/// As whom a request is made.
#[derive(Clone, Debug)]
pub enum Caller {
    /// A user of the account that this key belongs to, made for the purpose.
    Account(Box<KeyPair>),
    /// A user that somebody else has made.
    Creds(Arc<Creds>),
    /// A username and a password.
    Password(String, Secret),
    Token(Secret),
    /// A user that the servers know by its public key.
    NKey(Box<KeyPair>),
    /// The login of a command's user.
    Given(Credentials),
    /// Nobody, where servers ask nobody who they are.
    Anonymous,
}

impl Caller {
    /// The user of a credentials file.
    ///
    /// # Errors
    /// What is wrong with the text.
    pub fn from_creds(text: &str) -> Result<Caller, identity::creds::Error> {
        Creds::parse(text).map(|creds| Caller::Creds(Arc::new(creds)))
    }

    /// The user of an NKey file: a seed on a line of its own.
    ///
    /// # Errors
    /// If there is none. The text is not quoted.
    pub fn from_seed(text: &str) -> Result<Caller, &'static str> {
        let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let key = lines.find(|line| line.starts_with("SU"));
        let key = key.and_then(|seed| KeyPair::from_seed(seed).ok());
        let caller = key.map(|key| Caller::NKey(Box::new(key)));
        caller.ok_or("no valid user seed, which starts with SU")
    }

    /// What tells callers apart: a public key, or a hash.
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

/// The user as which the operator logs in to an account. It is always the same one: where a service decides who
/// may log in, the account can say that nobody is asked about this one.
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

/// A broker cluster to make requests to.
pub trait Broker: Send + Sync {
    /// Makes one request, and returns the first answer.
    fn request<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, RequestError>>;

    /// Makes one request that every server answers, and returns the answers. It waits up to a second for each server that is connected.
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

    /// Gives up what is kept for an account, when it is deleted.
    fn forget<'a>(&'a self, caller: &'a Caller) -> BoxFuture<'a, ()>;
}

/// Makes a request whose answer is JSON, with `error` in it if it failed. A body that is null is not sent.
///
/// # Errors
/// If nobody answers within 5 s, or the answer is an error or no JSON.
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
