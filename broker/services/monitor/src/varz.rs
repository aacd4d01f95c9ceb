//! `varz`: the server as a whole.

mod links;

use std::collections::BTreeMap;
use std::time::SystemTime;

use jetstream::timestamp::Timestamp;
use primitives::json::is_empty;
use serde::Serialize;
use serde_json::{Map, Value, json};
use settings::options::RoutePool;
use sockets::{ByKind, ConnectionSnapshot, Traffic};

use crate::jsz::{self, JetStreamVarz};
use crate::trust::TrustStats;
use crate::{FeatureFlags, Sources, process, text};
pub use links::{GatewayVarz, LeafVarz};

#[serde_with::apply(bool => #[serde(skip_serializing_if = "std::ops::Not::not")])]
#[serde_with::apply(Vec => #[serde(skip_serializing_if = "Vec::is_empty")])]
#[serde_with::skip_serializing_none]
#[derive(Debug, Serialize)]
pub struct Varz {
    pub server_id: String,
    pub server_name: String,
    pub version: String,
    pub proto: u32,
    pub go: String,
    pub host: String,
    pub port: u16,
    pub auth_required: bool,
    pub tls_required: bool,
    pub tls_verify: bool,
    pub tls_ocsp_peer_verify: bool,
    pub connect_urls: Vec<String>,
    pub ws_connect_urls: Vec<String>,
    pub max_connections: usize,
    #[serde(skip_serializing_if = "is_empty")]
    pub max_subscriptions: u64,
    pub ping_interval: i64,
    pub ping_max: u32,
    pub http_host: String,
    pub http_port: u16,
    pub http_base_path: String,
    pub https_port: u16,
    /// Seconds.
    pub auth_timeout: f64,
    pub max_control_line: usize,
    pub max_payload: usize,
    pub max_pending: usize,
    pub cluster: ClusterVarz,
    pub gateway: GatewayVarz,
    pub leaf: LeafVarz,
    pub mqtt: Map<String, Value>,
    pub websocket: Map<String, Value>,
    pub jetstream: JetStreamVarz,
    /// Seconds.
    pub tls_timeout: f64,
    pub write_deadline: i64,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub write_timeout: &'static str,
    pub start: Timestamp,
    pub now: Timestamp,
    pub uptime: String,
    /// Resident memory in bytes.
    pub mem: u64,
    pub cores: usize,
    pub gomaxprocs: usize,
    /// Percent of one processor.
    pub cpu: f64,
    pub connections: usize,
    pub total_connections: u64,
    pub routes: usize,
    /// Servers at the other ends of routes.
    pub remotes: usize,
    pub leafnodes: usize,
    pub in_msgs: u64,
    pub in_bytes: u64,
    pub in_client_msgs: u64,
    pub in_client_bytes: u64,
    pub out_msgs: u64,
    pub out_bytes: u64,
    pub out_client_msgs: u64,
    pub out_client_bytes: u64,
    pub slow_consumers: u64,
    pub stale_connections: u64,
    /// Panics that were survived.
    #[serde(skip_serializing_if = "is_empty")]
    pub panics: u64,
    pub stalled_clients: u64,
    pub subscriptions: usize,
    pub http_req_stats: BTreeMap<&'static str, u64>,
    pub config_load_time: Timestamp,
    pub config_digest: String,
    pub tags: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    pub feature_flags: FeatureFlags,
    pub trusted_operators_jwt: Vec<String>,
    pub trusted_operators_claim: Vec<Value>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub system_account: String,
    #[serde(flatten)]
    pub trust: TrustStats,
    pub slow_consumer_stats: ByKind,
    pub stale_connection_stats: ByKind,
    pub disk_io_wait_stats: DiskIoWaitStats,
    pub proxies: Option<Proxies>,
    pub tls_cert_not_after: Option<Timestamp>,
}

/// The proxies that are trusted to identify the clients they forward.
#[derive(Debug, Serialize)]
pub struct Proxies {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted: Vec<Proxy>,
}

#[derive(Debug, Serialize)]
pub struct Proxy {
    pub key: String,
}

