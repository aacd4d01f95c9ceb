//! Leafnode and gateway links as monitoring and JetStream see them.

use routing::snapshot::ConnectionSnapshot;

/// The server at the other end of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteServer {
    pub id: String,
    pub name: String,
    /// Empty for a standalone server. For a gateway, its name.
    pub cluster: String,
    pub domain: String,
    /// See [`wire::ServerInfo::weir_link`].
    pub weir_link: u64,
}

impl RemoteServer {
    pub(crate) fn of(info: &wire::ServerInfo, cluster: &str) -> RemoteServer {
        RemoteServer {
            id: info.server_id.clone(),
            name: info.server_name.clone(),
            cluster: cluster.to_owned(),
            domain: info.domain.clone(),
            weir_link: info.weir_link,
        }
    }
}

/// One established leafnode link. Its account is that of the connection.
#[derive(Clone, Debug)]
pub struct LeafSnapshot {
    pub connection: ConnectionSnapshot,
    pub remote: RemoteServer,
    /// The account that it is bound to at the other end.
    pub remote_account: String,
    /// This server is the spoke.
    pub is_spoke: bool,
    pub is_solicited: bool,
    pub is_isolated: bool,
    /// This side's current compression mode, by its name in nats-server.
    pub compression: &'static str,
}

/// One configured leafnode remote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafRemoteStatus {
    pub account: String,
    /// `host:port` of each configured URL.
    pub addresses: Vec<String>,
    pub is_connected: bool,
    /// Why the last attempt failed or the last link ended; empty while it is connected.
    pub error: String,
    /// As in the remote's options.
    pub migrate_after: Option<std::time::Duration>,
}

/// One other cluster, configured, discovered or connected to this server.
#[derive(Clone, Debug)]
pub struct GatewaySnapshot {
    pub name: String,
    pub is_configured: bool,
    /// `host:port`, configured and discovered.
    pub addresses: Vec<String>,
    pub outbound: Option<GatewayLink>,
    pub inbound: Vec<GatewayLink>,
    /// Why the last attempt failed or the last outbound link ended; empty while there is one.
    pub error: String,
}

#[derive(Clone, Debug)]
pub struct GatewayLink {
    pub connection: ConnectionSnapshot,
    pub remote: RemoteServer,
}
