//! Exchanges per-account client and leafnode counts with the servers that share the system account,
//! because an account's limits apply across all servers.
//!
//! Each server subscribes only for accounts that have a limit, and publishes its counts when
//! another server subscribes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use sockets::{Delivery, RouteEvent};
use tokio::sync::mpsc;

use super::servers::{self, SubscriptionGuard};
use super::{Shared, events};

/// Shortest interval between scans for accounts whose limit was added or removed.
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(1);
/// Capacity of the update queue. Dropped counts are sent again later.
const MAX_QUEUED_UPDATES: usize = 4096;

enum Update {
    Counts(ConnsEvent),
    /// Another server may have subscribed to this account's counts.
    InterestChanged(String),
    ServerDown {
        server_id: String,
    },
}

/// Another server's connection counts for an account.
#[derive(Deserialize)]
struct ConnsEvent {
    server: Server,
    acc: String,
    conns: usize,
    #[serde(default)]
    leafnodes: usize,
}

#[derive(Deserialize)]
struct Server {
    id: String,
}

/// Counts the clients of limited accounts on the other servers.
pub async fn track(shared: Arc<Shared>) {
    let (sender, mut updates) = mpsc::channel(MAX_QUEUED_UPDATES);
    let route_sender = sender.clone();
    shared
        .hub
        .routes
        .on_change(Arc::new(move |event: &RouteEvent| {
            if !event.up {
                let server_id = event.server_id.clone();
                route_sender.try_send(Update::ServerDown { server_id }).ok();
            }
        }));
    let mut subscriptions = BTreeMap::new();
    let mut ticks = tokio::time::interval(ACCOUNTS_INTERVAL);
    let (mut changes, mut had_peers) = (shared.hub.account_changes(), false);
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let has_peers = shared.hub.routes.options().is_some() || shared.may_have_links();
                if changes.borrow_and_update().has_changed() || has_peers != had_peers {
                    update_subscriptions(&shared, has_peers, &sender, &mut subscriptions);
                }
                had_peers = has_peers;
            }
            Some(update) = updates.recv() => apply(&shared, update),
        }
    }
}

/// Updates the subscriptions to match the accounts that currently have a limit.
fn update_subscriptions(
    shared: &Shared,
    has_peers: bool,
    sender: &mpsc::Sender<Update>,
    subscriptions: &mut BTreeMap<String, SubscriptionGuard>,
) {
    let mut accounts = match has_peers {
        true => shared.hub.router.accounts(),
        false => Vec::new(),
    };
    accounts.retain(|account| {
        let limits = account.limits();
        limits.max_connections >= 0 || limits.max_leafnodes >= 0
    });
    let names: BTreeSet<&str> = accounts.iter().map(|account| account.name()).collect();
    subscriptions.retain(|account, _| names.contains(account.as_str()));
    for name in names {
        if !subscriptions.contains_key(name) {
            subscriptions.insert(name.to_owned(), subscribe(shared, sender, name));
        }
    }
}

fn subscribe(shared: &Shared, sender: &mpsc::Sender<Update>, account: &str) -> SubscriptionGuard {
    let subject = events::connections_subject(account);
    let (count_sender, interest_sender, name) =
        (sender.clone(), sender.clone(), account.to_owned());
    let own_id = shared.hub.shared.options().server.server_id.clone();
    let handler = move |delivery: &Delivery<'_>| {
        let event = serde_json::from_slice::<ConnsEvent>(delivery.payload()).ok();
        if let Some(event) = event.filter(|event| event.server.id != own_id) {
            count_sender.try_send(Update::Counts(event)).ok();
        }
    };
    let watcher = move || {
        interest_sender
            .try_send(Update::InterestChanged(name.clone()))
            .ok();
    };
    SubscriptionGuard::new(
        shared,
        &subject,
        Arc::new(handler),
        (&subject, Arc::new(watcher)),
    )
}

fn apply(shared: &Shared, update: Update) {
    match update {
        Update::Counts(event) => {
            let (hub, server_id) = (&shared.hub, &event.server.id);
            // The count must expire with its server, even if that never sends a heartbeat.
            if shared.may_have_links() {
                shared.sources.servers.hear(server_id, Instant::now());
            }
            hub.set_remote_clients(&event.acc, server_id, event.conns);
            hub.set_remote_leafnodes(&event.acc, server_id, event.leafnodes);
        }
        Update::InterestChanged(account) => events::publish_account_connections(shared, &account),
        Update::ServerDown { server_id } => servers::forget(shared, &server_id),
    }
}
