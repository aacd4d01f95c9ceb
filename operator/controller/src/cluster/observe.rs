//! Reads the brokers' monitoring pages, on which they report about themselves and each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use api::ClusterSpec;
pub use diagnostics::health::StopSafety;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use reconcile::Secret;
use serde::Deserialize;

use super::certificates::Listener;
use super::floor::Levels;
use super::pages;
use super::recovery::{LISTED_STREAMS_MAX, Reports};
use super::token_login::IssuerReport;
use crate::names;

/// The observed state of the brokers.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// Each server's report, by name. Servers that did not respond are missing.
    pub servers: BTreeMap<String, ServerReport>,
    /// Whether each server is safe to stop, including those that did not respond.
    pub stop_safety: BTreeMap<String, StopSafety>,
    /// Servers that have a pod but are not members, according to the brokers.
    pub non_members: BTreeSet<String>,
    pub meta_leader: Option<String>,
    /// Members of the meta group that are offline.
    pub offline: Vec<String>,
    /// Each server's own view of the quorum.
    pub quorum: Reports,
}

/// One server's report about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerReport {
    /// The server's ID in the system account.
    pub id: String,
    /// Its feature levels, once its JetStream has started.
    pub levels: Option<Levels>,
    /// The hash of the configuration that it has loaded.
    pub config: Option<String>,
    /// It has loaded only the certificates and credentials of that configuration, as brokers of 0.4.0 can.
    pub has_unloaded_options: bool,
    /// The revision of the route certificates that it has loaded.
    pub route_tls: Option<String>,
    /// The expiry times of the certificates that its listeners present.
    pub certificate_ends: BTreeMap<Listener, Timestamp>,
    /// The size of the messages in its file store.
    pub stored_bytes: Option<u64>,
    pub leafnode_remotes: Vec<RemoteReport>,
    pub gateways: Vec<RemoteReport>,
    pub token_issuers: Vec<IssuerReport>,
}

/// An outbound link on the page `leafz` or `gatewayz`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct RemoteReport {
    /// The gateway's name. Empty for a leafnode remote.
    pub name: String,
    /// The leafnode remote's local account. Empty for a gateway.
    pub account: String,
    pub urls: Vec<String>,
    pub connected: bool,
    /// Why the last attempt or connection ended.
    pub error: String,
}

#[derive(Deserialize)]
struct Links {
    #[serde(default)]
    remotes: Vec<RemoteReport>,
}

#[derive(Deserialize)]
struct Varz {
    server_id: String,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
    #[serde(flatten)]
    client: Certificate,
    #[serde(default)]
    cluster: Certificate,
    #[serde(default)]
    websocket: Certificate,
    #[serde(default)]
    mqtt: Certificate,
    #[serde(default)]
    leaf: Certificate,
    #[serde(default)]
    gateway: Certificate,
    #[serde(default)]
    jetstream: JetStreamVarz,
    #[serde(default)]
    token_issuers: Vec<IssuerReport>,
}

/// A listener's certificate, if it uses TLS.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Certificate {
    tls_cert_not_after: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct JetStreamVarz {
    stats: Option<JetStreamStats>,
}

