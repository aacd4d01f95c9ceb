//! Snapshots for monitoring: plain data, copied without holding any lock for long.

use std::sync::atomic::{AtomicU64, Ordering};

use routing::{account::Account, policy::LinkKind, traffic::Traffic};

use super::Hub;
use crate::shared::Totals;

/// One account's counters on this server, in which clients and other servers are counted together.
#[derive(Clone, Debug, Default)]
pub struct AccountSnapshot {
    pub name: String,
    /// The display name.
    pub tag: String,
    pub connections: usize,
    /// Those of `connections` that are MQTT clients.
    pub mqtt_connections: usize,
    /// Includes the subscriptions that other servers have announced.
    pub subscriptions: usize,
    pub in_messages: u64,
    pub in_bytes: u64,
    pub out_messages: u64,
    pub out_bytes: u64,
    /// Traffic received over routes.
    pub routed_in: Traffic,
    /// Traffic sent over routes.
    pub routed_out: Traffic,
    pub leafnodes: usize,
    pub leaf_in: Traffic,
    pub leaf_out: Traffic,
    pub gateway_in: Traffic,
    pub gateway_out: Traffic,
    pub slow_consumers: u64,
    /// The total time that its connections have waited for rate limits.
    pub throttled: std::time::Duration,
}

impl Hub {
    /// The counters of every account, by name.
    pub fn account_snapshots(&self) -> Vec<AccountSnapshot> {
        let accounts = self.router.accounts();
        let snapshots = accounts.iter().map(|account| account_snapshot(account));
        snapshots.collect()
    }

    /// The counters of one account; `None` if it does not exist.
    pub fn account_snapshot(&self, name: &str) -> Option<AccountSnapshot> {
        let account = self.router.existing_account(name)?;
        Some(account_snapshot(&account))
    }

    pub fn totals(&self) -> Totals {
        let mut totals = self.shared.closed_totals.lock().clone();
        totals.panics = self.shared.panics.count();
        let clients = self.router.live_clients();
        totals.connections = clients.len();
        totals.total_connections += clients.len() as u64;
        let routes = self.routes.connections();
        totals.routes = routes.len();
        totals.leafnodes = self.leaves.count();
        for connection in [clients, routes, self.link_connections()].iter().flatten() {
            totals.add_traffic(connection);
        }
        let accounts = self.router.accounts();
        totals.subscriptions = accounts.iter().map(|account| account.subscriptions()).sum();
        totals
    }
}

fn account_snapshot(account: &Account) -> AccountSnapshot {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let sent = account.sent_to_clients.load();
    let links = [LinkKind::Route, LinkKind::Spoke, LinkKind::Gateway]
        .map(|kind| account.link_traffic(kind));
    let (inbound, outbound) = (
        links.map(|link| link.inbound.load()),
        links.map(|link| link.outbound.load()),
    );
    let messages = |all: &[Traffic]| all.iter().map(|traffic| traffic.messages).sum::<u64>();
    let bytes = |all: &[Traffic]| all.iter().map(|traffic| traffic.bytes).sum::<u64>();
    let ([routed_in, leaf_in, gateway_in], [routed_out, leaf_out, gateway_out]) =
        (inbound, outbound);
    AccountSnapshot {
        name: account.name().to_owned(),
        tag: account.tag(),
        connections: account.connections.load(Ordering::Relaxed),
        mqtt_connections: account.mqtt_connections.load(Ordering::Relaxed),
        subscriptions: account.subscriptions(),
        in_messages: load(&account.in_messages) + messages(&inbound),
        in_bytes: load(&account.in_bytes) + bytes(&inbound),
        out_messages: sent.messages + messages(&outbound),
        out_bytes: sent.bytes + bytes(&outbound),
        routed_in,
        routed_out,
        leafnodes: account.leaf_count(),
        leaf_in,
        leaf_out,
        gateway_in,
        gateway_out,
        slow_consumers: load(&account.slow_consumers),
        throttled: account.rate_limits.throttled(),
    }
}
