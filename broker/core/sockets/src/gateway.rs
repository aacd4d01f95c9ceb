//! Gateways: links between the clusters of a super-cluster.
//!
//! Every server keeps one outbound connection to each other cluster. On it, the server sends messages and receives that
//! whole cluster's interest. Inbound connections are the reverse. Only interest-only mode is supported, as nats-server
//! uses since 2.9.
//!
//! - `gateway` (here): the table of clusters, and the interface of [`Gateways`].
//! - [`dial`]: the tasks that maintain outbound connections; [`session`]: the protocol of one connection.

mod dial;
mod session;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use routing::{
    batch,
    connection::{Connection, signal},
    snapshot::snapshot,
};
use tokio::{net::TcpListener, sync::watch};
use wire::{CloseReason, ServerInfo, encode};

use crate::{
    accept::record_bound_port,
    address::{addresses_of, host_and_port, split},
    link::{self, GatewayLink, GatewaySnapshot, Handshake, PROTOCOL, RemoteServer},
    login::servers::Passwords,
    options::{GatewayOptions, GatewayRemote},
    route::{Advertisements, ClusterChange, ClusterObserver, Routes},
    shared::{Phase, Shared},
};
use routing::Router;

/// Maximum number of remote clusters that are tracked at once.
const CLUSTERS_MAX: usize = 256;

pub struct Gateways {
    router: Arc<Router>,
    shared: Arc<Shared>,
    routes: Arc<Routes>,
    options: ArcSwapOption<GatewayOptions>,
    port: AtomicU16,
    passwords: Passwords,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// The listener is open, so it may be advertised to other clusters.
    is_serving: bool,
    /// The clusters with a dial task, by name.
    clusters: BTreeMap<String, Cluster>,
    /// Every connection with a session, by id.
    connections: HashMap<u64, Entry>,
}

struct Cluster {
    discovered: Vec<(String, u16)>,
    error: String,
    /// Wakes the cluster's dial task. Dropped to stop it.
    wake: watch::Sender<()>,
}

#[derive(Clone)]
struct Entry {
    connection: Arc<Connection>,
    is_outbound: bool,
    /// Present once it is established.
    remote: Option<RemoteServer>,
}

impl Table {
    fn links<'a>(&'a self, cluster: &'a str, is_outbound: bool) -> impl Iterator<Item = &'a Entry> {
        self.connections.values().filter(move |entry| {
            let remote = entry.remote.as_ref();
            entry.is_outbound == is_outbound && remote.is_some_and(|it| it.cluster == cluster)
        })
    }
}

impl GatewayOptions {
    fn remote(&self, name: &str) -> Option<&GatewayRemote> {
        self.remotes.iter().find(|remote| remote.name == name)
    }

    fn allows(&self, name: &str) -> bool {
        name != self.name && (!self.configured.reject_unknown || self.remote(name).is_some())
    }
}

impl Gateways {
    pub(crate) fn new(shared: &Arc<Shared>, routes: &Arc<Routes>) -> Arc<Gateways> {
        let options = shared.options().gateway.clone();
        let gateways = Arc::new(Gateways {
            router: shared.router.clone(),
            shared: shared.clone(),
            routes: routes.clone(),

            port: AtomicU16::new(options.as_ref().map_or(0, |options| options.port)),
            options: ArcSwapOption::from(options.map(Arc::new)),
            passwords: Passwords::default(),
            table: Mutex::default(),
        });
        routes.add_observer(&gateways);
        gateways
    }

    pub fn connections(&self) -> Vec<Arc<Connection>> {
        let table = self.table.lock();
        table
            .connections
            .values()
            .map(|entry| entry.connection.clone())
            .collect()
    }

    pub fn options(&self) -> Option<Arc<GatewayOptions>> {
        self.options.load_full()
    }

    /// 0 without gateways.
    pub fn port(&self) -> u16 {
        self.port.load(Ordering::Relaxed)
    }

