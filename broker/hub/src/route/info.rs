//! What servers say about themselves on a route, and what clients are told about the cluster.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::Ordering},
};

use identity::SubjectRules;
use routing::batch;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::{ServerInfo, SubjectPermission};

use super::pool::{Pool, Share};

use super::Routes;
use crate::{
    address::{host_and_port, with_port},
    login::ListenerKind,
    options::ClusterOptions,
    shared::Phase,
};

/// The key in INFO under which servers of this kind say more than the protocol has keys for.
const OWN_KEY: &str = "weir";
/// Peers one INFO may name. A full mesh is not meant for more.
const PEERS_MAX: usize = 1000;

/// What is known about another server.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerInfo {
    pub server_id: String,
    pub server_name: String,
    pub cluster: String,
    /// Nobody chose its cluster's name.
    pub is_cluster_open: bool,
    /// `host:port` of its cluster port; empty when it said nothing usable.
    pub address: String,
    /// `host:port` list for clients.
    pub connect_urls: Vec<String>,
    /// `host:port` list for WebSocket clients.
    pub ws_connect_urls: Vec<String>,
    /// The other servers it has routes to.
    pub peers: Vec<Known>,
    pub extra: Value,
    pub tls_required: bool,
    /// The name of its compression mode; empty when it knows none.
    pub compression: String,
    /// What its permissions allow; `None` = everything.
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    /// It understands interest and messages that name a leafnode's site.
    pub knows_sites: bool,
    pub has_jetstream: bool,
    pub links: Advertisements,
    /// The connections it wants.
    pub pool: Pool,
    /// What the connection carries, said by the server that dialled.
    pub share: Share,
}

/// What a server says about its leafnode and gateway listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Advertisements {
    pub leaf_urls: Vec<String>,
    pub gateway_urls: Vec<String>,
    /// The other clusters that it is connected to, with their addresses.
    pub gateways: Vec<(String, Vec<String>)>,
}

/// A server some other server knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Known {
    pub id: String,
    pub address: String,
}

/// The part of INFO only servers of this kind understand.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Own {
    address: String,
    peers: Vec<Known>,
    extra: Value,
    links: Advertisements,
    pool: Pool,
    #[serde(skip_serializing_if = "Option::is_none")]
    share: Option<Share>,
}

impl PeerInfo {
    fn urls(&self, listener: ListenerKind) -> &[String] {
        match listener {
            ListenerKind::Clients => &self.connect_urls,
            ListenerKind::WebSockets => &self.ws_connect_urls,
        }
    }

    /// Reads an INFO line. `seen_at` is where its connection comes from, for servers that listen
    /// on all addresses and do not know which one is reachable.
    pub fn parse(json: &[u8], seen_at: SocketAddr) -> Result<PeerInfo, serde_json::Error> {
        let info = ServerInfo::parse(json)?;
        let value: Value = serde_json::from_slice(json)?;
        let own = value.get(OWN_KEY).cloned().unwrap_or_default();
        let mut own: Own = serde_json::from_value(own).unwrap_or_default();
        own.peers.truncate(PEERS_MAX);
        let address = match own.address {
            address if address.is_empty() => reachable(&info.host, info.port, seen_at.ip()),
            address => address,
        };
        Ok(PeerInfo {
            server_id: info.server_id,
            server_name: info.server_name,
            cluster: info.cluster,
            is_cluster_open: info.cluster_dynamic,
            address,
            connect_urls: info.connect_urls,
            ws_connect_urls: info.ws_connect_urls,
            peers: own.peers,
            extra: own.extra,
            tls_required: info.tls_required,
            compression: info.compression,
            import: info.import,
            export: info.export,
            knows_sites: info.lnoc,
            has_jetstream: info.jetstream,
            links: own.links,
            pool: own.pool,
            share: own.share.unwrap_or_default(),
        })
    }
}

/// Where a server that listens on `host` can be reached, given where it was seen.
fn reachable(host: &str, port: u16, seen_at: IpAddr) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => host_and_port(&seen_at.to_string(), port),
        Err(_) if host.is_empty() => host_and_port(&seen_at.to_string(), port),
        _ => host_and_port(host, port),
    }
}

