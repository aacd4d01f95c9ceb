//! Routes: connections between the servers of one cluster.
//!
//! Every server has a route to every other: one connection, or several that each carry some of the accounts. A route
//! carries interest (the subjects with local subscribers) and the messages that match the peer's interest. A message
//! takes one hop, unless it was for queue group members that have just left. Servers gossip their peers, so one address
//! is enough to join.
//!
//! - `route` (here): the interface of [`Routes`].
//! - [`table`]: the connected servers, and the resolution of duplicate connections.
//! - [`pool`]: the assignment of accounts to connections.
//! - [`session`]: the protocol of one connection.
//! - [`handshake`]: connection setup; [`dialling`]: the dial tasks and their retries; [`additional`]: the pooled
//!   connections other than the first.
//! - [`admission`]: authentication of peers.
//! - [`lost_pulls`]: the pull requests that a failed route carried.
//! - [`info`]: the INFO that servers exchange.
//! - [`nats_server`]: what differs on a route to nats-server.

mod additional;
mod admission;
mod dialling;
mod handshake;
mod info;
mod lost_pulls;
mod nats_server;
mod peer;
mod pool;
mod session;
mod table;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU16, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use routing::{
    connection::{Connection, signal},
    delivery::WatchId,
    snapshot::ConnectionSnapshot,
};
use tokio::sync::watch;
use wire::{CloseReason, SubjectPermission};

pub use self::dialling::ConfiguredRoute;
pub(crate) use self::info::Advertisements;
pub use self::peer::{PeerHello, PeerStreams};
use self::{
    info::PeerInfo,
    peer::InboundPeer,
    pool::Pool,
    table::{Peer, Route, Table},
};
use crate::login::servers::Passwords;

use crate::{options::ClusterOptions, shared::Shared};
use routing::Router;

/// A route came up or went down, or its server announced a change.
#[derive(Clone, Debug, PartialEq)]
pub struct RouteEvent {
    pub server_id: String,
    pub server_name: String,
    /// The peer's application-defined INFO data; see [`Routes::set_info_extra`].
    pub extra: serde_json::Value,
    /// `host:port` of its cluster port.
    pub address: String,
    pub up: bool,
}

impl RouteEvent {
    fn new(info: &PeerInfo, up: bool) -> RouteEvent {
        RouteEvent {
            server_id: info.server_id.clone(),
            server_name: info.server_name.clone(),
            extra: info.extra.clone(),
            address: info.address.clone(),
            up,
        }
    }
}

/// Called for every [`RouteEvent`]. Must be quick, and must not wait for the hub.
pub type RouteWatcher = Arc<dyn Fn(&RouteEvent) + Send + Sync>;

/// A change in the advertisements of the cluster's other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterChange {
    ClientUrls,
    /// The URLs of their leafnode, gateway and WebSocket listeners.
    LinkUrls,
    /// The other clusters that they are connected to.
    Gateways,
}

/// A listener that advertises itself through the routes, or passes on what the other servers advertise.
pub(crate) trait ClusterObserver: Send + Sync {
    fn advertise(&self, _own: &mut Advertisements) {}
    fn cluster_changed(self: Arc<Self>, change: ClusterChange);
    /// A leafnode has connected to another server of the cluster.
    fn leaf_connected(&self, _identity: &str) {}
}

/// All routes of this server.
pub struct Routes {
    router: Arc<Router>,
    shared: Arc<Shared>,
    observers: Mutex<Vec<Weak<dyn ClusterObserver>>>,
    options: ArcSwapOption<ClusterOptions>,
    port: AtomicU16,
    table: Mutex<Table>,
    passwords: Passwords,
    /// The servers with an inbound peer stream.
    inbound_peers: Mutex<Vec<Weak<InboundPeer>>>,
    extra: Mutex<serde_json::Value>,
    watchers: Mutex<BTreeMap<WatchId, RouteWatcher>>,
    /// Held while watchers are called, so that they receive changes in order.
    notifying: Mutex<()>,
    peer_streams: Mutex<Option<PeerStreams>>,
    /// Counts changes of the table and of the options.
    changes: watch::Sender<u64>,
    has_refused_jetstream: AtomicBool,
}

impl Routes {
    pub(crate) fn new(shared: &Arc<Shared>) -> Arc<Routes> {
        let options = shared.options().cluster.clone();
        let port = options.as_ref().map_or(0, |options| options.port);
        Arc::new(Routes {
            router: shared.router.clone(),
            shared: shared.clone(),
            observers: Mutex::default(),
            options: ArcSwapOption::from(options.map(Arc::new)),
            port: AtomicU16::new(port),
            table: Mutex::default(),
            passwords: Passwords::default(),
            inbound_peers: Mutex::default(),
            extra: Mutex::new(serde_json::Value::Null),
            watchers: Mutex::default(),
            notifying: Mutex::default(),
            peer_streams: Mutex::default(),
            changes: watch::Sender::new(0),
            has_refused_jetstream: AtomicBool::new(false),
        })
    }