#[derive(Deserialize)]
struct JetStreamStats {
    /// Bytes of messages in files.
    storage: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Jsz {
    meta_cluster: Option<MetaCluster>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MetaCluster {
    leader: String,
    replicas: Vec<Replica>,
}

#[derive(Deserialize)]
struct Replica {
    name: String,
    #[serde(default)]
    offline: bool,
}

const PORT: u16 = names::MONITOR_PORT as u16;
const UNAVAILABLE: u16 = 503;
const NOT_FOUND: u16 = 404;

/// Queries all servers whose pod has an address. Those that require no login ignore the token.
pub async fn observe(
    pods: &BTreeMap<String, Pod>,
    spec: &ClusterSpec,
    token: Option<&Secret>,
) -> Observed {
    let addresses: BTreeMap<&String, IpAddr> = pods
        .iter()
        .filter_map(|(server, pod)| Some((server, address(pod)?)))
        .collect();
    let mut observed = Observed::default();
    let requests = addresses.iter().map(|(server, address)| async move {
        let (varz, levels, leafnodes, gateways) = futures::join!(
            pages::read::<Varz>(*address, PORT, token, "/varz", 200),
            levels(*address),
            remotes(*address, token, "/leafz", !spec.leafnode_remotes.is_empty()),
            remotes(*address, token, "/gatewayz", spec.gateway.is_some()),
        );
        (*server, *address, varz, levels, leafnodes, gateways)
    });
    let mut responding = Vec::new();
    for (server, address, varz, levels, leafnode_remotes, gateways) in join_all(requests).await {
        match varz {
            Ok(mut varz) => {
                responding.push(address);
                let report = ServerReport {
                    certificate_ends: varz.certificate_ends(),
                    id: varz.server_id,
                    levels,
                    config: varz.metadata.remove(names::CONFIG_METADATA),
                    has_unloaded_options: varz.metadata.contains_key("weir_restart_required"),
                    route_tls: varz.metadata.remove(names::ROUTE_TLS_METADATA),
                    stored_bytes: varz.jetstream.stats.map(|stats| stats.storage),
                    token_issuers: varz.token_issuers,
                    leafnode_remotes,
                    gateways,
                };
                observed.servers.insert(server.clone(), report);
            }
            Err(error) => {
                tracing::debug!(server, %error, "broker monitoring endpoint not responding")
            }
        }
    }
    for address in &responding {
        if observed.read_meta_group(*address, token).await {
            break;
        }
    }
    observed.check_quorum(&addresses, token).await;
    let address_of = |server: &String| {
        let address = addresses.get(server).copied();
        address.filter(|_| observed.servers.contains_key(server))
    };
    // Query the leader first: it learns of membership changes first, and a removed server may never learn of its removal.
    let leader = observed.meta_leader.as_ref().and_then(address_of);
    let requests = pods.keys().map(|server| {
        let first = leader.into_iter().chain(address_of(server));
        let requests: Vec<IpAddr> = first.chain(responding.iter().copied()).collect();
        async move { (server, stop_safety(server, &requests).await) }
    });
    for (server, stop_safety) in join_all(requests).await {
        match stop_safety {
            Some(Ok(stop_safety)) => drop(observed.stop_safety.insert(server.clone(), stop_safety)),
            Some(Err(NotMember)) => drop(observed.non_members.insert(server.clone())),
            None => {}
        }
    }
    observed
}

async fn levels(address: IpAddr) -> Option<Levels> {
    match pages::read_text(SocketAddr::new(address, PORT), "/metrics").await {
        Ok(metrics) => Levels::parse(&metrics),
        Err(error) => {
            tracing::debug!(%address, %error, "cannot read the feature level");
            None
        }
    }
}

async fn remotes(
    address: IpAddr,
    token: Option<&Secret>,
    path: &str,
    is_configured: bool,
) -> Vec<RemoteReport> {
    if !is_configured {
        return Vec::new();
    }
    match pages::read::<Links>(address, PORT, token, path, 200).await {
        Ok(page) => page.remotes,
        Err(error) => {
            tracing::debug!(%address, path, %error, "cannot read the state of links");
            Vec::new()
        }
    }
}

impl Varz {
    fn certificate_ends(&self) -> BTreeMap<Listener, Timestamp> {
        let listeners = [
            (Listener::Client, &self.client),
            (Listener::Cluster, &self.cluster),
            (Listener::WebSocket, &self.websocket),
            (Listener::Mqtt, &self.mqtt),
            (Listener::Leafnode, &self.leaf),
            (Listener::Gateway, &self.gateway),
        ];
        let ends = listeners.into_iter().filter_map(|(listener, certificate)| {
            let end = certificate.tls_cert_not_after.as_ref()?.parse().ok()?;
            Some((listener, end))
        });
        ends.collect()
    }
}

/// The server is not a member of the cluster.
struct NotMember;

/// Queries the first address, and the second if that fails.
async fn stop_safety(server: &str, requests: &[IpAddr]) -> Option<Result<StopSafety, NotMember>> {
    let path = format!("/safez?server={server}");
    // Try at most two brokers, so that one that knows the server but has no result does not cause requests to all the others.
    for address in requests.iter().take(2) {
        match pages::read(*address, PORT, None, &path, UNAVAILABLE).await {
            Ok(stop_safety) => return Some(Ok(stop_safety)),
            Err(pages::Error::Status(NOT_FOUND)) => return Some(Err(NotMember)),
            Err(error) => tracing::debug!(server, %error, "safe-to-stop check (/safez) failed"),
        }
    }
    None
}

impl Observed {
    /// Reads the quorum reports, and discards a leader that has lost its majority but still calls itself the
    /// leader on other pages.
    async fn check_quorum(
        &mut self,
        addresses: &BTreeMap<&String, IpAddr>,
        token: Option<&Secret>,
    ) {
        let path = &format!("/quorumz?streams={LISTED_STREAMS_MAX}");
        let responding = addresses
            .iter()
            .filter(|(server, _)| self.servers.contains_key(**server));
        let requests = responding.map(|(server, address)| async move {
            let report = pages::read(*address, PORT, token, path, 200).await.ok()?;
            Some(((*server).clone(), report))
        });
        self.quorum = join_all(requests).await.into_iter().flatten().collect();
        let claimed = self
            .meta_leader
            .as_ref()
            .and_then(|leader| self.quorum.get(leader));
        if claimed.is_some_and(|report| !report.leads) {
            self.meta_leader = None;
        }
    }

    /// Reads the meta group's leader and members from one broker. Returns whether it listed the members,
    /// which only the leader does.
    async fn read_meta_group(&mut self, address: IpAddr, token: Option<&Secret>) -> bool {
        let page: Result<Jsz, _> = pages::read(address, PORT, token, "/jsz", 200).await;
        let Some(meta) = page.ok().and_then(|page| page.meta_cluster) else {
            return false;
        };
        if meta.leader.is_empty() {
            return false;
        }
        let is_complete = !meta.replicas.is_empty();
        let away = meta.replicas.into_iter().filter(|replica| replica.offline);
        self.offline = away.map(|replica| replica.name).collect();
        self.meta_leader = Some(meta.leader);
        is_complete
    }
}

pub fn address(pod: &Pod) -> Option<IpAddr> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()
}
