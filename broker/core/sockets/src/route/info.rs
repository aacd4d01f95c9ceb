//! The INFO that servers exchange on routes, and the cluster URLs advertised to clients.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::Ordering},
};

use identity::SubjectRules;
use routing::{batch, connection::Connection};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::{ServerInfo, SubjectPermission};

use super::nats_server;
use super::pool::{Assignment, Pool};

use super::Routes;
use crate::{
    address::{host_and_port, with_port},
    login::ListenerKind,
    options::ClusterOptions,
    shared::Phase,
};

/// The key of Weir's extension in INFO.
const EXTENSION_KEY: &str = "weir";
/// Peers one INFO may name. A full mesh is not meant for more.
const PEERS_MAX: usize = 1000;

/// The parsed INFO of another server.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerInfo {
    pub server_id: String,
    pub server_name: String,
    pub cluster: String,
    /// Its cluster name is not configured.
    pub is_cluster_dynamic: bool,
    /// `host:port` of its cluster port; empty if it announced no usable address.
    pub address: String,
    /// `host:port` list for clients.
    pub connect_urls: Vec<String>,
    /// `host:port` list for WebSocket clients.
    pub ws_connect_urls: Vec<String>,
    /// The other servers it has routes to.
    pub peers: Vec<KnownPeer>,
    pub extra: Value,
    /// The name of its compression mode; empty if it does not support compression.
    pub compression: String,
    /// Its route permissions; `None` = everything is allowed.
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    /// It understands interest and messages that name a leafnode's site.
    pub knows_sites: bool,
    /// See [`ServerInfo::weir_link`].
    pub link_version: u64,
    pub has_jetstream: bool,
    pub is_nats_server: bool,
    /// The INFO is from nats-server and describes a gateway or a connection for one account, not a server to route to.
    pub is_irrelevant: bool,
    pub links: Advertisements,
    /// Its desired connection pool.
    pub pool: Pool,
    /// The assignment of this connection, as announced by the server that dialled.
    pub assignment: Assignment,
    /// The identity of a leafnode that has just connected to it. Such an INFO has no other news.
    pub new_leaf: Option<String>,
}

/// A server's advertisements of its leafnode and gateway listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Advertisements {
    pub leaf_urls: Vec<String>,
    pub gateway_urls: Vec<String>,
    /// The other clusters that it is connected to, with their addresses.
    pub gateways: Vec<(String, Vec<String>)>,
}

/// A peer that another server gossips.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownPeer {
    pub id: String,
    pub address: String,
}

/// The part of INFO that only Weir servers understand.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Extension {
    address: String,
    peers: Vec<KnownPeer>,
    extra: Value,
    links: Advertisements,
    pool: Pool,
    #[serde(rename = "share", skip_serializing_if = "Option::is_none")]
    assignment: Option<Assignment>,
    #[serde(skip_serializing_if = "Option::is_none")]
    new_leaf: Option<String>,
}

impl PeerInfo {
    fn urls(&self, listener: ListenerKind) -> &[String] {
        match listener {
            ListenerKind::Clients => &self.connect_urls,
            ListenerKind::WebSockets => &self.ws_connect_urls,
        }
    }