    pub(crate) fn add_observer<T: ClusterObserver + 'static>(&self, observer: &Arc<T>) {
        self.observers.lock().push(Arc::<T>::downgrade(observer));
    }

    fn observers(&self) -> Vec<Arc<dyn ClusterObserver>> {
        self.observers
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .collect()
    }

    fn notify_observers(&self, change: ClusterChange) {
        for observer in self.observers() {
            observer.cluster_changed(change);
        }
    }

    fn own_advertisements(&self) -> Advertisements {
        let mut own = Advertisements::default();
        for observer in self.observers() {
            observer.advertise(&mut own);
        }
        own
    }

    /// The current cluster options; `None` = a standalone server.
    pub fn options(&self) -> Option<Arc<ClusterOptions>> {
        self.options.load_full()
    }

    /// Returns whether the server is clustered, and so whether the options took effect. The listen address is kept, and
    /// so is the cluster name unless the new options set one.
    fn set_options(&self, new: ClusterOptions) -> bool {
        let Some(current) = self.options() else {
            return false;
        };
        let (name, is_name_dynamic) = match new.is_name_dynamic {
            true => (current.name.clone(), current.is_name_dynamic),
            false => (new.name, false),
        };
        if name != current.name {
            tracing::info!("Cluster name updated to {name}");
        }
        let has_other_compression =
            new.configured.compression.name() != current.configured.compression.name();
        self.options.store(Some(Arc::new(ClusterOptions {
            name,
            is_name_dynamic,
            host: current.host.clone(),
            port: current.port,
            ..new
        })));
        self.notify_change();
        self.renegotiate_compression();
        if has_other_compression {
            self.reconnect_nats_servers();
        }
        true
    }

    /// Whether a server belongs to this cluster. May adopt its cluster name. A connected server stays a member under
    /// another name, because a cluster is renamed one server at a time.
    fn is_member(&self, info: &PeerInfo) -> bool {
        let Some(current) = self.options() else {
            return false;
        };
        if current.name == info.cluster || (info.is_cluster_dynamic && !current.is_name_dynamic) {
            return true;
        }
        if !current.is_name_dynamic || info.is_cluster_dynamic || info.cluster.is_empty() {
            return self.is_connected(&info.server_id);
        }
        tracing::info!("Cluster name is {}", info.cluster);
        self.options.store(Some(Arc::new(ClusterOptions {
            name: info.cluster.clone(),
            is_name_dynamic: false,
            ..(*current).clone()
        })));
        true
    }

    pub fn is_clustered(&self) -> bool {
        self.router.mesh().is_clustered()
    }

    /// Whether a connected server has JetStream.
    pub fn have_jetstream(&self) -> bool {
        let table = self.table.lock();
        table.peers.values().any(|peer| peer.info.has_jetstream)
    }

    /// Every connection to another server.
    pub fn connections(&self) -> Vec<Arc<Connection>> {
        let table = self.table.lock();
        let routes = table.peers.values().flat_map(Peer::routes);
        routes.map(|route| route.connection.clone()).collect()
    }

    /// The first connection to each peer, which carries INFO updates.
    fn first_connections(&self) -> Vec<Arc<Connection>> {
        let table = self.table.lock();
        let firsts = table.peers.values().map(|peer| &peer.first);
        firsts.map(|route| route.connection.clone()).collect()
    }

    /// Concatenates one advertised list of every peer.
    pub(crate) fn advertised<T: Clone>(&self, list: impl Fn(&Advertisements) -> &Vec<T>) -> Vec<T> {
        let table = self.table.lock();
        table
            .peers
            .values()
            .flat_map(|peer| list(&peer.info.links))
            .cloned()
            .collect()
    }

    pub fn close_all(&self) {
        for route in self.connections() {
            route.close(CloseReason::ServerShutdown);
        }
    }

    fn wanted_pool(&self) -> Pool {
        self.options().map_or(Pool::default(), |cluster| {
            Pool::wanted(&cluster.configured, &self.shared.options().system_account)
        })
    }

    /// Notifies the watchers, unless the event is stale: a new route may replace one between its close and this call.
    /// The watchers are then notified of the new route, before or after.
    fn notify(&self, info: &PeerInfo, up: bool) {
        let _guard = self.notifying.lock();
        if self.is_connected(&info.server_id) != up {
            return;
        }
        let event = RouteEvent::new(info, up);
        let watchers: Vec<RouteWatcher> = self.watchers.lock().values().cloned().collect();
        for watcher in watchers {
            watcher(&event);
        }
    }

    /// An `up` event for each connected server.
    pub fn peers(&self) -> Vec<RouteEvent> {
        let table = self.table.lock();
        let event = |peer: &Peer| RouteEvent::new(&peer.info, true);
        table.peers.values().map(event).collect()
    }

    /// Whether a server belongs to this cluster. Passes an adopted cluster name on to the router.
    fn admit_to_cluster(&self, info: &PeerInfo) -> bool {
        let is_member = self.is_member(info);
        self.adopt_cluster_name();
        is_member
    }

    pub(crate) fn adopt_cluster_name(&self) {
        if let Some(cluster) = self.options() {
            self.router.set_cluster_name(&cluster.name);
        }
    }

    /// Calls `watcher` for every route that is up, and whenever one comes up, goes down or its server announces a
    /// change, until [`Routes::unwatch`].
    pub fn on_change(&self, watcher: RouteWatcher) -> WatchId {
        let id = WatchId(self.router.next_id());
        let _guard = self.notifying.lock();
        for event in self.peers() {
            watcher(&event);
        }
        self.watchers.lock().insert(id, watcher);
        id
    }

    /// Calls `watcher` for every route that is up. No change is reported meanwhile, so it sees nothing outdated.
    pub fn replay(&self, watcher: impl Fn(&RouteEvent)) {
        let _guard = self.notifying.lock();
        self.peers().iter().for_each(watcher);
    }

    /// Once this returns the watcher is not called any more. Not to be called by a watcher.
    pub fn unwatch(&self, id: WatchId) {
        let _guard = self.notifying.lock();
        self.watchers.lock().remove(&id);
    }

    /// Sets application-defined data for this server's route INFO. Peers receive it as [`RouteEvent::extra`]. May be
    /// called at any time.
    pub fn set_info_extra(self: &Arc<Self>, extra: serde_json::Value) {
        *self.extra.lock() = extra;
        self.announce();
    }

    /// Marks another server as responsive or not. The servers' own queue groups prefer responsive ones.
    pub fn set_responsive(&self, server_id: &str, is_responsive: bool) {
        let table = self.table.lock();
        for route in table
            .peers
            .get(server_id)
            .into_iter()
            .flat_map(Peer::routes)
        {
            let flag = &route.connection.is_unresponsive;
            let was_unresponsive = flag.swap(!is_responsive, Ordering::Relaxed);
            if !is_responsive && !was_unresponsive {
                lost_pulls::report(route.link.clone());
            }
        }
    }

    /// Every connection to another server, by server id.
    pub fn snapshots(&self) -> Vec<RouteSnapshot> {
        let peers: Vec<Peer> = self.table.lock().peers.values().cloned().collect();
        let own_id = &self.shared.options().server.server_id;
        let snapshots = peers.iter().flat_map(|peer| {
            let routes = peer.routes();
            routes.map(|route| snapshot(peer, route, own_id))
        });
        snapshots.collect()
    }

    /// The configured import and export permissions of routes; `None` = everything is allowed.
    pub fn permissions(&self) -> (Option<SubjectPermission>, Option<SubjectPermission>) {
        let cluster = self.options();
        cluster.map_or((None, None), |cluster| info::permissions(&cluster))
    }
}