/// What a cluster's permissions let in and out, for other servers and for people; `None` = everything.
pub(super) fn permissions(
    cluster: &ClusterOptions,
) -> (Option<SubjectPermission>, Option<SubjectPermission>) {
    match cluster.permissions.rules() {
        Some(rules) => (told(&rules.publish), told(&rules.subscribe)),
        None => (None, None),
    }
}

/// Rules as other servers are told them; those that allow everything are not worth a word.
fn told(rules: &SubjectRules) -> Option<SubjectPermission> {
    (*rules != SubjectRules::default()).then(|| SubjectPermission {
        allow: rules.allow.clone().unwrap_or_default(),
        deny: rules.deny.clone(),
    })
}

impl Routes {
    /// The JSON of the INFO line for other servers.
    pub(super) fn info(&self) -> Vec<u8> {
        self.info_with(None)
    }

    /// [`Hub::route_info`] as the first words on a connection this server dialled.
    pub(super) fn info_with(&self, share: Option<&Share>) -> Vec<u8> {
        let mut info = self.shared.base_info();
        let port = self.port.load(Ordering::Relaxed) as u16;
        let mut own = Own {
            extra: self.extra.lock().clone(),
            links: self.own_advertisements(),
            pool: self.wanted_pool(),
            share: share.cloned(),
            ..Own::default()
        };
        if let Some(cluster) = self.options() {
            info.cluster = cluster.name.clone();
            info.cluster_dynamic = cluster.is_name_open;
            info.host = cluster.host.clone();
            info.auth_required = cluster.user.is_some();
            info.tls_required = cluster.tls.is_some();
            (info.import, info.export) = permissions(&cluster);
            info.compression = cluster.compression.name().to_owned();
            let advertise = cluster.advertise.as_deref();
            own.address = advertise.map_or(String::new(), |address| with_port(address, port));
        }
        info.port = port;
        info.lnoc = true;
        info.ldm = self.shared.phase() >= Phase::LameDuck;
        if !info.ldm {
            info.connect_urls = self.shared.own_client_urls();
            info.ws_connect_urls = self.shared.own_websocket_urls();
        }
        own.peers = self.known_peers();
        let mut value = serde_json::to_value(&info).unwrap_or_default();
        if let (Value::Object(map), Ok(own)) = (&mut value, serde_json::to_value(&own)) {
            map.insert(OWN_KEY.to_owned(), own);
        }
        value.to_string().into_bytes()
    }

    fn known_peers(&self) -> Vec<Known> {
        let table = self.table.lock();
        let named = table
            .peers
            .values()
            .filter(|peer| !peer.info.address.is_empty());
        named
            .map(|peer| Known {
                id: peer.info.server_id.clone(),
                address: peer.info.address.clone(),
            })
            .collect()
    }

    /// Sends the present INFO to every server.
    pub(crate) fn announce(self: &Arc<Self>) {
        let routes = self.first_connections();
        if routes.is_empty() {
            return;
        }
        let json = self.info();
        batch::run(|| {
            for route in &routes {
                route.send(json.len(), |out| info_line(out, &json));
            }
        });
    }

    /// Where clients find the servers of this cluster. Empty without a cluster.
    pub fn client_urls(&self) -> Vec<String> {
        self.connect_urls(ListenerKind::Clients)
    }

    /// Where clients that speak WebSocket find the servers of this cluster.
    pub fn websocket_urls(&self) -> Vec<String> {
        self.connect_urls(ListenerKind::WebSockets)
    }

    /// Where clients of one kind find the servers of this cluster.
    pub(crate) fn connect_urls(&self, listener: ListenerKind) -> Vec<String> {
        if !self.is_clustered() || self.shared.advertised.load().nothing {
            return Vec::new();
        }
        let mut urls = BTreeSet::new();
        let leaving = self.shared.phase() >= Phase::LameDuck;
        let own = match listener {
            _ if leaving => Vec::new(),
            ListenerKind::Clients => self.shared.own_client_urls(),
            ListenerKind::WebSockets => self.shared.own_websocket_urls(),
        };
        let table = self.table.lock();
        urls.extend(
            table
                .peers
                .values()
                .flat_map(|peer| peer.info.urls(listener).iter().cloned()),
        );
        let others = urls
            .into_iter()
            .filter(|url| !own.contains(url))
            .collect::<Vec<_>>();
        own.iter().cloned().chain(others).collect()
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
    fn a_server_on_all_addresses_is_where_it_was_seen() {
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
