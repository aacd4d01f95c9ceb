//! Leafnodes: links that extend one account to another server or cluster, which has its own users and JetStream.
//!
//! - `leaf` (here): the table of links, and the interface of [`Leaves`].
//! - [`accept`] and [`solicit`]: the two sides of the handshake; [`remotes`]: the dial tasks.
//! - [`session`]: the protocol of one link; [`establish`]: binding it to an account; [`replace`]: reconnects;
//!   [`loops`]: cycles.

mod accept;
mod establish;
mod loops;
mod remotes;
mod replace;
mod session;
mod solicit;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU16, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use routing::{
    account::Account,
    batch,
    connection::signal,
    link::Link,
    policy::LinkKind,
    snapshot::{rtt, snapshot},
};
use wire::{ServerInfo, encode};

use self::{remotes::Remote, replace::Identity};

use crate::{
    address::split,
    compressed::CurrentLevel,
    link::{self, LeafRemoteStatus, LeafSnapshot, PROTOCOL, RemoteServer},
    login::ListenerKind,
    options::{Compression, LeafOptions},
    route::{Advertisements, ClusterChange, ClusterObserver, Routes},
    shared::{Phase, Shared},
};
use routing::Router;

pub struct Leaves {
    router: Arc<Router>,
    shared: Arc<Shared>,
    routes: Arc<Routes>,
    options: ArcSwap<LeafOptions>,
    port: AtomicU16,
    /// Accepted connections that have no session yet.
    handshakes: AtomicUsize,
    table: Mutex<Table>,
    remotes: Mutex<Vec<Arc<Remote>>>,
}

#[derive(Default)]
struct Table {
    /// By connection id.
    links: BTreeMap<u64, Established>,
    /// The accepted links, so that a reconnecting server replaces its old one.
    by_identity: HashMap<Identity, u64>,
}

#[derive(Clone)]
struct Established {
    link: Arc<Link>,
    remote: RemoteServer,
    remote_account: String,
    is_solicited: bool,
    is_isolated: bool,
    compression: Negotiated,
}

/// The result of negotiating both sides' compression modes.
#[derive(Clone, Default)]
struct Negotiated {
    own: Compression,
    /// Empty if the peer does not support compression.
    theirs: String,
    /// `None` = not compressed.
    level: Option<Arc<CurrentLevel>>,
}

impl Negotiated {
    fn new(own: &Compression, theirs: &str, handshake: &link::Handshake) -> Negotiated {
        let is_agreed = !handshake.is_deflated && own.agrees_with(theirs);
        Negotiated {
            own: own.clone(),
            theirs: theirs.to_owned(),
            level: is_agreed.then(|| CurrentLevel::new(own.level(theirs, handshake.round_trip))),
        }
    }

    fn name(&self) -> &'static str {
        match &self.level {
            Some(level) => level.get().name(),
            None if self.theirs.is_empty() => "not supported",
            None => "off",
        }
    }

    /// The mode that the second `INFO` names.
    fn announced(&self) -> &'static str {
        match self.own {
            Compression::Auto(_) => self.own.name(),
            _ => self.name(),
        }
    }
}

impl Leaves {
    pub(crate) fn new(shared: &Arc<Shared>, routes: &Arc<Routes>) -> Arc<Leaves> {
        let options = shared.options().leafnodes.clone();
        let port = options.configured.port.map_or(0, |port| port.to_bind());
        let leaves = Arc::new(Leaves {
            router: shared.router.clone(),
            shared: shared.clone(),
            routes: routes.clone(),
            options: ArcSwap::from_pointee(options),
            port: AtomicU16::new(port),
            handshakes: AtomicUsize::new(0),
            table: Mutex::default(),
            remotes: Mutex::default(),
        });
        routes.add_observer(&leaves);
        leaves
    }

    /// Adjusts each link's compression level to its round-trip time.
    pub fn adjust_compression(&self) {
        for established in self.table.lock().links.values() {
            let Negotiated { own, theirs, level } = &established.compression;
            if let Some(level) = level {
                level.set(own.level(theirs, rtt(&established.link.connection)));
            }
        }
    }

    pub fn count(&self) -> usize {
        self.table.lock().links.len()
    }

    pub fn options(&self) -> Arc<LeafOptions> {
        self.options.load_full()
    }

    /// Whether there is a listener or a remote.
    pub fn is_configured(&self) -> bool {
        let options = self.options.load();
        options.listener.is_some() || !options.remotes.is_empty()
    }

    /// 0 without a listener.
    pub fn port(&self) -> u16 {
        self.port.load(Ordering::Relaxed)
    }

