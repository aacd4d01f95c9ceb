//! Routes: connections between the servers of one cluster.
//!
//! Every server has a route to every other: one connection, or several that each carry some of the
//! accounts. It carries interest (which subjects somebody here subscribes to) and the messages the
//! other side is interested in. A message takes one hop; only what was for members of a queue group
//! that have just left takes more. Servers tell each other about servers, so one address is enough to
//! join.
//!
//! - `route` (here): what others ask of the routes.
//! - [`table`]: the servers there are routes to, and which connections count.
//! - [`pool`]: which connection carries which account.
//! - [`session`]: the protocol of one connection.
//! - [`handshake`]: what is said before a connection is a route; [`dialling`]: who keeps trying;
//!   [`further`]: the connections beside the first.
//! - [`admission`]: who is let in.
//! - [`info`]: what servers say about themselves.

mod admission;
mod dialling;
mod further;
mod handshake;
mod info;
mod peer;
mod pool;
mod session;
mod table;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use routing::{
    connection::{Connection, wish},
    delivery::WatchId,
};
use std::{net::SocketAddr, time::SystemTime};
use tokio::sync::watch;
use wire::{CloseReason, SubjectPermission};

pub use self::dialling::ConfiguredRoute;
pub use self::peer::{PeerHello, PeerStreams};
pub(crate) use self::{admission::Passwords, info::Advertisements};
use self::{
    info::PeerInfo,
    peer::InboundPeer,
    pool::Pool,
    table::{Peer, Route, Table},
};

use crate::{options::ClusterOptions, shared::Shared};
use routing::Router;

/// A route came up, went down, or its server said something new about itself.
#[derive(Clone, Debug, PartialEq)]
pub struct RouteEvent {
    pub server_id: String,
    pub server_name: String,
    /// What the peer says about itself beyond the protocol; see [`Hub::set_route_info_extra`].
    pub extra: serde_json::Value,
    /// Where servers reach it: `host:port` of its cluster port.
    pub address: String,
    pub up: bool,
}

/// Told about every [`RouteEvent`]. Must be quick, and must not wait for the hub.
pub type RouteWatcher = Arc<dyn Fn(&RouteEvent) + Send + Sync>;

/// What the other servers of the cluster now advertise differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterChange {
    ClientUrls,
    /// Of their leafnode, gateway and WebSocket listeners.
    LinkUrls,
    /// The other clusters that they are connected to.
    Gateways,
}

/// A listener that advertises itself through the routes, or passes on what the other servers advertise.
pub(crate) trait ClusterObserver: Send + Sync {
    fn advertise(&self, _own: &mut Advertisements) {}
    fn cluster_changed(self: Arc<Self>, change: ClusterChange);
}

/// All routes of this server.
pub struct Routes {
    router: Arc<Router>,
    shared: Arc<Shared>,
    observers: Mutex<Vec<Weak<dyn ClusterObserver>>>,
    options: ArcSwapOption<ClusterOptions>,
    port: AtomicU64,
    table: Mutex<Table>,
    passwords: Passwords,
    /// The servers that have streams of their own.
    inbound_peers: Mutex<Vec<Weak<InboundPeer>>>,
    extra: Mutex<serde_json::Value>,
    watchers: Mutex<BTreeMap<WatchId, RouteWatcher>>,
    /// Held while they are told something, so that they hear of one change after the other.
    notifying: Mutex<()>,
    peer_streams: Mutex<Option<PeerStreams>>,
    /// Counts changes of the table and of what is wanted.
    changes: watch::Sender<u64>,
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
            port: AtomicU64::new(u64::from(port)),
            table: Mutex::default(),
            passwords: Passwords::default(),
            inbound_peers: Mutex::default(),
            extra: Mutex::new(serde_json::Value::Null),
            watchers: Mutex::default(),
            notifying: Mutex::default(),
            peer_streams: Mutex::default(),
            changes: watch::Sender::new(0),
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

