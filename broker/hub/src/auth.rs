//! The seam to whoever knows users: the hub asks, an [`Authenticator`] answers.

use std::net::SocketAddr;

use futures::future::BoxFuture;
use identity::{Login, authenticator::ConnectionKind};
use routing::connection::PeerTls;
use wire::ConnectOptions;

/// Decides who a connection is. Called once per CONNECT, never per message.
pub trait Authenticator: Send + Sync + 'static {
    /// Clients must identify themselves (`auth_required` in INFO, auth timeout armed).
    fn auth_required(&self) -> bool;

    /// The same for clients of one kind, where kinds differ.
    fn auth_required_of(&self, _: ConnectionKind) -> bool {
        self.auth_required()
    }

    /// Whether there are users, even if one of them stands for clients that present nothing. The time to log in is limited then.
    fn has_users(&self, kind: ConnectionKind) -> bool {
        self.auth_required_of(kind)
    }
    /// INFO carries a nonce for nkey and JWT signatures.
    fn nonce_required(&self) -> bool;

    /// Makes an account known that no user has logged in to, for a leafnode remote. Returns whether it exists.
    fn load_account<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async { true })
    }

    /// The permissions of a user whom the configuration names.
    fn configured_permissions(&self, _user: &str) -> Option<identity::Permissions> {
        None
    }

    /// Whether this server can keep streams for the account, and so MQTT sessions.
    fn has_jetstream(&self, _account: &str) -> bool {
        true
    }

    /// May take its time (a password hash, a lookup): the connection waits, the thread does not
    /// unless the future blocks it.
    fn authenticate(&self, request: ConnectRequest) -> BoxFuture<'_, Result<Login, AuthFailure>>;
}

/// What a client said about itself, and how it said it.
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
    /// Who the connection is already, when its rights are looked at again.
    pub login: Option<Login>,
}

/// Why a login was refused. The client is told the error line and nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthFailure {
    /// `Authorization Violation`.
    Violation,
    /// `Authorization Violation`, and no word to a connection that is there already: its user is
    /// gone.
    UnknownUser,
    /// `Authorization Violation`, and `User Authentication Revoked` to a connection that is there
    /// already.
    UserRevoked,
    /// `Authorization Violation`, and `User Authentication Expired` to a connection that is there
    /// already.
    UserExpired,
    /// `Authorization Violation`, and `Account Authentication Expired` to a connection that is there
    /// already.
    AccountExpired,
    /// `maximum account active connections exceeded`.
    AccountConnections,
    /// `Authentication Timeout`: nobody answered in time.
    Timeout,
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
            AuthFailure::Timeout => wire::Error::AuthenticationTimeout,
        }
    }
}

/// Admits everybody to the global account.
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
