//! How many clients accounts have on the other servers of the cluster: an account's limit counts all.

use std::sync::{Arc, atomic::Ordering};

use routing::account::Account;
use wire::CloseReason;

use super::Hub;
use crate::close::disconnect;

impl Hub {
    /// Another server of the cluster has so many clients of an account. If they are too many together,
    /// the youngest ones here are ended.
    pub fn note_clients_elsewhere(&self, account: &str, server_id: &str, count: usize) {
        let Some(account) = self.router.existing_account(account) else {
            return;
        };
        account.elsewhere.set(server_id, count);
        if let Ok(max) = usize::try_from(account.limits().max_connections) {
            self.keep_oldest(&account, max.saturating_sub(account.elsewhere.total()));
        }
    }

    /// Another server has so many leafnode links of an account. They count when a further one connects here.
    pub fn note_leafnodes_elsewhere(&self, account: &str, server_id: &str, count: usize) {
        if let Some(account) = self.router.existing_account(account) {
            account.leaves_elsewhere.set(server_id, count);
        }
    }

    /// Another server is gone, and its clients with it.
    pub fn forget_clients_of(&self, server_id: &str) {
        for account in self.router.accounts() {
            account.elsewhere.set(server_id, 0);
            account.leaves_elsewhere.set(server_id, 0);
        }
    }

    /// Ends the clients of an account that are more than it may have here.
    pub(crate) fn keep_oldest(&self, account: &Arc<Account>, max: usize) {
        if account.connections.load(Ordering::Relaxed) <= max {
            return;
        }
        let mut members = self.router.members(account);
        members.sort_unstable_by_key(|client| client.id);
        for client in members.iter().skip(max) {
            let reason = CloseReason::MaxAccountConnectionsExceeded;
            disconnect(client, &wire::Error::MaxAccountConnections, reason);
        }
    }
}