#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Debug, Default, Serialize)]
pub struct ClusterVarz {
    pub name: String,
    pub addr: String,
    pub cluster_port: usize,
    pub auth_timeout: f64,
    pub urls: Vec<String>,
    pub tls_timeout: f64,
    pub tls_required: bool,
    /// Always true with TLS, because servers always verify each other's certificates.
    pub tls_verify: bool,
    /// Connections to each server; -1 = one for everything.
    pub pool_size: i64,
    pub write_deadline: i64,
    pub write_timeout: &'static str,
    pub tls_cert_not_after: Option<Timestamp>,
}

/// How often writers queue for the disk. This server has one writer, so the counts are zero.
#[derive(Debug, Default, Serialize)]
pub struct DiskIoWaitStats {
    pub waiters: u64,
    pub waits: u64,
    pub wait_time: u64,
    pub max_wait_time: u64,
}

/// Messages and bytes of clients alone.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct ClientTraffic {
    pub in_messages: u64,
    pub in_bytes: u64,
    pub out_messages: u64,
    pub out_bytes: u64,
}

impl ClientTraffic {
    /// Computes the totals minus the traffic of leafnodes, gateways and the current routes.
    pub fn new(sources: &Sources) -> ClientTraffic {
        let totals = sources.hub.totals();
        let routes = sources.hub.routes.snapshots();
        let without = |all: u64, of_route: fn(&ConnectionSnapshot) -> u64| {
            all.saturating_sub(routes.iter().map(|it| of_route(&it.connection)).sum())
        };
        let mut clients = ClientTraffic {
            in_messages: without(totals.in_messages, |route| route.in_messages),
            in_bytes: without(totals.in_bytes, |route| route.in_bytes),
            out_messages: without(totals.out_messages, |route| route.out_messages),
            out_bytes: without(totals.out_bytes, |route| route.out_bytes),
        };
        for account in sources.hub.account_snapshots() {
            clients.subtract(account.leaf_in, account.leaf_out);
            clients.subtract(account.gateway_in, account.gateway_out);
        }
        clients
    }

    fn subtract(&mut self, received: Traffic, sent: Traffic) {
        self.in_messages = self.in_messages.saturating_sub(received.messages);
        self.in_bytes = self.in_bytes.saturating_sub(received.bytes);
        self.out_messages = self.out_messages.saturating_sub(sent.messages);
        self.out_bytes = self.out_bytes.saturating_sub(sent.bytes);
    }
}

