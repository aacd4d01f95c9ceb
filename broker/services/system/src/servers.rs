//! Tracks the servers behind gateways and system-account leafnodes by their `STATSZ` heartbeats and
//! `SHUTDOWN` events.
//!
//! Tools and JWT lookups wait for as many responses as `active_servers` reports. A server with only
//! routes already knows its peers, and does not subscribe.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use sockets::{Delivery, Handler, Hub, InterestWatcher, SubscriptionId, WatchId};
use tokio::sync::{Notify, mpsc};

use super::{Shared, events};

/// A server that is silent for this long is removed with its connection counts, as in nats-server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(150);
/// Interval between checks for silent servers and configuration changes.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between the extra heartbeats sent for new servers.
const ANNOUNCE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Capacity of the event queue. A lost heartbeat is repeated, and a lost shutdown ends in a
/// timeout.
const MAX_QUEUED_EVENTS: usize = 4096;

/// A subscription and an interest watch in the system account. Both are removed on drop.
pub struct SubscriptionGuard {
    hub: Arc<Hub>,
    subscription: SubscriptionId,
    watch: WatchId,
}

impl SubscriptionGuard {
    pub fn new(
        shared: &Shared,
        subject: &str,
        handler: Arc<dyn Handler>,
        (watched, watcher): (&str, InterestWatcher),
    ) -> SubscriptionGuard {
        let (hub, system) = (shared.hub.clone(), shared.system.name());
        SubscriptionGuard {
            subscription: hub.router.subscribe(system, subject, None, handler),
            watch: hub.router.watch_interest(system, watched, watcher),
            hub,
        }
    }
}

impl Drop for SubscriptionGuard {
    fn drop(&mut self) {
        self.hub.router.unsubscribe(self.subscription);
        self.hub.router.unwatch_interest(self.watch);
    }
}

/// With the server's ID.
enum Event {
    Heartbeat(String),
    /// Also with its name.
    Shutdown(String, String),
}

pub async fn track(shared: Arc<Shared>) {
    let announce = Arc::new(Notify::new());
    tokio::join!(
        process_events(&shared, &announce),
        send_announcements(&shared, &announce)
    );
}

async fn process_events(shared: &Shared, announce: &Arc<Notify>) {
    let (sender, mut events) = mpsc::channel(MAX_QUEUED_EVENTS);
    let shutdown = |id, payload: &[u8]| Event::Shutdown(id, name_in(payload));
    let subscribe = |name, event: fn(String, &[u8]) -> Event| {
        subscribe(shared, name, event, sender.clone(), announce.clone())
    };
    let (mut shutdowns, mut heartbeats) = (None, None);
    let mut sweeps = tokio::time::interval(SWEEP_INTERVAL);
    let servers = &shared.sources.servers;
    loop {
        tokio::select! {
            _ = sweeps.tick() => {
                let has_links = shared.may_have_links();
                let has_peers = has_links || shared.hub.routes.is_clustered();
                shutdowns = has_peers.then(|| shutdowns.take().unwrap_or_else(|| subscribe("SHUTDOWN", shutdown)));
                heartbeats = has_links.then(|| heartbeats.take().unwrap_or_else(|| subscribe("STATSZ", |id, _| Event::Heartbeat(id))));
                for peer in shared.hub.routes.peers() {
                    servers.note_running(&peer.server_name, &peer.server_id);
                }
                for id in servers.expire(Instant::now(), SERVER_TIMEOUT) {
                    shared.hub.clear_remote_counts(&id);
                }
            }
            Some(event) = events.recv() => match event {
                Event::Heartbeat(id) => {
                    if servers.hear(&id, Instant::now()) {
                        announce.notify_one();
                    }
                }
                Event::Shutdown(id, name) => {
                    servers.note_shutdown(name, id.clone(), Instant::now());
                    forget(shared, &id);
                }
            },
        }
    }
}

/// Subscribes to one event of the other servers, and triggers a heartbeat when interest in this
/// server's event changes.
fn subscribe(
    shared: &Shared,
    name: &str,
    event: fn(String, &[u8]) -> Event,
    sender: mpsc::Sender<Event>,
    announce: Arc<Notify>,
) -> SubscriptionGuard {
    let own_id = shared.hub.shared.options().server.server_id.clone();
    let handler = move |delivery: &Delivery<'_>| {
        let id = delivery.subject.split(|byte| *byte == b'.').nth(2);
        if let Some(id) = id.filter(|id| *id != own_id.as_bytes()) {
            let id = String::from_utf8_lossy(id).into_owned();
            sender.try_send(event(id, delivery.payload())).ok();
        }
    };
    let watcher: InterestWatcher = Arc::new(move || announce.notify_one());
    let (all, own) = (
        format!("$SYS.SERVER.*.{name}"),
        events::subject(shared, name),
    );
    SubscriptionGuard::new(shared, &all, Arc::new(handler), (&own, watcher))
}

/// The server's name in a shutdown event; empty if it has none.
fn name_in(event: &[u8]) -> String {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Named {
        name: String,
        server: Option<Box<Named>>,
    }
    let event: Named = serde_json::from_slice(event).unwrap_or_default();
    event.server.map_or(event.name, |server| server.name)
}

/// Announces this server to new ones without waiting for the next regular heartbeat.
async fn send_announcements(shared: &Shared, announce: &Notify) {
    loop {
        announce.notified().await;
        events::heartbeat(shared);
        tokio::time::sleep(ANNOUNCE_INTERVAL_MIN).await;
    }
}

/// Removes a server and its connection counts.
pub fn forget(shared: &Shared, server_id: &str) {
    shared.sources.servers.forget(server_id);
    shared.hub.clear_remote_counts(server_id);
}
