//! Configuration reloads, and their propagation to live connections.

use std::sync::{Arc, atomic::Ordering};

use routing::connection::signal;
use wire::Error;

use super::Hub;
use crate::{
    close,
    options::{Advertised, Limits, WebSocketOptions},
};

impl Hub {
    /// Replaces the limits. Connections apply them at their next operation; the newest clients beyond `max_connections`
    /// are closed.
    pub fn set_limits(&self, limits: Limits) {
        let max = limits.max_connections;
        self.shared.limits.store(Arc::new(limits));
        let mut clients = self.router.live_clients();
        for client in &clients {
            client.signal(signal::REFRESH_LIMITS);
        }
        for link in self.link_connections() {
            link.signal(signal::REFRESH_LIMITS);
        }
        clients.sort_unstable_by_key(|client| client.id);
        for client in clients.iter().skip(max) {
            close::fail(client, Error::MaxConnections);
        }
    }

    /// Replaces the advertised client addresses, and announces them to the cluster and the clients.
    pub fn set_advertised(self: &Arc<Self>, advertised: Advertised) {
        if **self.shared.advertised.load() == advertised {
            return;
        }
        self.shared.advertised.store(Arc::new(advertised));
        self.routes.announce();
        self.clients.announce();
    }

    /// Replaces the options of the WebSocket listener, and announces a new address to the cluster, the clients and the
    /// leafnodes.
    pub fn set_websocket(&self, websocket: Option<WebSocketOptions>) {
        let before = self.shared.own_websocket_urls();
        self.shared.set_websocket(websocket);
        if self.shared.own_websocket_urls() != before {
            self.routes.announce();
            self.clients.announce();
            self.leaves.announce();
        }
    }

    /// Checks the credentials of one account's clients again; see [`Hub::reauthenticate_all`].
    pub fn reauthenticate(&self, account: &str) {
        // First, so that a login in progress either sees this or is among the members.
        self.shared.claim_changes.fetch_add(1, Ordering::AcqRel);
        let Some(account) = self.router.find_account(account) else {
            return;
        };
        for connection in self.connections_of(&account) {
            connection.signal(signal::REAUTHENTICATE);
        }
    }

    /// Checks the connections that logged in with an issuer's token again, after an issuer has withdrawn a key.
    pub fn reauthenticate_token_logins(&self) {
        // First, so that a login in progress either sees this or is already recorded.
        self.shared.claim_changes.fetch_add(1, Ordering::AcqRel);
        let router = &self.router;
        for connection in [router.live_clients(), router.live_leafnodes()].concat() {
            let has_token = {
                let facts = connection.facts.lock();
                facts.login.as_ref().is_some_and(|it| it.token.is_some())
            };
            if has_token {
                connection.signal(signal::REAUTHENTICATE);
            }
        }
    }

    /// Checks every client's credentials again, after users, permissions or account claims have changed. Rejected
    /// clients are disconnected, and subscriptions that are no longer allowed are removed.
    pub fn reauthenticate_all(&self) {
        let router = &self.router;
        for connection in [router.live_clients(), router.live_leafnodes()].concat() {
            connection.signal(signal::REAUTHENTICATE);
        }
    }
}
