//! The hub's options: the server's identity, limits and listeners.
//!
//! A field `configured` is a block of the configuration as parsed. Beside it stands what had to be loaded or resolved.

mod gateway;
mod leaf;

pub use self::{
    gateway::{GatewayOptions, GatewayRemote},
    leaf::{
        ClientTls, HttpProxy, LeafListener, LeafOptions, LeafRemote, LeafUrl, RemoteSettings,
        SignedCredentials, Signer,
    },
};
use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use identity::Permissions;
use serde::{Deserialize, Serialize};
pub use settings::options::{Compression, HandshakeFirst, LinkTimeouts, WriteTimeout};
use smart_default::SmartDefault;
use tokio::net::lookup_host;

/// Everything a hub needs to know before its first connection.
#[derive(Clone, SmartDefault)]
pub struct Options {
    pub server: ServerMetadata,
    pub advertised: Advertised,
    pub limits: Limits,
    /// TLS on the client port; `None` = plain text only.
    pub tls: Option<TlsOptions>,
    /// Routes to the other servers of the cluster; `None` = a standalone server.
    pub cluster: Option<ClusterOptions>,
    /// The listener for WebSocket clients; `None` = there is none.
    pub websocket: Option<WebSocketOptions>,
    /// `None` = MQTT is not served, over WebSocket either.
    pub mqtt: Option<MqttOptions>,
    /// Its remotes are dialled once [`crate::Leaves::set_options`] is called.
    pub leafnodes: LeafOptions,
    /// `None` = not part of a super-cluster. Its remotes are dialled once [`crate::Gateways::serve`] is called.
    pub gateway: Option<GatewayOptions>,
    /// The account whose users can monitor the servers, `$SYS` unless configured.
    #[default("$SYS")]
    pub system_account: String,
    /// Disables the publishers' caches of recent subscription matches.
    pub no_match_cache: bool,
    /// The memory that connections share with the rest of the broker.
    pub memory: Arc<budget::Pool>,
}

/// The part of an INFO line that is the same for every connection.
#[derive(Clone, Debug, SmartDefault)]
pub struct ServerMetadata {
    /// Public nkey of the server (`N…`), new at each start.
    pub server_id: String,
    /// Stable name; the same as `server_id` if none is configured.
    pub server_name: String,
    /// As configured. A server can have one without a cluster port.
    pub cluster_name: String,
    /// The nats-server version whose behaviour is matched.
    #[default("2.15.3")]
    pub version: String,
    /// The Go version that nats-server reports. Some clients parse it.
    #[default("go1.26.8")]
    pub go: String,
    /// The host sent to clients, as configured.
    #[default("0.0.0.0")]
    pub host: String,
    /// Client port; if it is 0, [`crate::Clients::serve`] uses the listener's.
    pub port: u16,
    /// Public curve key (`X…`) for encrypted requests to this server.
    pub xkey: Option<String>,
    #[default(5)]
    pub api_level: u32,
}

/// The JetStream fields of this server's INFO. Can change while the hub runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JetStreamInfo {
    pub is_on: bool,
    /// Its domain, empty if it has none.
    pub domain: String,
}

/// The server addresses advertised to clients. Can change while the hub runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertised {
    /// `host:port` put into `connect_urls` in place of the listen addresses.
    pub address: Option<String>,
    /// Advertise no server addresses to clients.
    pub no_advertise: bool,
}

/// Limits of client connections. All of them may be changed while the hub runs
/// (`Hub::set_limits`); a connection sees the new ones at its next operation.
#[derive(Clone, Debug, SmartDefault)]
pub struct Limits {
    pub configured: settings::options::Limits,
    /// The longest `CONNECT` line of a client, if it differs from `max_control_line`.
    pub max_connect_line: Option<usize>,
    /// How many connections beyond `max_connections` may try to log in. Only the system account's are admitted.
    /// If there is a reserve, `max_subscriptions` does not apply to that account either.
    pub system_reserve: usize,
    /// Time for CONNECT when authentication is required.
    #[default(Duration::from_secs(2))]
    pub auth_timeout: Duration,
    /// Drop messages for a slow consumer at once instead of stalling the publisher first.
    pub no_fast_producer_stall: bool,
    /// Clients may connect through a proxy that sends a PROXY protocol header.
    pub proxy_protocol: bool,
    /// Clients may not use headers at all.
    pub no_header_support: bool,
}

