//! Connection counts of accounts on the other servers of the cluster. An account's limit applies to the total.

use std::sync::{Arc, atomic::Ordering};

use routing::account::Account;

use super::Hub;
use crate::close;

impl Hub {
    /// Records an account's client count on another server. If the total exceeds the limit, the newest local clients
    /// are closed.
    pub fn set_remote_clients(&self, account: &str, server_id: &str, count: usize) {
        let Some(account) = self.router.existing_account(account) else {
            return;
        };
        account.remote_clients.set(server_id, count);
        if let Ok(max) = usize::try_from(account.limits().max_connections) {
            self.enforce_connection_limit(
                &account,
                max.saturating_sub(account.remote_clients.total()),
            );
        }
    }

    /// Records an account's leafnode count on another server. It counts toward the limit when another leafnode connects
    /// here.
    pub fn set_remote_leafnodes(&self, account: &str, server_id: &str, count: usize) {
        if let Some(account) = self.router.existing_account(account) {
            account.remote_leaves.set(server_id, count);
        }
    }

    /// Clears the client and leafnode counts of a server that is gone.
    pub fn clear_remote_counts(&self, server_id: &str) {
        for account in self.router.accounts() {
            account.remote_clients.set(server_id, 0);
            account.remote_leaves.set(server_id, 0);
        }
    }

    /// Closes the account's newest local clients beyond `max`.
    pub(crate) fn enforce_connection_limit(&self, account: &Arc<Account>, max: usize) {
        if account.connections.load(Ordering::Relaxed) <= max {
            return;
        }
        let mut members = self.router.members(account);
        members.retain(|client| !client.facts.lock().is_reserved);
        for client in members.iter().skip(max) {
            close::fail(client, wire::Error::MaxAccountConnections);
        }
    }
}