    /// Replaces the options, except for the listen address. New remotes are dialled, removed ones are disconnected, and
    /// accepted links are reauthenticated.
    pub fn set_options(self: &Arc<Self>, options: LeafOptions) {
        let options = Arc::new(options);
        self.options.store(options.clone());
        self.set_remotes(&options.remotes);
        for connection in self.router.leaf_connections.lock().values() {
            connection.signal(signal::REAUTHENTICATE);
        }
        self.routes.announce();
        self.announce();
    }

    /// The established links, by connection id.
    pub fn snapshots(&self) -> Vec<LeafSnapshot> {
        let links: Vec<Established> = self.table.lock().links.values().cloned().collect();
        let snapshots = links.into_iter().map(|established| LeafSnapshot {
            connection: snapshot(&established.link.connection),
            is_spoke: established.link.kind == LinkKind::Hub,
            compression: established.compression.name(),
            remote: established.remote,
            remote_account: established.remote_account,
            is_solicited: established.is_solicited,
            is_isolated: established.is_isolated,
        });
        snapshots.collect()
    }

    /// The JetStream domain of a hub that the account is linked to.
    pub(crate) fn hub_domain(&self, account: &Account) -> Option<String> {
        let mut links = account.leaves().into_iter();
        let link = links.find(|link| link.kind == LinkKind::Hub)?;
        let table = self.table.lock();
        Some(table.links.get(&link.connection.id)?.remote.domain.clone())
    }

    pub fn remotes(&self) -> Vec<LeafRemoteStatus> {
        let remotes = self.remotes.lock();
        remotes.iter().map(|remote| remote.status()).collect()
    }

    /// This server's leafnode URL; empty if it is not advertised.
    pub(crate) fn own_urls(&self) -> Vec<String> {
        let options = self.options();
        let configured = &options.configured;
        match options.listener {
            Some(_) if !configured.no_advertise && self.shared.phase() == Phase::Running => {
                let mut urls = crate::address::addresses_of(
                    configured.advertise.as_deref(),
                    configured.host(),
                    self.port(),
                );
                urls.truncate(1);
                urls
            }
            _ => Vec::new(),
        }
    }

    /// The leafnode URLs of this cluster's servers.
    pub fn urls(&self) -> Vec<String> {
        let mut urls = self.own_urls();
        urls.extend(self.routes.advertised(|peer| &peer.leaf_urls));
        urls.dedup();
        urls
    }

    /// The fields common to every `INFO` on a leafnode link.
    fn info(&self) -> ServerInfo {
        let mut info = ServerInfo {
            proto: PROTOCOL,
            auth_required: true,
            info_on_connect: true,
            cluster: self.cluster_name(),
            xkey: String::new(),
            weir_link: link::VERSION,
            ..self.shared.base_info()
        };
        let options = self.options();
        let configured = &options.configured;
        let Some(listener) = &options.listener else {
            return info;
        };
        (info.host, info.port) = split(
            configured.advertise.as_deref().unwrap_or(configured.host()),
            self.port(),
        );
        info.tls_required = listener.tls.is_some();
        info.tls_verify = listener.tls.as_ref().is_some_and(|tls| tls.verify);
        info.leafnode_urls = Some(Vec::new());
        if !configured.no_advertise {
            info.leafnode_urls = Some(self.urls());
            info.ws_connect_urls = self.routes.connect_urls(ListenerKind::WebSockets);
        }
        info
    }

    /// Empty for a standalone server.
    fn cluster_name(&self) -> String {
        self.router.cluster_name().unwrap_or_default()
    }

    /// Sends this cluster's current URLs to the leafnodes that dialled this server.
    pub(crate) fn announce(&self) {
        let table = self.table.lock();
        let accepted = table.links.values().filter(|link| !link.is_solicited);
        let accepted: Vec<Arc<Link>> = accepted
            .map(|established| established.link.clone())
            .collect();
        drop(table);
        if accepted.is_empty() || self.shared.phase() == Phase::Stopped {
            return;
        }
        let mut line = Vec::new();
        encode::info(&mut line, &self.info());
        batch::run(|| {
            for link in accepted {
                link.connection
                    .send(line.len(), |out| out.extend_from_slice(&line));
            }
        });
    }
}

impl ClusterObserver for Leaves {
    fn advertise(&self, own: &mut Advertisements) {
        own.leaf_urls = self.own_urls();
    }

    fn leaf_connected(&self, identity: &str) {
        self.close_if_dead(identity);
    }

    fn cluster_changed(self: Arc<Self>, change: ClusterChange) {
        if change == ClusterChange::LinkUrls {
            self.announce();
        }
    }
}
