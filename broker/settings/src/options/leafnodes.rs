//! The leafnode listener, and the hubs that this server connects to.

use std::path::PathBuf;
use std::time::Duration;

use smart_default::SmartDefault;

use super::{Compression, LinkTimeouts, Port, Tls};
use crate::redact::redacted_url;

/// The account of remotes and users that name none.
pub(crate) const GLOBAL_ACCOUNT: &str = "$G";

#[derive(Debug, Clone, PartialEq, SmartDefault)]
pub struct Leafnodes {
    pub host: Option<String>,
    /// Leafnodes are not accepted if absent, not over WebSocket either.
    pub port: Option<Port>,
    pub authorization: LeafAuthorization,
    /// A client user may connect a leafnode only if its connection types say so.
    pub require_connection_type: bool,
    pub tls: Option<Tls>,
    /// `host:port` advertised to leafnodes in place of the listen address.
    pub advertise: Option<String>,
    pub no_advertise: bool,
    /// Older leafnodes are refused.
    pub min_version: Option<String>,
    #[default(Compression::auto())]
    pub compression: Compression,
    /// No leafnode is told the interest of another.
    pub isolate: bool,
    pub timeouts: LinkTimeouts,
    pub remotes: Vec<LeafRemote>,
    /// The pause between attempts to reach a remote. It varies by half at random.
    #[default(Duration::from_secs(1))]
    pub reconnect: Duration,
    /// For remotes without their own.
    #[default(Duration::from_secs(1))]
    pub dial_timeout: Duration,
}

impl Leafnodes {
    /// The host that the listener binds to.
    pub fn host(&self) -> &str {
        self.host.as_deref().unwrap_or(super::ALL_INTERFACES)
    }

    pub fn enabled_remotes(&self) -> impl Iterator<Item = &LeafRemote> {
        self.remotes.iter().filter(|remote| !remote.disabled)
    }

    /// How long a leafnode has to authenticate.
    pub fn authentication_timeout(&self) -> Duration {
        super::authentication_timeout(self.authorization.timeout, self.tls.as_ref())
    }
}

/// Without a user, a key or users, leafnodes log in as clients do.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LeafAuthorization {
    pub user: Option<String>,
    pub password: Option<String>,
    /// A public user key.
    pub nkey: Option<String>,
    /// The account of `user` and `nkey`, or of all leafnodes on a server without authentication.
    pub account: Option<String>,
    pub users: Vec<LeafUser>,
    pub proxy_required: bool,
    pub timeout: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub struct LeafUser {
    pub user: String,
    pub password: String,
    pub account: Option<String>,
    pub proxy_required: bool,
}

/// A hub, or the servers of a hub's cluster.
#[derive(Debug, Clone, PartialEq, SmartDefault)]
pub struct LeafRemote {
    pub urls: Vec<String>,
    /// The local account that the link is bound to.
    #[default(GLOBAL_ACCOUNT.to_owned())]
    pub account: String,
    pub credentials: Option<RemoteCredentials>,
    pub tls: Option<Tls>,
    pub proxy: Option<HttpProxy>,
    pub no_randomize: bool,
    pub ignore_discovered_servers: bool,
    /// This server is the hub, although it dials.
    pub is_hub: bool,
    pub deny_imports: Vec<String>,
    pub deny_exports: Vec<String>,
    /// The interest of this server's other leafnodes is not sent to the remote.
    pub isolate: bool,
    /// Asks the remote not to send the interest of its other leafnodes either.
    pub request_isolation: bool,
    #[default(Compression::auto())]
    pub compression: Compression,
    pub websocket_compression: bool,
    pub websocket_no_masking: bool,
    /// Give up JetStream leadership once the link has been down for this long.
    pub jetstream_cluster_migrate: Option<Duration>,
    #[default(Duration::from_secs(1))]
    pub first_info_timeout: Duration,
    pub dial_timeout: Option<Duration>,
    pub disabled: bool,
}

impl LeafRemote {
    /// Whether both describe the same link, whatever its settings.
    pub fn is_same_link(&self, other: &LeafRemote) -> bool {
        (&self.urls, &self.account, &self.credentials)
            == (&other.urls, &other.account, &other.credentials)
    }

    /// The remote as errors and the log name it, without secrets.
    pub fn name(&self) -> String {
        let urls: Vec<String> = self.urls.iter().map(|url| redacted_url(url)).collect();
        let credentials = match &self.credentials {
            Some(RemoteCredentials::File(file)) => format!(", credentials={file:?}"),
            Some(RemoteCredentials::Seed(_)) => ", nkey=\"[REDACTED]\"".to_owned(),
            None => String::new(),
        };
        format!("urls={urls:?}, account={:?}{credentials}", self.account)
    }
}

/// What a remote signs the hub's nonce with.
#[derive(Clone, PartialEq, Eq)]
pub enum RemoteCredentials {
    /// A user JWT and its seed.
    File(PathBuf),
    Seed(String),
}

impl std::fmt::Debug for RemoteCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RemoteCredentials::File(file) => f.debug_tuple("File").field(file).finish(),
            RemoteCredentials::Seed(_) => f.write_str("Seed"),
        }
    }
}

/// A proxy that is asked to `CONNECT`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HttpProxy {
    /// `http://` or `https://`.
    pub url: String,
    pub user: Option<String>,
    pub password: Option<String>,
    pub timeout: Option<Duration>,
    pub tls: Option<Tls>,
}