    /// Dials the other clusters and accepts their servers until shutdown.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        record_bound_port(&self.port, &listener);
        self.table.lock().is_serving = true;
        self.dial_configured();
        self.discover_from_peers();
        self.routes.announce();
        self.shared
            .accept_until(Phase::Stopped, listener, |socket, peer| {
                task_cpu::spawn(
                    "gateway",
                    session::accept(self.clone(), Handshake::new(socket, peer)),
                );
            })
            .await;
    }

    /// Replaces the options, except for the name and the listen address. Does nothing on a server that started without
    /// gateways.
    pub fn set_options(self: &Arc<Self>, options: GatewayOptions) {
        let Some(before) = self.options() else {
            return;
        };
        let options = Arc::new(GatewayOptions {
            name: before.name.clone(),
            host: before.host.clone(),
            ..options
        });
        self.options.store(Some(options.clone()));
        let mut table = self.table.lock();
        table.clusters.retain(|name, _| {
            let is_removed = before.remote(name).is_some() && options.remote(name).is_none();
            options.allows(name) && !is_removed
        });
        for entry in table.connections.values() {
            entry.connection.signal(signal::REAUTHENTICATE);
        }
        drop(table);
        self.dial_configured();
        self.routes.announce();
        self.announce();
    }

    fn dial_configured(self: &Arc<Self>) {
        for remote in self.options().iter().flat_map(|options| &options.remotes) {
            self.discover(&remote.name, &[]);
        }
    }

    /// Dials the clusters that this server's route peers are connected to.
    pub(crate) fn discover_from_peers(self: &Arc<Self>) {
        for (name, addresses) in self.routes.advertised(|peer| &peer.gateways) {
            if self.options().is_none() {
                return self.shared.log_link_error(format_args!(
                    "Received information about gateway {name:?} from a route, but gateway is not configured"
                ));
            }
            self.discover(&name, &addresses);
        }
    }

    /// Adds a cluster or more of its addresses, and starts its dial task if there is none.
    fn discover(self: &Arc<Self>, name: &str, addresses: &[String]) {
        let Some(options) = self.options().filter(|options| options.allows(name)) else {
            return;
        };
        let mut table = self.table.lock();
        let found: Vec<_> = link::discovered(addresses).collect();
        if let Some(cluster) = table.clusters.get_mut(name) {
            let new: Vec<_> = found
                .into_iter()
                .filter(|address| !cluster.discovered.contains(address))
                .collect();
            if !new.is_empty() {
                // Newest first, so that truncation drops the oldest.
                cluster.discovered.splice(..0, new);
                cluster.discovered.truncate(link::DISCOVERED_MAX);
                cluster.wake.send_replace(());
            }
            return;
        }
        let can_be_dialled = !found.is_empty() || options.remote(name).is_some();
        if table.is_serving && can_be_dialled && table.clusters.len() < CLUSTERS_MAX {
            let (wake, woken) = watch::channel(());
            let cluster = Cluster {
                discovered: found,
                error: String::new(),
                wake,
            };
            table.clusters.insert(name.to_owned(), cluster);
            task_cpu::spawn(
                "gateway",
                dial::keep_connected(self.clone(), name.to_owned(), woken),
            );
        }
    }

    /// `host:port` of a cluster's servers, the configured ones first.
    fn addresses(&self, name: &str, cluster: Option<&Cluster>) -> Vec<String> {
        let options = self.options();
        let configured = options
            .iter()
            .filter_map(|options| options.remote(name))
            .flat_map(|remote| &remote.urls);
        let mut addresses: Vec<String> = configured
            .map(|url| host_and_port(&url.host, url.port))
            .collect();
        for (host, port) in cluster.iter().flat_map(|cluster| &cluster.discovered) {
            let address = host_and_port(host, *port);
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// The clusters that this server has an outbound connection to, with their addresses.
    pub(crate) fn connected(&self) -> Vec<(String, Vec<String>)> {
        let table = self.table.lock();
        let connected = table
            .clusters
            .iter()
            .filter(|(name, _)| table.links(name, true).next().is_some());
        connected
            .map(|(name, cluster)| (name.clone(), self.addresses(name, Some(cluster))))
            .collect()
    }

    /// Whether a nats-server is at the other end of a gateway connection.
    pub fn has_foreign_gateway(&self) -> bool {
        let table = self.table.lock();
        let mut remotes = table
            .connections
            .values()
            .filter_map(|it| it.remote.as_ref());
        remotes.any(|remote| remote.weir_link == 0)
    }

    /// Every other cluster, by name.
    pub fn snapshots(&self) -> Vec<GatewaySnapshot> {
        let Some(options) = self.options() else {
            return Vec::new();
        };
        let table = self.table.lock();
        let connected = table
            .connections
            .values()
            .filter_map(|entry| Some(&entry.remote.as_ref()?.cluster));
        let names: std::collections::BTreeSet<&String> =
            table.clusters.keys().chain(connected).collect();
        let links = |name, is_outbound| {
            let mut links: Vec<GatewayLink> = table
                .links(name, is_outbound)
                .map(|entry| GatewayLink {
                    connection: snapshot(&entry.connection),
                    remote: entry.remote.clone().unwrap_or_default(),
                })
                .collect();
            links.sort_unstable_by_key(|link| link.connection.cid);
            links
        };
        let snapshots = names.into_iter().map(|name| {
            let cluster = table.clusters.get(name);
            GatewaySnapshot {
                name: name.clone(),
                is_configured: options.remote(name).is_some(),
                addresses: self.addresses(name, cluster),
                outbound: links(name, true).pop(),
                inbound: links(name, false),
                error: cluster.map_or(String::new(), |cluster| cluster.error.clone()),
            }
        });
        snapshots.collect()
    }

    /// This server's gateway URL, as advertised to other clusters.
    pub(crate) fn own_urls(&self) -> Vec<String> {
        let Some(options) = self.options().filter(|_| self.table.lock().is_serving) else {
            return Vec::new();
        };
        let mut urls = addresses_of(
            options.configured.advertise.as_deref(),
            &options.host,
            self.port(),
        );
        urls.truncate(1);
        if urls.is_empty() {
            // The host has only loopback addresses.
            urls.push(host_and_port("127.0.0.1", self.port()));
        }
        urls
    }

    fn info(&self, options: &GatewayOptions) -> ServerInfo {
        let mut urls = self.own_urls();
        let own_url = urls.first().cloned().unwrap_or_default();
        urls.extend(self.routes.advertised(|peer| &peer.gateway_urls));
        urls.dedup();
        let (host, port) = split(&own_url, self.port());
        ServerInfo {
            proto: PROTOCOL,
            host,
            port,
            auth_required: options.user.is_some(),
            tls_required: options.tls.is_some(),
            tls_verify: options.tls.is_some(),
            gateway: options.name.clone(),
            gateway_url: own_url,
            gateway_urls: urls,
            gateway_nrp: true,
            gateway_iom: true,
            xkey: String::new(),
            weir_link: link::VERSION,
            ..self.shared.base_info()
        }
    }

    /// Sends this cluster's URLs, and the other clusters that it is connected to, on every inbound connection.
    pub(crate) fn announce(&self) {
        let inbound = |entry: &&Entry| !entry.is_outbound && entry.remote.is_some();
        let entries: Vec<Entry> = self
            .table
            .lock()
            .connections
            .values()
            .filter(inbound)
            .cloned()
            .collect();
        self.announce_to(&entries);
    }

    fn announce_to(&self, inbound: &[Entry]) {
        let Some(options) = self.options().filter(|_| !inbound.is_empty()) else {
            return;
        };
        let others = self
            .connected()
            .into_iter()
            .map(|(name, addresses)| ServerInfo {
                server_id: self.shared.options().server.server_id.clone(),
                gateway: name,
                gateway_urls: addresses,
                gateway_cmd: wire::gateway::GOSSIP,
                ..ServerInfo::default()
            });
        let infos: Vec<ServerInfo> = std::iter::once(self.info(&options)).chain(others).collect();
        batch::run(|| {
            for entry in inbound {
                let cluster = entry.remote.as_ref().map(|remote| &remote.cluster);
                for info in infos.iter().filter(|info| Some(&info.gateway) != cluster) {
                    entry.connection.send(0, |out| encode::info(out, info));
                }
            }
        });
    }

    /// Fails if a server of this cluster has that name: names must be unique in a super-cluster.
    fn check_server_name(&self, name: &str) -> Result<(), wire::Error> {
        if name != self.router.server_name()
            && self
                .routes
                .peers()
                .iter()
                .all(|peer| peer.server_name != name)
        {
            return Ok(());
        }
        Err(wire::Error::LinkRefused {
            text: format!("Remote server has a duplicate name: {name:?}"),
            reason: CloseReason::DuplicateServerName,
        })
    }
}

impl ClusterObserver for Gateways {
    fn advertise(&self, own: &mut Advertisements) {
        own.gateway_urls = self.own_urls();
        own.gateways = self.connected();
    }

    fn cluster_changed(self: Arc<Self>, change: ClusterChange) {
        match change {
            ClusterChange::ClientUrls => {}
            ClusterChange::LinkUrls => self.announce(),
            ClusterChange::Gateways => self.discover_from_peers(),
        }
    }
}
