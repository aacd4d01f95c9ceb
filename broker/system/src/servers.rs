//! Tracks the servers behind gateways and system-account leafnodes by their `STATSZ` heartbeats and `SHUTDOWN` events.
//!
//! Tools wait for as many answers as `active_servers` says, and so do JWT lookups. A server with only routes knows its
//! peers without this, and does not subscribe.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub::{Delivery, Handler, Hub, InterestWatcher, SubscriptionId, WatchId};
use tokio::sync::{Notify, mpsc};

use super::{Shared, events};

/// A server that is silent for this long is gone, with its connections. As in nats-server.
const SILENCE_MAX: Duration = Duration::from_secs(150);
/// How often silent servers and changes of the configuration are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest pause between two heartbeats that greet new servers.
const GREETING_PAUSE: Duration = Duration::from_secs(1);
/// Events that wait to be handled. A lost heartbeat is repeated, and a lost shutdown becomes silence.
const MAX_EVENTS: usize = 4096;

/// A subscription and an interest watch in the system account, until this is dropped.
pub struct Listening {
    hub: Arc<Hub>,
    subscription: SubscriptionId,
    watch: WatchId,
}

impl Listening {
    pub fn new(
        shared: &Shared,
        subject: &str,
        handler: Arc<dyn Handler>,
        (watched, watcher): (&str, InterestWatcher),
    ) -> Listening {
        let (hub, system) = (shared.hub.clone(), shared.system.name());
        Listening {
            subscription: hub.router.subscribe(system, subject, None, handler),
            watch: hub.router.watch_interest(system, watched, watcher),
            hub,
        }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.hub.router.unsubscribe(self.subscription);
        self.hub.router.unwatch_interest(self.watch);
    }
}

enum Event {
    Heartbeat(String),
    Shutdown(String),
}

pub async fn track(shared: Arc<Shared>) {
    let greeting = Arc::new(Notify::new());
    tokio::join!(follow(&shared, &greeting), greet(&shared, &greeting));
}

async fn follow(shared: &Shared, greeting: &Arc<Notify>) {
    let (sender, mut events) = mpsc::channel(MAX_EVENTS);
    let listen = |name, event| listen(shared, name, event, sender.clone(), greeting.clone());
    let mut listening = Vec::new();
    let mut sweeps = tokio::time::interval(SWEEP_INTERVAL);
    let servers = &shared.sources.servers;
    loop {
        tokio::select! {
            _ = sweeps.tick() => {
                if !shared.may_have_links() {
                    listening.clear();
                } else if listening.is_empty() {
                    listening.push(listen("SHUTDOWN", Event::Shutdown as fn(String) -> Event));
                    listening.push(listen("STATSZ", Event::Heartbeat));
                }
                for id in servers.expire(Instant::now(), SILENCE_MAX) {
                    shared.hub.clear_remote_counts(&id);
                }
            }
            Some(event) = events.recv() => match event {
                Event::Heartbeat(id) => {
                    if servers.hear(&id, Instant::now()) {
                        greeting.notify_one();
                    }
                }
                Event::Shutdown(id) => forget(shared, &id),
            },
        }
    }
}

/// Hears one event of the other servers, and greets whoever starts to listen for this server's.
fn listen(
    shared: &Shared,
    name: &str,
    event: fn(String) -> Event,
    sender: mpsc::Sender<Event>,
    greeting: Arc<Notify>,
) -> Listening {
    let here = shared.hub.shared.options().server.server_id.clone();
    let hear = move |delivery: &Delivery<'_>| {
        let id = delivery.subject.split(|byte| *byte == b'.').nth(2);
        if let Some(id) = id.filter(|id| *id != here.as_bytes()) {
            let id = String::from_utf8_lossy(id).into_owned();
            sender.try_send(event(id)).ok();
        }
    };
    let greet: InterestWatcher = Arc::new(move || greeting.notify_one());
    let (all, own) = (
        format!("$SYS.SERVER.*.{name}"),
        events::subject(shared, name),
    );
    Listening::new(shared, &all, Arc::new(hear), (&own, greet))
}

/// Introduces this server to new ones without waiting for the next regular heartbeat.
async fn greet(shared: &Shared, greeting: &Notify) {
    loop {
        greeting.notified().await;
        events::heartbeat(shared);
        tokio::time::sleep(GREETING_PAUSE).await;
    }
}

/// A server is gone, and its connections with it.
pub fn forget(shared: &Shared, server_id: &str) {
    shared.sources.servers.forget(server_id);
    shared.hub.clear_remote_counts(server_id);
}