impl Limits {
    /// The number of clients at which a new one is refused before its login.
    pub(crate) fn max_accepted(&self) -> usize {
        self.max_connections.saturating_add(self.system_reserve)
    }
}

impl std::ops::Deref for Limits {
    type Target = settings::options::Limits;

    fn deref(&self) -> &Self::Target {
        &self.configured
    }
}

/// TLS on the client port.
#[derive(Clone)]
pub struct TlsOptions {
    /// Determines the certificates, client verification and protocol versions.
    pub config: Arc<tokio_rustls::rustls::ServerConfig>,
    /// The configuration asks for client certificates (`tls_verify` in INFO).
    pub verify: bool,
    pub timeout: Duration,
    pub handshake_first: HandshakeFirst,
    /// Clients may stay on plain text (`tls_available` instead of `tls_required` in INFO).
    pub allow_non_tls: bool,
    /// Handshakes that may begin in one second; `None` = unlimited.
    pub connection_rate_limit: Option<u64>,
}

/// The WebSocket listener.
#[derive(Clone, Default)]
pub struct WebSocketOptions {
    pub configured: settings::options::WebSocket,
    pub tls: Option<TlsOptions>,
}

/// The MQTT listener and its sessions.
#[derive(Clone)]
pub struct MqttOptions {
    pub configured: settings::options::Mqtt,
    /// Over WebSocket, that listener's TLS applies instead.
    pub tls: Option<TlsOptions>,
    /// This server's JetStream domain, even if its JetStream is off; empty for none.
    pub own_domain: String,
    pub account_domains: BTreeMap<String, String>,
    /// This server is configured to run JetStream, although that may not have started yet.
    pub has_jetstream: bool,
}

/// Decides whether a server is admitted, given its certificate chain in DER.
pub type Admission = Arc<dyn Fn(&[Vec<u8>]) -> bool + Send + Sync>;

/// Resolves a `host:port` to its current addresses.
pub type Lookup =
    Arc<dyn Fn(&str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync>;

/// Resolves with the system's resolver.
fn system_lookup(address: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    let address = address.to_owned();
    Box::pin(async move { Ok(lookup_host(address).await?.collect()) })
}

/// How this server finds and trusts its peers.
#[derive(Clone, SmartDefault)]
pub struct ClusterOptions {
    pub configured: settings::options::Cluster,
    /// Peers with another cluster name are refused.
    #[default("weir")]
    pub name: String,
    /// No name is configured: the server adopts that of the first peer that has one.
    pub is_name_dynamic: bool,
    #[default("0.0.0.0")]
    pub host: String,
    /// Cluster port; if it is 0, [`crate::Routes::serve`] uses the listener's.
    pub port: u16,
    /// User and password that a peer must present. This server presents them when it dials, unless the password is a
    /// bcrypt hash.
    pub user: Option<(String, String)>,
    pub tls: Option<RouteTls>,
    /// Authorizes inbound servers by their certificate chain, leaf first, in place of user and password.
    pub admits: Option<Admission>,
    #[default(Arc::new(system_lookup))]
    pub lookup: Lookup,
    /// The first failed attempt is logged, and then every nth: before the first route to the peer, and after it.
    #[default(3600)]
    pub connect_error_reports: u64,
    #[default(1)]
    pub reconnect_error_reports: u64,
    /// `publish` filters the local interest that is sent to peers, and `subscribe` the peers' interest that is served.
    pub permissions: Permissions,
}

/// Both directions of TLS between servers.
#[derive(Clone)]
pub struct RouteTls {
    pub server: Arc<tokio_rustls::rustls::ServerConfig>,
    pub client: Arc<tokio_rustls::rustls::ClientConfig>,
    /// Decides by their certificates whether connected servers may stay connected.
    pub accepts: Admission,
    pub timeout: Duration,
}

/// The address of a peer's route listener, with the credentials from its URL.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RouteUrl {
    pub host: String,
    pub port: u16,
    pub user: Option<(String, String)>,
}
