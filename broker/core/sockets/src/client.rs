//! NATS clients.
//!
//! - `listener`, `proxied`: a new connection, until its session starts.
//! - `session`: the protocol of one client; `info`: the INFO lines that it receives.

mod info;
mod listener;
mod proxied;
mod session;

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use identity::authenticator::ConnectionKind;
use wire::CloseReason;

pub use self::info::LameDuckError;
pub(crate) use self::listener::Greeting;

use crate::{
    login::kind_of,
    options::TlsOptions,
    route::{ClusterChange, ClusterObserver, Routes},
    shared::Shared,
};
use routing::{Router, rate::Rate};

pub struct Clients {
    router: Arc<Router>,
    shared: Arc<Shared>,
    routes: Arc<Routes>,
    tls: ArcSwapOption<TlsOptions>,
    pub(crate) handshakes: Rate,
}

impl ClusterObserver for Clients {
    fn cluster_changed(self: Arc<Self>, change: ClusterChange) {
        if change == ClusterChange::ClientUrls {
            self.announce();
        }
    }
}

impl Clients {
    pub(crate) fn new(shared: &Arc<Shared>, routes: &Arc<Routes>) -> Arc<Clients> {
        let clients = Arc::new(Clients {
            router: shared.router.clone(),
            shared: shared.clone(),
            routes: routes.clone(),
            tls: ArcSwapOption::from(shared.options().tls.clone().map(Arc::new)),
            handshakes: Rate::new(),
        });
        routes.add_observer(&clients);
        clients
    }

    /// The TLS options for new connections on the client port.
    pub fn tls(&self) -> Option<Arc<TlsOptions>> {
        self.tls.load_full()
    }

    /// Replaces the certificates and all other TLS options of the client port. Live connections are not affected.
    pub fn set_tls(&self, tls: Option<TlsOptions>) {
        self.tls.store(tls.map(Arc::new));
    }

    /// Closes the TLS clients whose certificates are no longer accepted. The chain is empty for a client that presented
    /// none.
    pub fn recheck_certificates(&self, accepts: impl Fn(ConnectionKind, &[Vec<u8>]) -> bool) {
        for connection in self.router.clients.lock().values() {
            let kind = kind_of(connection);
            let is_accepted = match &connection.facts.lock().tls {
                Some(tls) => accepts(kind, &tls.certificates),
                None => true,
            };
            if !is_accepted {
                connection.close(CloseReason::TlsHandshakeError);
            }
        }
    }
}