pub fn varz(sources: &Sources) -> Varz {
    let hub = &sources.hub;
    let server = hub.shared.options().server.clone();
    let limits = hub.shared.limits().clone();
    let facts = sources.facts();
    let totals = hub.totals();
    let clients = ClientTraffic::new(sources);
    let cores = process::cores();
    let (host, port) = hub.shared.client_address();
    Varz {
        server_id: server.server_id,
        server_name: server.server_name,
        version: server.version,
        proto: 1,
        go: server.go,
        host,
        port,
        auth_required: facts.auth_required,
        tls_required: facts.tls_required,
        tls_verify: facts.tls_verify,
        tls_ocsp_peer_verify: facts.tls_ocsp_peer_verify,
        connect_urls: hub.routes.client_urls(),
        ws_connect_urls: hub.routes.websocket_urls(),
        max_connections: limits.max_connections,
        max_subscriptions: limits.max_subscriptions.unwrap_or(0),
        ping_interval: text::nanos(limits.ping_interval),
        ping_max: limits.max_pings_out,
        http_host: facts.http_host.clone(),
        http_port: facts.http_port,
        http_base_path: facts.http_base_path.clone(),
        https_port: facts.https_port,
        auth_timeout: limits.auth_timeout.as_secs_f64(),
        max_control_line: limits.max_control_line,
        max_payload: limits.max_payload,
        max_pending: limits.max_pending,
        remotes: hub.routes.peers().len(),
        cluster: cluster(sources),
        gateway: links::gateway(sources),
        leaf: links::leaf(sources),
        mqtt: listener(&facts.mqtt, facts.certificate_ends.mqtt),
        websocket: listener(&facts.websocket, facts.certificate_ends.websocket),
        jetstream: jsz::jetstream_varz(sources, true),
        tls_timeout: facts.tls_timeout.as_secs_f64(),
        write_deadline: text::nanos(limits.write_deadline),
        write_timeout: limits.write_timeout.name(),
        start: text::timestamp(hub.shared.started()),
        now: text::now(),
        uptime: text::lasted(hub.shared.started().elapsed().unwrap_or_default()),
        mem: process::memory_bytes(),
        cores,
        gomaxprocs: cores,
        cpu: sources.cpu.percent(),
        connections: totals.connections,
        total_connections: totals.total_connections,
        routes: totals.routes,
        leafnodes: totals.leafnodes,
        in_msgs: totals.in_messages,
        in_bytes: totals.in_bytes,
        in_client_msgs: clients.in_messages,
        in_client_bytes: clients.in_bytes,
        out_msgs: totals.out_messages,
        out_bytes: totals.out_bytes,
        out_client_msgs: clients.out_messages,
        out_client_bytes: clients.out_bytes,
        slow_consumers: totals.slow_consumers.total(),
        stale_connections: totals.stale_connections.total(),
        panics: totals.panics,
        stalled_clients: totals.stalls,
        subscriptions: totals.subscriptions,
        http_req_stats: sources.request_counts(),
        config_load_time: text::timestamp(facts.config_load_time),
        config_digest: facts.config_digest.clone(),
        tags: facts.tags.clone(),
        metadata: facts.metadata.clone(),
        feature_flags: facts.feature_flags,
        trusted_operators_jwt: facts.trusted_operators_jwt.clone(),
        trusted_operators_claim: facts.trusted_operators_claim.clone(),
        system_account: hub.shared.options().system_account.clone(),
        trust: sources.trust(),
        slow_consumer_stats: totals.slow_consumers,
        stale_connection_stats: totals.stale_connections,
        disk_io_wait_stats: DiskIoWaitStats::default(),
        proxies: (!facts.trusted_proxies.is_empty()).then(|| Proxies {
            trusted: facts
                .trusted_proxies
                .iter()
                .cloned()
                .map(|key| Proxy { key })
                .collect(),
        }),
        tls_cert_not_after: facts.certificate_ends.client.map(text::timestamp),
    }
}

fn listener(
    options: &Map<String, Value>,
    certificate_end: Option<SystemTime>,
) -> Map<String, Value> {
    let mut shown = options.clone();
    if let Some(end) = certificate_end.map(text::timestamp) {
        shown.insert("tls_cert_not_after".to_owned(), json!(end));
    }
    shown
}

fn cluster(sources: &Sources) -> ClusterVarz {
    let Some(cluster) = sources.hub.routes.options() else {
        let gateway = sources.hub.gateways.options();
        return ClusterVarz {
            name: gateway.map_or(String::new(), |gateway| gateway.name.clone()),
            ..ClusterVarz::default()
        };
    };
    let (facts, timeouts) = (sources.facts(), cluster.configured.timeouts);
    ClusterVarz {
        name: cluster.name.clone(),
        addr: cluster.host.clone(),
        cluster_port: usize::from(cluster.port),
        auth_timeout: cluster.configured.auth_timeout().as_secs_f64(),
        urls: facts.cluster_urls.clone(),
        tls_timeout: cluster
            .tls
            .as_ref()
            .map_or(2.0, |tls| tls.timeout.as_secs_f64()),
        tls_required: cluster.tls.is_some(),
        tls_verify: cluster.tls.is_some(),
        pool_size: match cluster.configured.pool {
            RoutePool::Disabled => -1,
            RoutePool::Connections(size) => i64::from(size),
        },
        write_deadline: timeouts.write_deadline.map_or(0, text::nanos),
        write_timeout: timeouts.write_timeout.name(),
        tls_cert_not_after: facts.certificate_ends.cluster.map(text::timestamp),
    }
}