    /// Parses an INFO line. `seen_at` is the connection's remote address, which is used for servers that listen on all
    /// addresses and do not know which one is reachable.
    pub fn parse(json: &[u8], seen_at: SocketAddr) -> Result<PeerInfo, serde_json::Error> {
        let info = ServerInfo::parse(json)?;
        let value: Value = serde_json::from_slice(json)?;
        let is_nats_server =
            value.get(EXTENSION_KEY).is_none() && (!info.go.is_empty() || !info.gateway.is_empty());
        let extension = value.get(EXTENSION_KEY).cloned().unwrap_or_default();
        let mut extension: Extension = serde_json::from_value(extension).unwrap_or_default();
        extension.peers.truncate(PEERS_MAX);
        let address = match nats_server::address_in(&info.ip) {
            _ if !extension.address.is_empty() => extension.address,
            Some(address) => address.to_owned(),
            None => reachable(&info.host, info.port, seen_at.ip()),
        };
        // nats-server goes on listing its URLs while it drains its clients.
        let unless_draining = |urls: Vec<String>| if info.ldm { Vec::new() } else { urls };
        Ok(PeerInfo {
            server_id: info.server_id,
            server_name: info.server_name,
            cluster: info.cluster,
            is_cluster_dynamic: info.cluster_dynamic,
            address,
            connect_urls: unless_draining(info.connect_urls),
            ws_connect_urls: unless_draining(info.ws_connect_urls),
            peers: extension.peers,
            extra: extension.extra,
            compression: info.compression,
            import: info.import,
            export: info.export,
            knows_sites: info.lnoc && (!is_nats_server || info.lnocu || info.ln),
            is_nats_server,
            is_irrelevant: !info.gateway.is_empty() || !info.route_account.is_empty(),
            link_version: info.weir_link,
            has_jetstream: info.jetstream,
            links: extension.links,
            pool: extension.pool,
            assignment: extension.assignment.unwrap_or_default(),
            new_leaf: extension.new_leaf,
        })
    }
}

/// The address of a server that listens on `host`. An unspecified host is replaced with `seen_at`.
fn reachable(host: &str, port: u16, seen_at: IpAddr) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => host_and_port(&seen_at.to_string(), port),
        Err(_) if host.is_empty() => host_and_port(&seen_at.to_string(), port),
        _ => host_and_port(host, port),
    }
}

/// A cluster's import and export permissions, for peers and monitoring; `None` = everything is allowed.
pub(super) fn permissions(
    cluster: &ClusterOptions,
) -> (Option<SubjectPermission>, Option<SubjectPermission>) {
    match cluster.permissions.rules() {
        Some(rules) => (
            to_permission(&rules.publish),
            to_permission(&rules.subscribe),
        ),
        None => (None, None),
    }
}

/// Converts rules to their INFO form. Rules that allow everything are omitted.
fn to_permission(rules: &SubjectRules) -> Option<SubjectPermission> {
    (*rules != SubjectRules::default()).then(|| SubjectPermission {
        allow: rules.allow.clone().unwrap_or_default(),
        deny: rules.deny.clone(),
    })
}

impl Routes {
    /// Queues the current INFO on one connection.
    pub(super) fn send_info(&self, connection: &Arc<Connection>) {
        let json = self.info();
        connection.send(json.len(), |out| info_line(out, &json));
    }

    /// The JSON of the INFO line for other servers.
    pub(super) fn info(&self) -> Vec<u8> {
        self.info_with(None)
    }

    /// Like [`Routes::info`], with the assignment that the first INFO of an outbound connection includes.
    pub(super) fn info_with(&self, assignment: Option<&Assignment>) -> Vec<u8> {
        self.encode_info(Extension {
            assignment: assignment.cloned(),
            ..Extension::default()
        })
    }

    /// Completes `extension` with this server's state.
    fn encode_info(&self, extension: Extension) -> Vec<u8> {
        let mut info = self.shared.base_info();
        info.weir_link = crate::link::VERSION;
        let port = self.port.load(Ordering::Relaxed);
        let mut extension = Extension {
            extra: self.extra.lock().clone(),
            links: self.own_advertisements(),
            pool: self.wanted_pool(),
            ..extension
        };
        if let Some(cluster) = self.options() {
            info.cluster = cluster.name.clone();
            info.cluster_dynamic = cluster.is_name_dynamic;
            info.host = cluster.host.clone();
            info.auth_required = cluster.user.is_some();
            info.tls_required = cluster.tls.is_some();
            (info.import, info.export) = permissions(&cluster);
            info.compression = cluster.configured.compression.name().to_owned();
            let advertise = cluster.configured.advertise.as_deref();
            extension.address = advertise.map_or(String::new(), |address| with_port(address, port));
        }
        info.port = port;
        (info.lnoc, info.lnocu, info.ln) = (true, true, true);
        if !extension.address.is_empty() {
            info.ip = nats_server::url(&extension.address);
        }
        info.ldm = self.shared.phase() >= Phase::LameDuck;
        if !info.ldm {
            info.connect_urls = self.shared.own_client_urls();
            info.ws_connect_urls = self.shared.own_websocket_urls();
        }
        extension.peers = self.known_peers();
        let mut value = serde_json::to_value(&info).unwrap_or_default();
        if let (Value::Object(map), Ok(extension)) = (&mut value, serde_json::to_value(&extension))
        {
            map.insert(EXTENSION_KEY.to_owned(), extension);
        }
        value.to_string().into_bytes()
    }

