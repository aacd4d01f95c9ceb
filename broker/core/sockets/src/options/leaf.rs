//! The leafnode listener and the remotes that this server connects to.

use std::{io, sync::Arc, time::Duration};

use settings::options::Leafnodes;
use smart_default::SmartDefault;
use tokio_rustls::rustls::ClientConfig;

use super::{Admission, TlsOptions};

#[derive(Clone, SmartDefault)]
pub struct LeafOptions {
    pub configured: Leafnodes,
    /// Without it, leafnodes are not accepted over WebSocket either.
    pub listener: Option<LeafListener>,
    pub remotes: Vec<LeafRemote>,
    /// Accounts whose JetStream API crosses leafnode links without a domain prefix.
    pub open_jetstream_accounts: Vec<String>,
    /// Those of them that have no JetStream here, and so use their hub's.
    pub hub_jetstream_accounts: Vec<String>,
    /// JetStream stays separate from a hub's, even with the same system account and domain.
    pub never_extends: bool,
    /// Links extend JetStream even if this server has neither JetStream nor a domain.
    pub will_extend: bool,
    /// The first failed attempt is logged, and then every nth: before the first link, and after it.
    #[default(3600)]
    pub connect_error_reports: u64,
    #[default(1)]
    pub reconnect_error_reports: u64,
}

impl LeafOptions {
    pub fn has_remote_for(&self, account: &str) -> bool {
        let mut remotes = self.remotes.iter();
        remotes.any(|remote| remote.settings.configured.account == account)
    }
}

#[derive(Clone, Default)]
pub struct LeafListener {
    pub tls: Option<TlsOptions>,
    /// Validates the certificates of leafnodes that connect with TLS, and again after a reload.
    pub accepts: Option<Admission>,
}

/// One hub to connect to.
#[derive(Clone)]
pub struct LeafRemote {
    /// A reload that changes any of this reconnects. One that changes only the rest affects the next connection.
    pub settings: RemoteSettings,
    /// For servers that require TLS, and for all if `settings.requires_tls`.
    pub tls: Option<ClientTls>,
    pub proxy_tls: Option<ClientTls>,
    pub signer: Option<Signer>,
    /// JetStream leaders move off this server once the link has been down for this long. The hub only reports the
    /// value.
    pub migrate_after: Option<Duration>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RemoteSettings {
    /// Without the options that are resolved below or in [`LeafRemote`].
    pub configured: settings::options::LeafRemote,
    /// All are WebSocket URLs, or none.
    pub urls: Vec<LeafUrl>,
    pub requires_tls: bool,
    pub tls_first: bool,
    pub proxy: Option<HttpProxy>,
    pub dial_timeout: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeafUrl {
    pub host: String,
    pub port: u16,
    /// User and password. Without a password the user is sent as a token, too.
    pub user: Option<(String, Option<String>)>,
    /// Present for `ws` and `wss`: the URL's path as it is written there, which may be empty.
    pub websocket_path: Option<String>,
}

/// A proxy that is asked to `CONNECT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpProxy {
    pub host: String,
    pub port: u16,
    pub user: Option<(String, String)>,
    pub timeout: Duration,
}

/// TLS towards a server that this one dials.
#[derive(Clone)]
pub struct ClientTls {
    pub config: Arc<ClientConfig>,
    pub timeout: Duration,
}

/// Signs the nonce of a hub. Called for every connection, so that rotated credentials take effect; it may block.
pub type Signer = Arc<dyn Fn(&str) -> io::Result<SignedCredentials> + Send + Sync>;

/// Fields of `CONNECT`.
#[derive(Clone, Default)]
pub struct SignedCredentials {
    pub jwt: String,
    pub nkey: String,
    pub sig: String,
}
