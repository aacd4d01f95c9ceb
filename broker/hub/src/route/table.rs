//! The servers there are routes to, and which of their connections count.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use routing::link::Link;
use tokio::sync::watch;
use wire::CloseReason;

use super::{
    Routes,
    info::PeerInfo,
    pool::{Pool, Share},
};
use routing::connection::Connection;

use crate::compressed::CurrentLevel;

#[derive(Default)]
pub(super) struct Table {
    /// By server id.
    pub peers: BTreeMap<String, Peer>,
    /// Addresses some task dials or watches.
    pub dialled: BTreeMap<String, Dialling>,
}

/// A task that keeps a route to one address.
pub(super) struct Dialling {
    pub id: u64,
    pub user: Option<(String, String)>,
    pub is_configured: bool,
    /// The addresses that it resolved to last, and the server ID last found at each.
    pub found: BTreeMap<SocketAddr, Option<String>>,
    /// Dropped to end the task, once the route it has is down.
    pub _goes_on: watch::Sender<()>,
}

/// One connection to another server.
#[derive(Clone)]
pub(super) struct Route {
    pub connection: Arc<Connection>,
    pub link: Arc<Link>,
    pub share: Arc<Share>,
    /// `None` = not compressed.
    pub level: Option<Arc<CurrentLevel>>,
}

/// One server there is a route to.
#[derive(Clone)]
pub(super) struct Peer {
    pub info: PeerInfo,
    /// Id of the server that dialled, which also opens the other connections.
    pub dialler: String,
    pub is_configured: bool,
    /// The connection that the server came with. Without it there is none.
    pub first: Route,
    pub others: Vec<Route>,
}

impl Peer {
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        std::iter::once(&self.first).chain(&self.others)
    }
}

/// What became of a new route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Registration {
    /// The first route to that server.
    New,
    /// It takes the place of an older one.
    Replaced,
    /// There is a better one.
    Duplicate,
}

impl Routes {
    /// Enters a route that has introduced itself. Of two routes between the same servers both ends
    /// keep the one the server with the lower id dialled; of two it dialled, the newer.
    pub(super) fn register(&self, own_id: &str, peer: Peer) -> Registration {
        let mut table = self.table.lock();
        let server_id = peer.info.server_id.clone();
        let mut registration = Registration::New;
        if let Some(current) = table.peers.get(&server_id) {
            let preferred = own_id.min(server_id.as_str());
            if current.dialler == preferred && peer.dialler != preferred {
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
        self.note_change();
        registration
    }

    /// Takes a route out again, and the server's other connections with it. `None` = it was replaced
    /// meanwhile.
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
        self.note_change();
        Some(peer)
    }

    /// Enters a further connection to a server, which `dialler` opened. Returns whether it is wanted.
    /// Those it cannot stand beside end: the newer one is what the dialler wants now.
    pub(super) fn attach(&self, server_id: &str, dialler: &str, route: &Route) -> bool {
        let mut table = self.table.lock();
        let Some(peer) = table.peers.get_mut(server_id) else {
            return false;
        };
        if peer.dialler != dialler || !peer.first.share.is_pooled() {
            return false;
        }
        peer.others.retain(|other| {
            let is_old = other.share.conflicts_with(&route.share);
            if is_old {
                self.end(other, CloseReason::DuplicateRoute);
            }
            !is_old
        });
        self.router.mesh().add_listener(route.link.clone());
        peer.others.push(route.clone());
        true
    }

    /// Takes out a further connection that has ended.
    pub(super) fn detach(&self, server_id: &str, connection: &Arc<Connection>) {
        self.router.mesh().forget(connection);
        if let Some(peer) = self.table.lock().peers.get_mut(server_id) {
            peer.others
                .retain(|other| !Arc::ptr_eq(&other.connection, connection));
        }
    }

    /// Ends all connections to a server but the first, because others will take their place.
    pub(super) fn close_others(&self, server_id: &str) {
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

    /// The connections that a server whose first one is this should have. `None` while that is not
    /// registered.
    pub(super) fn pool_beside(&self, server_id: &str, first: &Arc<Connection>) -> Option<Pool> {
        let wanted = self.wanted_pool();
        let table = self.table.lock();
        let peer = table.peers.get(server_id)?;
        Arc::ptr_eq(&peer.first.connection, first).then(|| wanted.agreed(&peer.info.pool))
    }

    /// Replaces what is known of a server. Returns whether the connection is the one it speaks on.
    pub(super) fn update(&self, connection: &Arc<Connection>, info: &PeerInfo) -> bool {
        let mut table = self.table.lock();
        let peer = table.peers.get_mut(&info.server_id);
        let Some(peer) = peer.filter(|peer| Arc::ptr_eq(&peer.first.connection, connection)) else {
            return false;
        };
        peer.info = info.clone();
        drop(table);
        self.note_change();
        true
    }

    /// Makes every route compress as much as configuration and round trip say now.
    pub(crate) fn adjust_compression(&self) {
        let Some(cluster) = self.options() else {
            return;
        };
        for peer in self.table.lock().peers.values() {
            for route in peer.routes() {
                if let Some(level) = &route.level {
                    let round_trip = routing::snapshot::rtt(&route.connection);
                    let theirs = &peer.info.compression;
                    level.set(cluster.compression.level(theirs, round_trip));
                }
            }
        }
    }

    /// Ends routes that are compressed and should not be, or the other way round: whoever dialled them
    /// opens them again. The first one of several stays, since a server whose first route ends is gone
    /// for everybody.
    pub(super) fn negotiate_compression_anew(&self) {
        let Some(cluster) = self.options() else {
            return;
        };
        for peer in self.table.lock().peers.values() {
            let is_wanted = cluster.compression.agrees_with(&peer.info.compression);
            for route in peer.routes() {
                let stays = route.share.is_first() && route.share.is_pooled();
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

    /// Whoever waits for something in the table looks again.
    pub(super) fn note_change(&self) {
        self.changes.send_modify(|version| *version += 1);
    }
}
