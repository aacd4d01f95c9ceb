//! Assembles the listeners and live connections of a server on top of its [`Router`].

mod peer_counts;
mod reload;
pub(crate) mod snapshot;
mod sweeper;
mod timers;

use std::sync::Arc;

use routing::connection::Connection;
use routing::{
    Router, RouterOptions,
    account::{Account, AccountLimits},
    batch::{self, SharedFlush},
    mesh::Mesh,
    rate::Rate,
    sharing::Sharing,
};
use wire::CloseReason;

use crate::{
    auth::Authenticator,
    client::Clients,
    close::disconnect,
    gateway::Gateways,
    leaf::Leaves,
    mqtt::Mqtt,
    options::Options,
    route::Routes,
    shared::{Phase, Shared},
    websocket_listener::WebSockets,
};

/// The components, each of which uses only those before it. The hub's own methods span several of them.
pub struct Hub {
    pub router: Arc<Router>,
    pub shared: Arc<Shared>,
    pub routes: Arc<Routes>,
    pub clients: Arc<Clients>,
    pub leaves: Arc<Leaves>,
    pub gateways: Arc<Gateways>,
    pub mqtt: Arc<Mqtt>,
    pub websockets: Arc<WebSockets>,
    account_changes: tokio::sync::watch::Sender<()>,
}

impl Hub {
    /// Creates a hub without connections. Must be called inside a tokio runtime: it starts the task that sends pings
    /// and enforces deadlines.
    pub fn new(options: Options, authenticator: Arc<dyn Authenticator>) -> Arc<Hub> {
        let cluster = options.cluster.as_ref();
        let gateway_name = options.gateway.as_ref().map(|gateway| &gateway.name);
        let mesh = Mesh::new(
            cluster.map(|cluster| cluster.permissions.clone()),
            gateway_name.map(String::as_str),
            &options.server.server_id,
        );
        let router = Router::new(RouterOptions {
            server_name: options.server.server_name.clone(),
            cluster_name: cluster
                .map(|cluster| &cluster.name)
                .or(gateway_name)
                .cloned(),
            system_account: options.system_account.clone(),
            no_match_cache: options.no_match_cache,
            mesh,
            memory: options.memory.clone(),
        });
        let shared = Arc::new(Shared::new(router.clone(), options, authenticator));
        let routes = Routes::new(&shared);
        let clients = Clients::new(&shared, &routes);
        let leaves = Leaves::new(&shared, &routes);
        let gateways = Gateways::new(&shared, &routes);
        let mqtt = Mqtt::new(&shared, &routes, &leaves);
        let websockets = Arc::new(WebSockets {
            router: router.clone(),
            shared: shared.clone(),
            clients: clients.clone(),
            leaves: leaves.clone(),
            mqtt: mqtt.clone(),
            handshakes: Rate::new(),
        });
        let hub = Arc::new(Hub {
            router,
            shared,
            routes,
            clients,
            leaves,
            gateways,
            mqtt,
            websockets,
            account_changes: Default::default(),
        });
        batch::set_flush_spawner(spawn_flushes);
        sweeper::start(&hub);
        hub
    }

    /// Closes the account's connections and hides it until it is looked up by name again. Clients receive an error only
    /// if it has expired.
    pub fn remove_account(self: &Arc<Self>, name: &str, reason: CloseReason) -> bool {
        let Some(account) = self.router.existing_account(name) else {
            return false;
        };
        self.router.set_sharing(name, Sharing::default());
        account.set_removed(true);
        self.account_changes.send_replace(());
        self.kick_account(&account, reason);
        true
    }

    /// Changes when an account is updated or removed.
    pub fn account_changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.account_changes.subscribe()
    }

    /// Sets an account's limits. Connections beyond a lowered `max_connections` are closed, newest first; payload
    /// limits apply to a connection once it is reauthenticated.
    pub fn update_account(&self, name: &str, limits: &AccountLimits) {
        let account = self.router.account(name);
        account.set_limits(limits);
        self.account_changes.send_replace(());
        if let Ok(max) = usize::try_from(limits.max_connections) {
            self.enforce_connection_limit(&account, max);
        }
        let max = usize::try_from(limits.max_leafnodes).unwrap_or(usize::MAX);
        for link in account.leaves().iter().skip(max) {
            let error = wire::Error::MaxAccountConnections;
            disconnect(&link.connection, &error, error.close_reason());
        }
    }

    /// The clients and leafnodes of one account.
    fn connections_of(&self, account: &Account) -> impl Iterator<Item = Arc<Connection>> {
        let leaves = account
            .leaves()
            .into_iter()
            .map(|link| link.connection.clone());
        self.router.members(account).into_iter().chain(leaves)
    }

    fn kick_account(&self, account: &Account, reason: CloseReason) {
        for connection in self.connections_of(account) {
            match reason {
                CloseReason::AuthenticationExpired => {
                    disconnect(&connection, &wire::Error::AccountExpired, reason);
                }
                _ => connection.close(reason),
            }
        }
    }

    /// Closes one client or leafnode connection. Returns whether it existed.
    pub fn kick(&self, cid: u64, reason: CloseReason) -> bool {
        let connection = self.router.client_or_leafnode(cid);
        connection.map(|it| it.close(reason)).is_some()
    }

    /// Closes the client listener and keeps existing connections. The first step of [`Hub::lame_duck`].
    pub fn stop_accepting(&self) {
        self.shared.advance(Phase::LameDuck);
    }

    /// Closes the listeners, asks clients to leave, and disconnects them after the grace period. Resolves when the last
    /// one is gone. See [`settings::options::Limits::lame_duck_duration`].
    pub async fn lame_duck(self: &Arc<Self>) {
        self.stop_accepting();
        sweeper::drain_clients(self).await;
    }

    /// Closes every connection and listener.
    pub fn shutdown(&self) {
        self.shared.advance(Phase::Stopped);
        for connection in self.router.clients.lock().values() {
            connection.close(CloseReason::ServerShutdown);
        }
        self.routes.close_all();
        for link in self.link_connections() {
            link.close(CloseReason::ServerShutdown);
        }
    }

    /// Resolves when every connection has closed and its pending output is written. A server that shuts down should
    /// wait briefly for this.
    pub async fn drained(&self) {
        self.shared.open.all_closed().await;
    }

    /// Every leafnode and gateway connection, established or not.
    pub(crate) fn link_connections(&self) -> Vec<Arc<Connection>> {
        [self.router.live_leafnodes(), self.gateways.connections()].concat()
    }
}

/// Offers the writes of a large fan-out to the runtime's other workers.
fn spawn_flushes(flush: &Arc<SharedFlush>, threads: usize) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else {
        return;
    };
    // The current worker counts as one of `threads`. It still needs a task, because the last one spawned stays in its
    // LIFO slot and wakes no other worker.
    let tasks = threads.min(runtime.metrics().num_workers());
    if tasks > 1 {
        for flush in std::iter::repeat_n(flush.clone(), tasks) {
            runtime.spawn(task_cpu::measure("fan_out", async move { flush.run() }));
        }
    }
}
