//! State shared by the connections of every protocol. It depends on none of the protocols.

mod closed;
mod error_log;
mod history;
mod info;
mod watch;

use arc_swap::{ArcSwap, ArcSwapOption};
use budget::Share;
use parking_lot::Mutex;
use routing::Router;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU16, AtomicU64},
    },
    time::SystemTime,
};

pub(crate) use self::error_log::{is_attempt_reported, log_failed_attempt};
pub use self::{
    history::{ByKind, Totals},
    watch::{ClientEvent, ClientWatcher},
};
use routing::memory::{ANONYMOUS_ACCOUNT, SERVER_ACCOUNT};
use tokio::sync::watch::{Receiver, Sender};

use crate::{
    auth::Authenticator,
    linger::OpenConnections,
    options::{Advertised, JetStreamInfo, Limits, Options, WebSocketOptions},
    panics::PanicCounter,
    unsent::UnsentLimit,
};

/// The lifecycle phase of the hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Running,
    /// No new clients are accepted; existing ones are asked to leave, then disconnected.
    LameDuck,
    Stopped,
}

pub struct Shared {
    pub(crate) router: Arc<Router>,
    /// Charged for the unsent bytes of routes and gateways, and of peers that have not logged in.
    pub(crate) server_share: Arc<Share>,
    /// Charged for the input of those peers.
    pub(crate) anonymous_share: Arc<Share>,
    options: Options,
    pub(crate) limits: ArcSwap<Limits>,
    pub(crate) advertised: ArcSwap<Advertised>,
    jetstream: ArcSwap<JetStreamInfo>,
    websocket: ArcSwapOption<WebSocketOptions>,
    pub(crate) client_port: AtomicU16,
    pub(crate) websocket_port: AtomicU16,
    authenticator: Arc<dyn Authenticator>,
    /// Counts the changes of any account's claims, so that a login in progress notices them.
    pub(crate) claim_changes: Arc<AtomicU64>,
    closed: Mutex<closed::ClosedConnections>,
    /// The accumulated counters of closed connections.
    pub(crate) closed_totals: Mutex<Totals>,
    /// Publishes and subscriptions that permissions have denied.
    pub violations: crate::rejections::Rejections,
    pub(crate) panics: Arc<PanicCounter>,
    pub(crate) open: OpenConnections,
    pub(crate) unsent_limit: Arc<UnsentLimit>,
    client_watcher: ArcSwapOption<ClientWatcher>,
    link_changes: Sender<u64>,
    phase: Sender<Phase>,
    started: SystemTime,
}

impl Shared {
    pub(crate) fn new(
        router: Arc<Router>,
        options: Options,
        authenticator: Arc<dyn Authenticator>,
    ) -> Shared {
        let websocket_port = options.websocket.as_ref().and_then(|it| it.configured.port);
        let websocket_port = websocket_port.map_or(0, |port| port.to_bind());
        Shared {
            router,
            server_share: options.memory.share(SERVER_ACCOUNT),
            anonymous_share: options.memory.share(ANONYMOUS_ACCOUNT),
            unsent_limit: Arc::new(UnsentLimit::new(options.memory.limit())),
            limits: ArcSwap::from_pointee(options.limits.clone()),
            advertised: ArcSwap::from_pointee(options.advertised.clone()),
            jetstream: ArcSwap::default(),
            websocket: ArcSwapOption::from(options.websocket.clone().map(Arc::new)),
            client_port: AtomicU16::new(options.server.port),
            websocket_port: AtomicU16::new(websocket_port),
            options,
            authenticator,
            claim_changes: Arc::default(),
            closed: Mutex::default(),
            violations: Default::default(),
            closed_totals: Mutex::default(),
            panics: Arc::default(),
            open: OpenConnections::default(),
            client_watcher: ArcSwapOption::empty(),
            link_changes: Sender::new(0),
            phase: Sender::new(Phase::Running),
            started: SystemTime::now(),
        }
    }

    pub fn login_failures(&self) -> Vec<crate::rejections::Rejection> {
        self.authenticator.failures()
    }

    /// Whether clients must identify themselves.
    pub fn is_auth_required(&self) -> bool {
        self.authenticator.auth_required()
    }

    /// The options that the hub was started with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The time at which the hub was created.
    pub fn started(&self) -> SystemTime {
        self.started
    }

    pub fn limits(&self) -> arc_swap::Guard<Arc<Limits>> {
        self.limits.load()
    }

    pub(crate) fn authenticator(&self) -> &dyn Authenticator {
        &*self.authenticator
    }

    /// Resolves when the phase is at least `phase`.
    pub async fn reached(&self, phase: Phase) {
        // The sender lives as long as the hub, so waiting cannot fail.
        let _ = self
            .phase
            .subscribe()
            .wait_for(|current| *current >= phase)
            .await;
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub(crate) fn advance(&self, phase: Phase) {
        self.phase.send_if_modified(|current| {
            let later = phase > *current;
            *current = phase.max(*current);
            later
        });
    }

    /// The WebSocket options for new connections.
    pub fn websocket(&self) -> Option<Arc<WebSocketOptions>> {
        self.websocket.load_full()
    }

    /// Replaces the WebSocket options, except for the listen address. Live connections are not affected.
    pub(crate) fn set_websocket(&self, websocket: Option<WebSocketOptions>) {
        self.websocket.store(websocket.map(Arc::new));
    }

    /// The JetStream fields of this server's INFO.
    pub fn jetstream(&self) -> Arc<JetStreamInfo> {
        self.jetstream.load_full()
    }

    /// Replaces the JetStream fields of INFO. As in nats-server, this affects only clients that connect afterwards.
    pub fn set_jetstream(&self, jetstream: JetStreamInfo) {
        self.jetstream.store(Arc::new(jetstream));
    }

    /// Changes whenever a leafnode or gateway link comes up or goes down.
    pub fn link_changes(&self) -> Receiver<u64> {
        self.link_changes.subscribe()
    }

    pub(crate) fn notify_link_change(&self) {
        self.link_changes.send_modify(|count| *count += 1);
    }
}
