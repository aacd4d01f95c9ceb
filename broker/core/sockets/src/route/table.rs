//! The table of connected servers, and the resolution of duplicate connections.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use routing::link::Link;
use tokio::sync::watch;
use wire::CloseReason;

use super::{
    Routes,
    info::PeerInfo,
    pool::{Assignment, Pool},
};
use routing::connection::Connection;

use crate::compressed::CurrentLevel;

#[derive(Default)]
pub(super) struct Table {
    /// By server id.
    pub peers: BTreeMap<String, Peer>,
    /// The dial tasks, by address.
    pub dialled: BTreeMap<String, DialTask>,
}

/// A task that maintains a route to one address.
pub(super) struct DialTask {
    pub id: u64,
    pub user: Option<(String, String)>,
    pub is_configured: bool,
    /// The addresses that it resolved to last, and the server ID last found at each.
    pub found: BTreeMap<SocketAddr, Option<String>>,
    /// Dropped to stop the task, which exits once its route is down.
    pub _stop_sender: watch::Sender<()>,
}

/// One connection to another server.
#[derive(Clone)]
pub(super) struct Route {
    pub connection: Arc<Connection>,
    pub link: Arc<Link>,
    pub assignment: Arc<Assignment>,
    /// `None` = not compressed.
    pub level: Option<Arc<CurrentLevel>>,
}

/// A connected server.
#[derive(Clone)]
pub(super) struct Peer {
    pub info: PeerInfo,
    /// Id of the server that dialled, which also opens the other connections.
    pub dialler: String,
    pub is_configured: bool,
    /// The first connection. The peer is connected only as long as this is.
    pub first: Route,
    pub others: Vec<Route>,
}

impl Peer {
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        std::iter::once(&self.first).chain(&self.others)
    }
}

/// The outcome of registering a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Registration {
    /// The first route to that server.
    New,
    /// It replaces an older route.
    Replaced,
    /// An existing route is preferred.
    Duplicate,
}

impl Routes {
    /// Registers a route after its handshake. Of two routes between the same servers, both ends keep the one that the
    /// server with the lower ID dialled; of two that it dialled, the newer. A nats-server has made its choice by now.
    pub(super) fn register(&self, own_id: &str, peer: Peer) -> Registration {
        let mut table = self.table.lock();
        let server_id = peer.info.server_id.clone();
        let mut registration = Registration::New;
        if let Some(current) = table.peers.get(&server_id) {
            let preferred = own_id.min(server_id.as_str());
            if current.dialler == preferred
                && peer.dialler != preferred
                && !peer.info.is_nats_server
            {
                return Registration::Duplicate;
            }
            for loser in current.routes() {
                self.end(loser, CloseReason::DuplicateRoute);
            }
            registration = Registration::Replaced;
        }
        self.router.mesh().add_listener(peer.first.link.clone());
        table.peers.insert(server_id, peer);
        drop(table);
        self.notify_change();
        registration
    }

    /// Unregisters a route and closes the server's additional connections. `None` = it has been replaced.
    pub(super) fn unregister(&self, connection: &Arc<Connection>, server_id: &str) -> Option<Peer> {
        self.router.mesh().forget(connection);
        let mut table = self.table.lock();
        let current = table.peers.get(server_id)?;
        if !Arc::ptr_eq(&current.first.connection, connection) {
            return None;
        }
        let peer = table.peers.remove(server_id)?;
        for other in &peer.others {
            self.end(other, CloseReason::RouteRemoved);
        }
        drop(table);
        self.notify_change();
        Some(peer)
    }

    /// Registers an additional connection that `dialler` opened. Returns whether it is accepted. Conflicting
    /// connections are closed, because the newer one reflects the dialler's current pool.
    pub(super) fn attach(&self, server_id: &str, dialler: &str, route: &Route) -> bool {
        let mut table = self.table.lock();
        let Some(peer) = table.peers.get_mut(server_id) else {
            return false;
        };
        if peer.dialler != dialler || !peer.first.assignment.is_pooled() {
            return false;
        }
        peer.others.retain(|other| {
            let is_old = other.assignment.conflicts_with(&route.assignment);
            if is_old {
                self.end(other, CloseReason::DuplicateRoute);
            }
            !is_old
        });
        self.router.mesh().add_listener(route.link.clone());
        peer.others.push(route.clone());
        true
    }