fn snapshot(peer: &Peer, route: &Route, own_id: &str) -> RouteSnapshot {
    RouteSnapshot {
        connection: routing::snapshot::snapshot(&route.connection),
        remote_id: peer.info.server_id.clone(),
        remote_name: peer.info.server_name.clone(),
        did_solicit: peer.dialler == own_id,
        is_configured: peer.is_configured,
        import: peer.info.import.clone(),
        export: peer.info.export.clone(),
        account: route.assignment.account().map(str::to_owned),
        compression: match &route.level {
            Some(level) => level.get().name(),
            None if peer.info.compression.is_empty() => "not supported",
            None => "off",
        },
    }
}

impl Routes {
    /// Replaces the cluster options. Inbound peers that would no longer be admitted are disconnected. Does nothing on a
    /// standalone server: whether a server is clustered is fixed at startup.
    pub fn reconfigure(self: &Arc<Self>, cluster: ClusterOptions) {
        let permissions = cluster.permissions.clone();
        if !self.set_options(cluster) {
            return;
        }
        self.adopt_cluster_name();
        self.router
            .mesh()
            .set_route_permissions(permissions, &self.router.accounts());
        for route in self.connections() {
            route.signal(signal::REAUTHENTICATE);
        }
        let routes = self.clone();
        tokio::spawn(async move { routes.recheck_peers().await });
        self.announce();
    }
}

/// One connection to another server.
#[derive(Clone, Debug)]
pub struct RouteSnapshot {
    pub connection: ConnectionSnapshot,
    pub remote_id: String,
    pub remote_name: String,
    /// This server dialled.
    pub did_solicit: bool,
    /// The peer was named in the configuration.
    pub is_configured: bool,
    /// The peer's route permissions; `None` = everything is allowed.
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    /// The account to which the connection is dedicated.
    pub account: Option<String>,
    /// This side's current compression mode, by its name in nats-server.
    pub compression: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stale_route_events_are_dropped() {
        let routes = crate::Hub::new(crate::Options::default(), Arc::new(crate::auth::AllowAll))
            .routes
            .clone();
        let events = Arc::new(Mutex::new(Vec::new()));
        let log = events.clone();
        let watcher: RouteWatcher = Arc::new(move |event| log.lock().push(event.up));
        routes.on_change(watcher);
        let gone = PeerInfo::default();
        routes.notify(&gone, true);
        routes.notify(&gone, false);
        assert_eq!(*events.lock(), [false]);
    }
}
