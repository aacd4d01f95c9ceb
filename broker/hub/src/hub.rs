//! The hub: the listeners and live connections of a server, on top of its [`Router`].

use std::{
    collections::VecDeque,
    ops::Deref,
    sync::{Arc, atomic::AtomicU64},
    time::SystemTime,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use routing::{
    Router, RouterOptions,
    account::{Account, AccountLimits},
    mesh::Mesh,
    rate::Rate,
    sharing::Sharing,
};
use tokio::sync::watch;
use wire::CloseReason;

use crate::{
    auth::Authenticator,
    closed::PastTotals,
    gateway::Gateways,
    leaf::Leaves,
    linger::Guests,
    mishap::Mishaps,
    mqtt::relay::Relays,
    mqtt_listener::MqttOptions,
    options::{Advertised, JetStreamInfo, Limits, Options, TlsOptions},
    reload::send_away,
    route::Routes,
    snapshot::ConnectionSnapshot,
    sweeper,
    watch::ClientWatcher,
    websocket::WebSocketOptions,
};

/// Where the hub is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Running,
    /// No new clients; the ones that are here are asked to leave, then made to.
    LameDuck,
    Stopped,
}

/// All live connections of a server, and everything they have in common. Always behind an `Arc`.
///
/// Accounts, subscriptions and publishing are those of its [`Router`], which it dereferences to.
pub struct Hub {
    pub(crate) router: Arc<Router>,
    pub(crate) outbound: Arc<routing::outbound::Pool>,
    options: Options,
    pub(crate) limits: ArcSwap<Limits>,
    pub(crate) tls: ArcSwapOption<TlsOptions>,
    pub(crate) advertised: ArcSwap<Advertised>,
    pub(crate) jetstream: ArcSwap<JetStreamInfo>,
    pub(crate) websocket: ArcSwapOption<WebSocketOptions>,
    pub(crate) mqtt: ArcSwapOption<MqttOptions>,
    authenticator: Arc<dyn Authenticator>,
    pub(crate) closed: Mutex<VecDeque<ConnectionSnapshot>>,
    pub(crate) past: PastTotals,
    pub(crate) mishaps: Arc<Mishaps>,
    pub(crate) guests: Guests,
    pub(crate) handshakes: Rate,
    pub(crate) websocket_handshakes: Rate,
    pub(crate) mqtt_handshakes: Rate,
    /// Errors of clients in the log.
    pub(crate) mistakes: Rate,
    pub(crate) client_watcher: ArcSwapOption<ClientWatcher>,
    pub(crate) routes: Arc<Routes>,
    pub(crate) leaves: Leaves,
    pub(crate) relays: Relays,
    pub(crate) gateways: Gateways,
    pub(crate) link_changes: watch::Sender<u64>,
    pub(crate) client_port: AtomicU64,
    pub(crate) websocket_port: AtomicU64,
    phase: watch::Sender<Phase>,
    started: SystemTime,
}

impl Deref for Hub {
    type Target = Arc<Router>;

    fn deref(&self) -> &Arc<Router> {
        &self.router
    }
}

