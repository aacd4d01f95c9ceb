//! What may change while connections live, and how they come to know.

use std::sync::Arc;

use identity::authenticator::ConnectionKind;
use routing::connection::{Connection, wish};
use wire::{CloseReason, Error, encode};

use crate::{
    hub::Hub,
    info::kind_of,
    options::{Advertised, ClusterOptions, JetStreamInfo, Limits, TlsOptions},
    websocket::WebSocketOptions,
};

impl Hub {
    /// Replaces the limits. Connections see the new ones at their next operation; of more clients
    /// than are allowed now the youngest are ended.
    pub fn set_limits(&self, limits: Limits) {
        let max = limits.max_connections;
        self.limits.store(Arc::new(limits));
        let mut clients: Vec<_> = self.clients.lock().values().cloned().collect();
        for client in &clients {
            client.wish(wish::REFRESH_LIMITS);
        }
        for link in self.link_connections() {
            link.wish(wish::REFRESH_LIMITS);
        }
        clients.sort_unstable_by_key(|client| client.id);
        for client in clients.iter().skip(max) {
            send_away(
                client,
                &Error::MaxConnections,
                CloseReason::MaxConnectionsExceeded,
            );
        }
    }

    /// Replaces certificates and everything else about TLS on the client port. Live connections
    /// keep what they have.
    pub fn set_tls(&self, tls: Option<TlsOptions>) {
        self.tls.store(tls.map(Arc::new));
    }

    /// Ends the clients that came with TLS and whose certificates are not accepted any more. The
    /// list is empty for those that showed none.
    pub fn recheck_certificates(&self, accepts: impl Fn(ConnectionKind, &[Vec<u8>]) -> bool) {
        for connection in self.clients.lock().values() {
            let kind = kind_of(connection);
            let is_accepted = match &connection.facts.lock().tls {
                Some(tls) => accepts(kind, &tls.certificates),
                None => true,
            };
            if !is_accepted {
                connection.close(CloseReason::TlsHandshakeError);
            }
        }
    }

    /// The WebSocket listener, as new clients meet it.
    pub fn websocket(&self) -> Option<Arc<WebSocketOptions>> {
        self.websocket.load_full()
    }

    /// Replaces everything about the WebSocket listener but where it listens. Live connections keep
    /// what they have.
    pub fn set_websocket(&self, websocket: Option<WebSocketOptions>) {
        self.websocket.store(websocket.map(Arc::new));
    }

    /// What clients are told of JetStream on this server.
    pub fn jetstream(&self) -> Arc<JetStreamInfo> {
        self.jetstream.load_full()
    }

    /// Says something else of JetStream to the clients that connect from now on, as nats-server does.
    pub fn set_jetstream(&self, jetstream: JetStreamInfo) {
        self.jetstream.store(Arc::new(jetstream));
    }

    /// Replaces the addresses that clients are told, and tells the cluster and the clients.
    pub fn set_advertised(self: &Arc<Self>, advertised: Advertised) {
        if **self.advertised.load() == advertised {
            return;
        }
        self.advertised.store(Arc::new(advertised));
        self.announce_to_routes();
        self.announce_to_clients();
    }

    /// Replaces what this server tells and demands of its peers. Who dialled this server and would
    /// not be let in any more is disconnected. Does nothing on a lone server: whether a server is a
    /// member of a cluster is decided when it starts.
    pub fn set_cluster(self: &Arc<Self>, cluster: ClusterOptions) {
        let permissions = cluster.permissions.clone();
        if !self.routes.set_options(cluster) {
            return;
        }
        self.adopt_cluster_name();
        self.mesh()
            .set_route_permissions(permissions, &self.accounts());
        for route in self.routes.connections() {
            route.wish(wish::REAUTHENTICATE);
        }
        let routes = self.routes.clone();
        tokio::spawn(async move { routes.recheck_guests().await });
        self.announce_to_routes();
    }

    /// Checks the credentials of one account's clients again; see [`Hub::reauthenticate_all`].
    pub fn reauthenticate(&self, account: &str) {
        for connection in self.with_logins() {
            let facts = connection.facts.lock();
            // A login in progress has no account yet, but may have been verified against the old claims.
            let is_affected = facts.is_logging_in
                || facts
                    .account
                    .as_ref()
                    .is_some_and(|own| own.name() == account);
            drop(facts);
            if is_affected {
                connection.wish(wish::REAUTHENTICATE);
            }
        }
    }

    /// Checks every client's credentials again, after users, permissions or account claims have
    /// changed. Who is refused is disconnected; subscriptions no longer allowed end.
    pub fn reauthenticate_all(&self) {
        for connection in self.with_logins() {
            connection.wish(wish::REAUTHENTICATE);
        }
    }

    /// Clients and leafnodes.
    fn with_logins(&self) -> Vec<Arc<Connection>> {
        let mut all: Vec<_> = self.clients.lock().values().cloned().collect();
        all.extend(self.leaf_connections.lock().values().cloned());
        all
    }
}

/// Tells a client why, and ends its connection.
pub(crate) fn send_away(client: &Arc<Connection>, error: &Error, reason: CloseReason) {
    if let Some(text) = error.text().filter(|_| !client.is_mqtt()) {
        client.send(text.len(), |out| encode::err(out, &text));
    }
    client.flush();
    client.close(reason);
}
