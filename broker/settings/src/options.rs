//! The typed options of a server, with nats-server's defaults.

mod accounts;
mod authorization;
mod cluster;
mod gateway;
mod jetstream;
mod leafnodes;
mod limits;
mod logging;
mod mqtt;
mod ocsp;
mod resolver;
mod tls;
mod token_issuers;
mod validate;
mod validate_links;
mod websocket;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use smart_default::SmartDefault;

use crate::{Position, Problem};

pub use accounts::{
    Account, AccountJetStream, AccountLimits, ClusterTraffic, Destination, Export, Import, Latency,
    Mapping, MessageTrace, ResponseKind, Sampling, ShareKind,
};
pub use authorization::{
    AuthCallout, Authorization, ConnectionType, Credentials, ListenerAuthorization, Login,
    LoginProof, Permissions, ResponsePermission, SubjectPermission, User,
};
pub use cluster::{Cluster, ClusterAuthorization, RoutePool};
pub use gateway::{Gateway, GatewayRemote};
pub use jetstream::{
    Archive, BatchLimits, Cipher, JetStream, JetStreamLimits, Rebuild, Recovery, SyncInterval,
};
pub use leafnodes::{
    HttpProxy, LeafAuthorization, LeafRemote, LeafUser, Leafnodes, RemoteCredentials,
};
pub use limits::{Limits, LinkTimeouts, WriteTimeout};
pub use logging::Logging;
pub use mqtt::{Mqtt, MqttLimits};
pub use ocsp::{Ocsp, OcspCache, OcspMode};
pub use resolver::{DirectoryKind, OperatorSource, Resolver};
pub use tls::{CertificatePair, HandshakeFirst, OcspPeer, Tls, TlsVersion};
pub use token_issuers::{KeySource, TokenIssuer, TokenKeys, TokenSelector, is_key_url};
pub use websocket::WebSocket;
pub use wire::route::compression::Mode as Compression;

/// The port clients expect.
pub const DEFAULT_PORT: u16 = 4222;
/// How long a client has to authenticate unless told otherwise.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(2);

/// A port to listen on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    Fixed(u16),
    /// Let the system choose; written as -1.
    Random,
}

impl Port {
    /// The number to bind to: 0 asks the system for a free port.
    pub fn to_bind(self) -> u16 {
        match self {
            Port::Fixed(port) => port,
            Port::Random => 0,
        }
    }
}

/// Everything a server can be told by its flags and its configuration file.
#[derive(Debug, Clone, PartialEq, SmartDefault)]
pub struct Options {
    /// The file these options were read from.
    pub config_file: Option<PathBuf>,
    /// Equal for files that say the same; see [`Map::digest`](crate::Map::digest). Empty without a
    /// file.
    pub config_digest: String,
    #[default("0.0.0.0".into())]
    pub host: String,
    #[default(Port::Fixed(DEFAULT_PORT))]
    pub port: Port,
    pub client_advertise: Option<String>,
    pub server_name: Option<String>,
    pub server_tags: Vec<String>,
    pub server_metadata: BTreeMap<String, String>,
    pub monitoring: Monitoring,
    pub limits: Limits,
    pub logging: Logging,
    pub pid_file: Option<PathBuf>,
    pub ports_file_dir: Option<PathBuf>,
    pub profile_port: Option<Port>,
    pub profile_block_rate: i64,

    /// Mappings of the global account.
    pub mappings: Vec<Mapping>,
    pub accounts: Vec<Account>,
    pub authorization: Authorization,
    pub no_auth_user: Option<String>,
    pub default_sentinel: Option<String>,
    pub logins: Vec<Login>,
    pub token_issuers: Vec<TokenIssuer>,
    pub system_account: Option<String>,
    pub no_system_account: bool,
    pub operators: Vec<OperatorSource>,
    pub trusted_keys: Vec<String>,
    pub resolver: Option<Resolver>,
    pub resolver_tls: Option<Tls>,
    /// Account public key to account JWT.
    pub resolver_preload: BTreeMap<String, String>,
    pub resolver_pinned_accounts: Vec<String>,

    pub tls: Option<Tls>,
    pub allow_non_tls: bool,
    pub ocsp: Ocsp,
    pub ocsp_cache: OcspCache,

    pub jetstream: JetStream,
    /// Account to the domain its leafnode JetStream traffic goes to.
    pub default_jetstream_domain: BTreeMap<String, String>,
    pub cluster: Cluster,
    pub leafnodes: Leafnodes,
    pub gateway: Gateway,
    pub websocket: WebSocket,
    pub mqtt: Mqtt,

    #[default(3600)]
    pub connect_error_reports: u64,
    #[default(1)]
    pub reconnect_error_reports: u64,
    pub no_fast_producer_stall: bool,
    pub disable_sublist_cache: bool,
    pub no_header_support: bool,
    pub proxy_protocol: bool,
    pub trusted_proxies: Vec<String>,
    pub feature_flags: BTreeMap<String, bool>,
    pub max_connect_line_bytes: Option<i32>,
    /// Signature algorithms of JWTs and nkeys, in lower case; all if empty.
    pub allowed_algorithms: Vec<String>,

    /// Blocks that are understood but that this server does not serve.
    pub unserved: Vec<Unserved>,
    pub warnings: Vec<Problem>,
}

impl Options {
    /// The feature flag that adds the domain and the account hash to ack and flow control subjects.
    pub const SCOPED_ACKS_FLAG: &str = "js_ack_fc_v2";

    /// Whether accounts come from JWTs, and not from the configuration.
    pub fn has_account_jwts(&self) -> bool {
        !self.operators.is_empty() || !self.trusted_keys.is_empty()
    }

    /// The users of all configured accounts.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        let of_accounts = self.accounts.iter().flat_map(|account| &account.users);
        self.authorization.users.iter().chain(of_accounts)
    }

    pub fn has_scoped_acks(&self) -> bool {
        self.feature_flags.get(Self::SCOPED_ACKS_FLAG) == Some(&true)
    }

    /// How long a client has to authenticate.
    pub fn authentication_timeout(&self) -> Duration {
        authentication_timeout(self.authorization.timeout, self.tls.as_ref())
    }
}

/// The host of a listener that names none. It does not follow the client host.
const ALL_INTERFACES: &str = "0.0.0.0";

fn authentication_timeout(configured: Option<Duration>, tls: Option<&Tls>) -> Duration {
    let with_tls = |tls: &Tls| tls.timeout + Duration::from_secs(1);
    configured.unwrap_or_else(|| tls.map_or(AUTHENTICATION_TIMEOUT, with_tls))
}

/// The scheme of a URL in lower case; empty if it has none.
pub fn scheme_of(url: &str) -> String {
    let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
    scheme.to_ascii_lowercase()
}

/// The HTTP monitoring listeners. Both are off unless a port is given.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Monitoring {
    /// Where to listen; the client host if absent.
    pub host: Option<String>,
    pub http_port: Option<Port>,
    pub https_port: Option<Port>,
    /// Put before every path, such as `/nats`; empty for none.
    pub base_path: String,
}

/// A block of the configuration whose spelling was checked but which this server cannot serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unserved {
    /// The block as it was written: `jetstream.tpm`.
    pub block: String,
    pub position: Position,
}