impl Hub {
    /// A hub without connections. Must be called inside a tokio runtime: it starts the task that
    /// watches over pings and deadlines.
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
            mesh: mesh.clone(),
            memory: options.memory.clone(),
        });
        let hub = Arc::new(Hub {
            router,
            relays: Relays::default(),
            leaves: Leaves::new(options.leafnodes.clone()),
            gateways: Gateways::new(options.gateway.clone()),
            link_changes: watch::Sender::new(0),
            outbound: routing::outbound::Pool::new(options.limits.max_pending_total),
            limits: ArcSwap::from_pointee(options.limits.clone()),
            tls: ArcSwapOption::from(options.tls.clone().map(Arc::new)),
            routes: Routes::new(options.cluster.clone(), &options.system_account, mesh),
            websocket: ArcSwapOption::from(options.websocket.clone().map(Arc::new)),
            mqtt: ArcSwapOption::from(options.mqtt.clone().map(Arc::new)),
            advertised: ArcSwap::from_pointee(options.advertised.clone()),
            jetstream: ArcSwap::default(),
            client_port: AtomicU64::new(u64::from(options.server.port)),
            websocket_port: AtomicU64::new(
                options
                    .websocket
                    .as_ref()
                    .map_or(0, |websocket| u64::from(websocket.port)),
            ),
            options,
            authenticator,
            closed: Mutex::default(),
            past: PastTotals::default(),
            mishaps: Arc::default(),
            guests: Guests::default(),
            handshakes: Rate::new(),
            websocket_handshakes: Rate::new(),
            mqtt_handshakes: Rate::new(),
            mistakes: Rate::new(),
            client_watcher: ArcSwapOption::empty(),
            phase: watch::Sender::new(Phase::Running),
            started: SystemTime::now(),
        });
        sweeper::start(&hub);
        hub
    }

    /// Whether clients must identify themselves.
    pub fn is_auth_required(&self) -> bool {
        self.authenticator.auth_required()
    }

    /// What the hub was told when it started.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// When the hub was made.
    pub fn started(&self) -> SystemTime {
        self.started
    }

    pub fn limits(&self) -> arc_swap::Guard<Arc<Limits>> {
        self.limits.load()
    }

    /// TLS on the client port, as new connections meet it.
    pub fn tls(&self) -> Option<Arc<TlsOptions>> {
        self.tls.load_full()
    }

    pub(crate) fn authenticator(&self) -> &dyn Authenticator {
        &*self.authenticator
    }

    // Accounts.

    /// Ends the account's connections and hides it until somebody asks for it by name again. Clients
    /// are only told when it has expired.
    pub fn remove_account(self: &Arc<Self>, name: &str, reason: CloseReason) -> bool {
        let Some(account) = self.existing_account(name) else {
            return false;
        };
        self.set_sharing(name, Sharing::default());
        account.set_removed(true);
        self.kick_account(&account, reason);
        true
    }

    /// Sets an account's limits. Connections beyond a lowered `max_connections` are ended, the
    /// youngest first; payload limits reach a connection when it is re-authenticated.
    pub fn update_account(&self, name: &str, limits: &AccountLimits) {
        let account = self.account(name);
        account.set_limits(limits);
        if let Ok(max) = usize::try_from(limits.max_connections) {
            self.keep_oldest(&account, max);
        }
        let max = usize::try_from(limits.max_leafnodes).unwrap_or(usize::MAX);
        for link in account.leaves().iter().skip(max) {
            let error = wire::Error::MaxAccountConnections;
            send_away(&link.connection, &error, error.close_reason());
        }
    }

    fn kick_account(&self, account: &Arc<Account>, reason: CloseReason) {
        let leaves = account
            .leaves()
            .into_iter()
            .map(|link| link.connection.clone());
        for connection in self.members(account).into_iter().chain(leaves) {
            match reason {
                CloseReason::AuthenticationExpired => {
                    send_away(&connection, &wire::Error::AccountExpired, reason);
                }
                _ => connection.close(reason),
            }
        }
    }

    // Connections.

    /// Ends one client or leafnode connection. Returns whether it existed.
    pub fn kick(&self, cid: u64, reason: CloseReason) -> bool {
        let client = self.clients.lock().get(&cid).cloned();
        let connection = client.or_else(|| self.leaf_connections.lock().get(&cid).cloned());
        let Some(connection) = connection else {
            return false;
        };
        connection.close(reason);
        true
    }

    // The end.

    /// Resolves when the phase is at least `phase`.
    pub async fn reached(&self, phase: Phase) {
        // The sender lives as long as the hub, so waiting cannot fail.
        let _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Closes the clients' listener; who is connected stays. The first step of [`Hub::lame_duck`].
    pub fn stop_accepting(&self) {
        self.advance(Phase::LameDuck);
    }

    /// Closes the listeners, asks clients to leave, and after the grace period makes them. Resolves
    /// when the last one is gone. See [`Limits::lame_duck_duration`].
    pub async fn lame_duck(self: &Arc<Self>) {
        self.stop_accepting();
        sweeper::drain_clients(self).await;
    }

    /// Ends every connection and listener.
    pub fn shutdown(&self) {
        self.advance(Phase::Stopped);
        for connection in self.clients.lock().values() {
            connection.close(CloseReason::ServerShutdown);
        }
        self.routes.close_all();
        for link in self.link_connections() {
            link.close(CloseReason::ServerShutdown);
        }
    }

    /// Resolves when every connection has ended and got what was on its way to it. Who ends the server should wait for that
    /// a moment.
    pub async fn emptied(&self) {
        self.guests.gone().await;
    }

    fn advance(&self, phase: Phase) {
        self.phase.send_if_modified(|now| {
            let later = phase > *now;
            *now = phase.max(*now);
            later
        });
    }
}