    /// Unregisters an additional connection that has closed.
    pub(super) fn detach(&self, server_id: &str, connection: &Arc<Connection>) {
        self.router.mesh().forget(connection);
        if let Some(peer) = self.table.lock().peers.get_mut(server_id) {
            peer.others
                .retain(|other| !Arc::ptr_eq(&other.connection, connection));
        }
    }

    /// Closes the additional connections to a server, which are about to be replaced.
    pub(super) fn close_additional(&self, server_id: &str) {
        if let Some(peer) = self.table.lock().peers.get_mut(server_id) {
            for other in std::mem::take(&mut peer.others) {
                self.end(&other, CloseReason::RouteRemoved);
            }
        }
    }

    fn end(&self, route: &Route, reason: CloseReason) {
        self.router.mesh().forget(&route.connection);
        route.connection.close(reason);
    }

    /// The negotiated pool for a server. `None` unless `first` is registered as its first connection.
    pub(super) fn negotiated_pool(&self, server_id: &str, first: &Arc<Connection>) -> Option<Pool> {
        let wanted = self.wanted_pool();
        let table = self.table.lock();
        let peer = table.peers.get(server_id)?;
        Arc::ptr_eq(&peer.first.connection, first).then(|| wanted.agreed(&peer.info.pool))
    }

    /// Replaces a server's INFO. Returns `false`, and does nothing, unless this is the server's first connection.
    pub(super) fn update(&self, connection: &Arc<Connection>, info: &PeerInfo) -> bool {
        let mut table = self.table.lock();
        let peer = table.peers.get_mut(&info.server_id);
        let Some(peer) = peer.filter(|peer| Arc::ptr_eq(&peer.first.connection, connection)) else {
            return false;
        };
        peer.info = info.clone();
        drop(table);
        self.notify_change();
        true
    }

    /// Adjusts each route's compression level to the current configuration and round-trip time.
    pub(crate) fn adjust_compression(&self) {
        let Some(cluster) = self.options() else {
            return;
        };
        for peer in self.table.lock().peers.values() {
            for route in peer.routes() {
                if let Some(level) = &route.level {
                    let round_trip = routing::snapshot::rtt(&route.connection);
                    let theirs = &peer.info.compression;
                    level.set(cluster.configured.compression.level(theirs, round_trip));
                }
            }
        }
    }

    /// Closes routes on which compression must be switched on or off; the side that dialled reopens them. The first
    /// connection of a pool is kept, since closing it would report the whole server as down.
    pub(super) fn renegotiate_compression(&self) {
        let Some(cluster) = self.options() else {
            return;
        };
        for peer in self.table.lock().peers.values() {
            let is_wanted = cluster
                .configured
                .compression
                .agrees_with(&peer.info.compression);
            for route in peer.routes() {
                let stays = route.assignment.is_first() && route.assignment.is_pooled();
                if !stays && route.level.is_some() != is_wanted {
                    route.connection.close(CloseReason::ClientClosed);
                }
            }
        }
    }

    /// The server a route was dialled to at this address, or that says it listens there.
    pub(super) fn connected_at(&self, address: &str) -> Option<String> {
        let table = self.table.lock();
        let peer = table
            .peers
            .values()
            .find(|peer| peer.info.address == address)?;
        Some(peer.info.server_id.clone())
    }

    /// Resolves when there is no route to that server.
    pub(super) async fn disconnected(&self, server_id: &str) {
        let mut changes = self.changes.subscribe();
        while self.is_connected(server_id) {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    pub(super) fn is_connected(&self, server_id: &str) -> bool {
        self.table.lock().peers.contains_key(server_id)
    }

    /// Wakes the tasks that wait for a change of the table.
    pub(super) fn notify_change(&self) {
        self.changes.send_modify(|version| *version += 1);
    }
}
