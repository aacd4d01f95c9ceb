//! Configuration reloads, and their propagation to live connections.

use std::sync::{Arc, atomic::Ordering};

use routing::connection::{Connection, signal};
use wire::{CloseReason, Error};

use super::Hub;
use crate::{
    close::disconnect,
    options::{Advertised, Limits},
};

impl Hub {
    /// Replaces the limits. Connections apply them at their next operation; the newest clients beyond `max_connections`
    /// are closed.
    pub fn set_limits(&self, limits: Limits) {
        let max = limits.max_connections;
        self.shared.limits.store(Arc::new(limits));
        let mut clients: Vec<_> = self.router.clients.lock().values().cloned().collect();
        for client in &clients {
            client.signal(signal::REFRESH_LIMITS);
        }
        for link in self.link_connections() {
            link.signal(signal::REFRESH_LIMITS);
        }
        clients.sort_unstable_by_key(|client| client.id);
        for client in clients.iter().skip(max) {
            disconnect(
                client,
                &Error::MaxConnections,
                CloseReason::MaxConnectionsExceeded,
            );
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

    /// Checks every client's credentials again, after users, permissions or account claims have changed. Rejected
    /// clients are disconnected, and subscriptions that are no longer allowed are removed.
    pub fn reauthenticate_all(&self) {
        for connection in self.clients_and_leafnodes() {
            connection.signal(signal::REAUTHENTICATE);
        }
    }

    /// The connections that have a login.
    fn clients_and_leafnodes(&self) -> Vec<Arc<Connection>> {
        let mut all: Vec<_> = self.router.clients.lock().values().cloned().collect();
        all.extend(self.router.leaf_connections.lock().values().cloned());
        all
    }
}