    fn report(&self, change: ClusterChange) {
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

    /// The cluster as it is configured now; `None` = a lone server.
    pub fn options(&self) -> Option<Arc<ClusterOptions>> {
        self.options.load_full()
    }

    /// Returns whether there is a cluster, and so whether the options took effect. The address it listens
    /// on stays, and its name unless somebody chose another.
    fn set_options(&self, new: ClusterOptions) -> bool {
        let Some(now) = self.options() else {
            return false;
        };
        let (name, is_name_open) = match new.is_name_open {
            true => (now.name.clone(), now.is_name_open),
            false => (new.name, false),
        };
        if name != now.name {
            tracing::info!("Cluster name updated to {name}");
        }
        self.options.store(Some(Arc::new(ClusterOptions {
            name,
            is_name_open,
            host: now.host.clone(),
            port: now.port,
            ..new
        })));
        self.note_change();
        self.negotiate_compression_anew();
        true
    }

    /// Whether a server is of this cluster, the name of which may be found in that moment. One that is connected
    /// stays a member under another name: a cluster is renamed server by server.
    fn is_member(&self, info: &PeerInfo) -> bool {
        let Some(now) = self.options() else {
            return false;
        };
        if now.name == info.cluster || (info.is_cluster_open && !now.is_name_open) {
            return true;
        }
        if !now.is_name_open || info.is_cluster_open || info.cluster.is_empty() {
            return self.is_connected(&info.server_id);
        }
        tracing::info!("Cluster name is {}", info.cluster);
        self.options.store(Some(Arc::new(ClusterOptions {
            name: info.cluster.clone(),
            is_name_open: false,
            ..(*now).clone()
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

    /// The connections that servers speak about themselves on, one for each.
    fn first_connections(&self) -> Vec<Arc<Connection>> {
        let table = self.table.lock();
        let firsts = table.peers.values().map(|peer| &peer.first);
        firsts.map(|route| route.connection.clone()).collect()
    }

    /// A list of what each other server says about itself, joined.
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
            Pool::wanted(&cluster, &self.shared.options().system_account)
        })
    }

    /// Tells the watchers, unless it is not true any more: a route may take the place of another one
    /// between that one's end and this, and then they hear of the new one, before or after.
    fn notify(&self, info: &PeerInfo, up: bool) {
        let _turn = self.notifying.lock();
        if self.is_connected(&info.server_id) != up {
            return;
        }
        let event = RouteEvent {
            server_id: info.server_id.clone(),
            server_name: info.server_name.clone(),
            extra: info.extra.clone(),
            address: info.address.clone(),
            up,
        };
        let watchers: Vec<RouteWatcher> = self.watchers.lock().values().cloned().collect();
        for watcher in watchers {
            watcher(&event);
        }
    }

    /// The other servers there is a route to.
    fn up(&self) -> Vec<RouteEvent> {
        let table = self.table.lock();
        let event = |peer: &Peer| RouteEvent {
            server_id: peer.info.server_id.clone(),
            server_name: peer.info.server_name.clone(),
            extra: peer.info.extra.clone(),
            address: peer.info.address.clone(),
            up: true,
        };
        table.peers.values().map(event).collect()
    }

    fn watch(&self, id: WatchId, watcher: RouteWatcher) {
        let _turn = self.notifying.lock();
        for event in self.up() {
            watcher(&event);
        }
        self.watchers.lock().insert(id, watcher);
    }
}

impl Routes {
    /// Whether a server is of this cluster, the name of which may be found in that moment.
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

    /// Calls `watcher` for every route that is up, and whenever one comes up, goes down or its server says
    /// something new, until [`Hub::unwatch_routes`].
    pub fn on_change(&self, watcher: RouteWatcher) -> WatchId {
        let id = WatchId(self.router.next_id());
        self.watch(id, watcher);
        id
    }

    /// Once this returns the watcher is not called any more. Not to be called by a watcher.
    pub fn unwatch(&self, id: WatchId) {
        let _turn = self.notifying.lock();
        self.watchers.lock().remove(&id);
    }

    /// What the other servers are told about this one beyond the protocol. They find it in
    /// [`RouteEvent::extra`]. May be called at any time.
    pub fn set_info_extra(self: &Arc<Self>, extra: serde_json::Value) {
        *self.extra.lock() = extra;
        self.announce();
    }

    /// Says whether another server answers. The servers' own queue groups prefer those that do.
    pub fn set_responsive(&self, server_id: &str, is_responsive: bool) {
        let table = self.table.lock();
        for route in table
            .peers
            .get(server_id)
            .into_iter()
            .flat_map(Peer::routes)
        {
            let flag = &route.connection.is_unresponsive;
            flag.store(!is_responsive, Ordering::Relaxed);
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

    /// What the configuration lets in through routes, and what it lets out; `None` = everything.
    pub fn permissions(&self) -> (Option<SubjectPermission>, Option<SubjectPermission>) {
        let cluster = self.options();
        cluster.map_or((None, None), |cluster| info::permissions(&cluster))
    }

    /// The other servers of the cluster there is a route to.
    pub fn peers(&self) -> Vec<RouteEvent> {
        self.up()
    }
}

fn snapshot(peer: &Peer, route: &Route, own_id: &str) -> RouteSnapshot {
    let connection = &route.connection;
    let uptime = connection.started_at.elapsed();
    let last_in = Duration::from_millis(connection.last_in_ms.load(Ordering::Relaxed));
    let (pending_bytes, out_messages, out_bytes) = {
        let out = connection.out.lock();
        (out.pending(), out.messages, out.bytes)
    };
    RouteSnapshot {
        rid: connection.id,
        remote_id: peer.info.server_id.clone(),
        remote_name: peer.info.server_name.clone(),
        did_solicit: peer.dialler == own_id,
        is_configured: peer.is_configured,
        peer: connection.peer,
        start: connection.started,
        last_activity: connection.started + last_in,
        rtt: routing::snapshot::rtt(connection),
        uptime,
        idle: uptime.saturating_sub(last_in),
        pending_bytes,
        in_messages: connection.in_messages.load(Ordering::Relaxed),
        in_bytes: connection.in_bytes.load(Ordering::Relaxed),
        out_messages,
        out_bytes,
        subscriptions: connection.remote_interest.load(Ordering::Relaxed),
        tls: connection.facts.lock().tls.is_some(),
        import: peer.info.import.clone(),
        export: peer.info.export.clone(),
        account: route.share.account().map(str::to_owned),
        compression: match &route.level {
            Some(level) => level.get().name(),
            None if peer.info.compression.is_empty() => "not supported",
            None => "off",
        },
    }
}

impl Routes {
    /// Replaces what this server tells and demands of its peers. Who dialled this server and would
    /// not be let in any more is disconnected. Does nothing on a lone server: whether a server is a
    /// member of a cluster is decided when it starts.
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
            route.wish(wish::REAUTHENTICATE);
        }
        let routes = self.clone();
        tokio::spawn(async move { routes.recheck_peers().await });
        self.announce();
    }
}

/// One connection to another server.
#[derive(Clone, Debug)]
pub struct RouteSnapshot {
    pub rid: u64,
    pub remote_id: String,
    pub remote_name: String,
    /// This server dialled.
    pub did_solicit: bool,
    /// The peer was named in the configuration.
    pub is_configured: bool,
    pub peer: SocketAddr,
    pub start: SystemTime,
    pub last_activity: SystemTime,
    pub rtt: Option<Duration>,
    pub uptime: Duration,
    pub idle: Duration,
    pub pending_bytes: usize,
    pub in_messages: u64,
    pub out_messages: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    pub subscriptions: usize,
    pub tls: bool,
    /// What the other server's permissions allow; `None` = everything.
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    /// The account that has it for itself.
    pub account: Option<String>,
    /// How this side compresses now, in nats-server's words.
    pub compression: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_what_is_still_true_is_told_of_a_route() {
        let routes = crate::Hub::new(crate::Options::default(), Arc::new(crate::auth::AllowAll))
            .routes
            .clone();
        let heard = Arc::new(Mutex::new(Vec::new()));
        let log = heard.clone();
        let watcher: RouteWatcher = Arc::new(move |event| log.lock().push(event.up));
        routes.watch(WatchId(1), watcher);
        let gone = PeerInfo::default();
        routes.notify(&gone, true);
        routes.notify(&gone, false);
        assert_eq!(*heard.lock(), [false]);
    }
}