    fn known_peers(&self) -> Vec<KnownPeer> {
        let table = self.table.lock();
        let named = table
            .peers
            .values()
            .filter(|peer| !peer.info.address.is_empty());
        named
            .map(|peer| KnownPeer {
                id: peer.info.server_id.clone(),
                address: peer.info.address.clone(),
            })
            .collect()
    }

    /// Sends the current INFO to every peer.
    pub(crate) fn announce(self: &Arc<Self>) {
        self.close_refused_routes();
        self.broadcast(Extension::default());
    }

    /// Notifies every peer of a leafnode that has connected to this server. Older releases see an ordinary INFO.
    pub(crate) fn announce_leaf(&self, identity: &str) {
        self.broadcast(Extension {
            new_leaf: Some(identity.to_owned()),
            ..Extension::default()
        });
    }

    fn broadcast(&self, extension: Extension) {
        let routes = self.first_connections();
        if routes.is_empty() {
            return;
        }
        let json = self.encode_info(extension);
        batch::run(|| {
            for route in &routes {
                route.send(json.len(), |out| info_line(out, &json));
            }
        });
    }

    /// The client URLs of this cluster's servers. Empty without a cluster.
    pub fn client_urls(&self) -> Vec<String> {
        self.connect_urls(ListenerKind::Clients)
    }

    /// The WebSocket URLs of this cluster's servers.
    pub fn websocket_urls(&self) -> Vec<String> {
        self.connect_urls(ListenerKind::WebSockets)
    }

    /// The URLs of this cluster's servers for one kind of client listener.
    pub(crate) fn connect_urls(&self, listener: ListenerKind) -> Vec<String> {
        if !self.is_clustered() || self.shared.advertised.load().no_advertise {
            return Vec::new();
        }
        let is_lame_duck = self.shared.phase() >= Phase::LameDuck;
        let mut urls = match listener {
            _ if is_lame_duck => Vec::new(),
            ListenerKind::Clients => self.shared.own_client_urls(),
            ListenerKind::WebSockets => self.shared.own_websocket_urls(),
        };
        let table = self.table.lock();
        let others = table.peers.values().flat_map(|it| it.info.urls(listener));
        let others = BTreeSet::from_iter(others.filter(|url| !urls.contains(url)));
        urls.extend(others.into_iter().cloned());
        urls
    }
}

pub(super) fn info_line(out: &mut Vec<u8>, json: &[u8]) {
    out.extend_from_slice(b"INFO ");
    out.extend_from_slice(json);
    out.extend_from_slice(b" \r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unspecified_host_is_replaced_with_the_remote_address() {
        let seen = "10.1.2.3:5555".parse::<SocketAddr>().unwrap().ip();
        assert_eq!(reachable("0.0.0.0", 6222, seen), "10.1.2.3:6222");
        assert_eq!(
            reachable("::", 6222, "fd00::1".parse().unwrap()),
            "[fd00::1]:6222"
        );
        assert_eq!(reachable("a.example", 6222, seen), "a.example:6222");
        for host in ["fd00::1", "[fd00::1]"] {
            assert_eq!(host_and_port(host, 6222), "[fd00::1]:6222");
        }
    }
}
