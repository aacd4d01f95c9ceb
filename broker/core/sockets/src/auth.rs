//! The authentication interface: the hub delegates every login to an [`Authenticator`].

use std::net::SocketAddr;

use futures::future::BoxFuture;
use identity::{Login, authenticator::ConnectionKind};
use routing::connection::PeerTls;
use wire::ConnectOptions;

use crate::rejections::Rejection;

/// Authenticates connections. Called once per CONNECT, never per message.
pub trait Authenticator: Send + Sync + 'static {
    /// Clients must identify themselves (`auth_required` in INFO, auth timeout armed).
    fn auth_required(&self) -> bool;

    /// Like `auth_required`, for one kind of connection.
    fn auth_required_of(&self, _: ConnectionKind) -> bool {
        self.auth_required()
    }

    /// Whether users are configured, even if one is the default for clients without credentials. If so, the
    /// authentication timeout applies.
    fn has_users(&self, kind: ConnectionKind) -> bool {
        self.auth_required_of(kind)
    }
    /// INFO carries a nonce for nkey and JWT signatures.
    fn nonce_required(&self) -> bool;

    /// Loads the account of a leafnode remote, to which no user may have logged in. Returns whether it exists.
    fn load_account<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { true })
    }

    /// The permissions of a user defined in the configuration.
    fn configured_permissions(&self, _user: &str) -> Option<identity::Permissions> {
        None
    }

    /// Whether this server can store streams, and therefore MQTT sessions, for the account.
    fn has_jetstream(&self, _account: &str) -> bool {
        true
    }

    /// The logins that it has refused.
    fn failures(&self) -> Vec<Rejection> {
        Vec::new()
    }

    /// May be slow (a password hash, a lookup). The connection waits; the thread does not, unless the future blocks it.
    fn authenticate(&self, request: ConnectRequest) -> BoxFuture<'_, Result<Login, AuthFailure>>;
}

/// The CONNECT options of a client and the properties of its connection.
#[derive(Clone, Debug)]
pub struct ConnectRequest {
    /// The connection's id.
    pub cid: u64,
    pub options: ConnectOptions,
    pub kind: ConnectionKind,
    /// The nonce this connection was sent in INFO; empty when none was sent.
    pub nonce: String,
    /// The client id of an MQTT connection; empty for others.
    pub mqtt_client: String,
    pub peer: SocketAddr,
    pub tls: Option<PeerTls>,
    /// The connection's current login, if this is a reauthentication.
    pub login: Option<Login>,
}

/// The reason a login was rejected. The client receives only the error line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthFailure {
    /// `Authorization Violation`.
    Violation,
    /// `Authorization Violation`, with its own close reason.
    ProxyRequired,
    /// `Authorization Violation`, with its own close reason.
    ProxyNotTrusted,
    /// The user no longer exists: `Authorization Violation`. An established connection is closed without an error line.
    UnknownUser,
    /// An established connection has to log in again. It is closed without an error line.
    ScopeChanged,
    /// `Authorization Violation`, or `User Authentication Revoked` on an established connection.
    UserRevoked,
    /// `Authorization Violation`, or `User Authentication Expired` on an established connection.
    UserExpired,
    /// `Authorization Violation`, or `Account Authentication Expired` on an established connection.
    AccountExpired,
    /// `maximum account active connections exceeded`.
    AccountConnections,
    /// `Authentication Timeout`: no decision arrived in time.
    Timeout,
}

impl AuthFailure {
    /// The error for a connection that had logged in.
    pub(crate) fn on_established(self) -> wire::Error {
        match self {
            AuthFailure::UserRevoked => wire::Error::UserRevoked,
            AuthFailure::UserExpired => wire::Error::UserExpired,
            AuthFailure::AccountExpired => wire::Error::AccountExpired,
            failure => failure.into(),
        }
    }
}

impl From<AuthFailure> for wire::Error {
    fn from(failure: AuthFailure) -> wire::Error {
        match failure {
            AuthFailure::Violation
            | AuthFailure::UnknownUser
            | AuthFailure::UserRevoked
            | AuthFailure::UserExpired
            | AuthFailure::AccountExpired => wire::Error::AuthorizationViolation,
            AuthFailure::AccountConnections => wire::Error::MaxAccountConnections,
            AuthFailure::ProxyRequired => wire::Error::ProxyRequired,
            AuthFailure::ProxyNotTrusted => wire::Error::ProxyNotTrusted,
            AuthFailure::ScopeChanged => wire::Error::ScopeChanged,
            AuthFailure::Timeout => wire::Error::AuthenticationTimeout,
        }
    }
}

/// Admits every client to the global account.
pub struct AllowAll;

impl Authenticator for AllowAll {
    fn auth_required(&self) -> bool {
        false
    }

    fn nonce_required(&self) -> bool {
        false
    }

    fn authenticate(&self, request: ConnectRequest) -> BoxFuture<'_, Result<Login, AuthFailure>> {
        let login = Login::unrestricted(
            identity::authenticator::GLOBAL_ACCOUNT,
            &request.options.user,
        );
        Box::pin(std::future::ready(Ok(login)))
    }
}
