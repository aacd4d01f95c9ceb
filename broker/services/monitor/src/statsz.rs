//! `statsz` and the object by which servers name themselves in system messages.

use std::collections::{BTreeMap, HashSet};

use jetstream::timestamp::Timestamp;
use primitives::json::is_empty;
use serde::Serialize;
use sockets::GatewaySnapshot;

use crate::accountz::DataStats;
use crate::jsz::{self, JetStreamVarz};
use crate::varz::ClientTraffic;
use crate::{FeatureFlags, Sources, process, text};

/// Bit of [`ServerInfo::flags`]: JetStream runs.
const FLAG_JETSTREAM: u64 = 1;

/// The sender of a system message.
#[derive(Clone, Debug, Serialize)]
pub struct ServerInfo {
    pub name: String,
    pub host: String,
    pub id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
    pub ver: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    pub feature_flags: FeatureFlags,
    pub jetstream: bool,
    pub flags: u64,
    /// Number of this message among those of the server.
    pub seq: u64,
    pub time: Timestamp,
}

/// This server as the sender of its next system message.
pub fn server_info(sources: &Sources) -> ServerInfo {
    let server = &sources.hub.shared.options().server;
    let cluster = sources
        .hub
        .routes
        .options()
        .map(|cluster| cluster.name.clone());
    let gateway = sources
        .hub
        .gateways
        .options()
        .map(|gateway| gateway.name.clone());
    // A standalone leafnode is a cluster of its own name.
    let is_leafnode = !sources.hub.leaves.options().remotes.is_empty();
    let own = is_leafnode.then(|| server.server_name.clone());
    let facts = sources.facts();
    let jetstream = sources.engine().is_some();
    ServerInfo {
        name: server.server_name.clone(),
        host: sources.hub.shared.client_address().0,
        id: server.server_id.clone(),
        cluster: gateway.or(cluster).or(own).unwrap_or_default(),
        domain: sources.hub.shared.jetstream().domain.clone(),
        ver: server.version.clone(),
        tags: facts.tags.clone(),
        metadata: facts.metadata.clone(),
        feature_flags: facts.feature_flags,
        jetstream,
        flags: if jetstream { FLAG_JETSTREAM } else { 0 },
        seq: sources.next_sequence(),
        time: text::now(),
    }
}

#[serde_with::skip_serializing_none]
#[derive(Debug, Serialize)]
pub struct ServerStats {
    pub start: Timestamp,
    pub mem: u64,
    pub cores: usize,
    pub cpu: f64,
    pub connections: usize,
    pub total_connections: u64,
    pub active_accounts: usize,
    pub subscriptions: usize,
    pub sent: DataStats,
    pub sent_to_clients: DataStats,
    pub received: DataStats,
    pub received_from_clients: DataStats,
    pub slow_consumers: u64,
    pub slow_consumer_stats: Option<sockets::ByKind>,
    #[serde(skip_serializing_if = "is_empty")]
    pub stale_connections: u64,
    pub stale_connection_stats: Option<sockets::ByKind>,
    #[serde(skip_serializing_if = "is_empty")]
    pub stalled_clients: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteStat>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gateways: Vec<GatewayStat>,
    pub active_servers: usize,
    pub jetstream: Option<JetStreamVarz>,
    pub gomaxprocs: usize,
    /// Only Weir has this; [`ServerInfo::ver`] is that of the nats-server it replaces.
    pub weir_version: String,
}

#[derive(Debug, Serialize)]
pub struct RouteStat {
    pub rid: u64,
    pub name: String,
    pub sent: DataStats,
    pub received: DataStats,
    pub pending: usize,
}

/// A cluster to which this server has an outbound link.
#[derive(Debug, Serialize)]
pub struct GatewayStat {
    pub gwid: u64,
    pub name: String,
    pub sent: DataStats,
    /// Over all inbound links.
    pub received: DataStats,
    pub inbound_connections: usize,
}

fn gateway(cluster: GatewaySnapshot) -> Option<GatewayStat> {
    let outbound = cluster.outbound?.connection;
    let inbound = || cluster.inbound.iter().map(|link| &link.connection);
    Some(GatewayStat {
        gwid: outbound.cid,
        sent: DataStats::new(outbound.out_messages, outbound.out_bytes),
        received: DataStats::new(
            inbound().map(|link| link.in_messages).sum(),
            inbound().map(|link| link.in_bytes).sum(),
        ),
        inbound_connections: cluster.inbound.len(),
        name: cluster.name,
    })
}

/// How many accounts have clients, leafnodes or streams here. The system account always counts.
fn active_accounts(sources: &Sources) -> usize {
    let hub = &sources.hub;
    let mut active = HashSet::from([hub.shared.options().system_account.clone()]);
    let accounts = hub.account_snapshots().into_iter();
    active.extend(
        accounts
            .filter(|account| account.connections + account.leafnodes > 0)
            .map(|account| account.name),
    );
    if let Some(engine) = sources.engine() {
        active.extend(
            engine
                .replicas()
                .iter()
                .map(|asset| asset.replica.account().to_owned()),
        );
    }
    active.len()
}

/// A short summary of the server's statistics.
pub fn statsz(sources: &Sources) -> ServerStats {
    let hub = &sources.hub;
    let totals = hub.totals();
    let clients = ClientTraffic::new(sources);
    let routes: Vec<RouteStat> = hub
        .routes
        .snapshots()
        .into_iter()
        .map(|route| RouteStat {
            rid: route.connection.cid,
            name: route.remote_name,
            sent: DataStats::new(route.connection.out_messages, route.connection.out_bytes),
            received: DataStats::new(route.connection.in_messages, route.connection.in_bytes),
            pending: route.connection.pending_bytes,
        })
        .collect();
    let cores = process::cores();
    ServerStats {
        weir_version: sources.facts().product_version.clone(),
        start: text::timestamp(hub.shared.started()),
        mem: process::memory_bytes(),
        cores,
        cpu: sources.cpu.percent(),
        connections: totals.connections,
        total_connections: totals.total_connections,
        active_accounts: active_accounts(sources),
        subscriptions: totals.subscriptions,
        sent: DataStats::new(totals.out_messages, totals.out_bytes),
        sent_to_clients: DataStats::new(clients.out_messages, clients.out_bytes),
        received: DataStats::new(totals.in_messages, totals.in_bytes),
        received_from_clients: DataStats::new(clients.in_messages, clients.in_bytes),
        slow_consumers: totals.slow_consumers.total(),
        slow_consumer_stats: Some(totals.slow_consumers).filter(|it| it.total() > 0),
        stale_connections: totals.stale_connections.total(),
        stale_connection_stats: Some(totals.stale_connections).filter(|it| it.total() > 0),
        stalled_clients: totals.stalls,
        active_servers: sources.other_servers() + 1,
        routes,
        gateways: hub
            .gateways
            .snapshots()
            .into_iter()
            .filter_map(gateway)
            .collect(),
        jetstream: sources
            .engine()
            .map(|_| jsz::jetstream_varz(sources, false)),
        gomaxprocs: cores,
    }
}
