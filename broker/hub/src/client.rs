//! NATS clients.
//!
//! - `listener`, `proxied`: a new connection, until its session starts.
//! - `session`: the protocol of one client; `info`: what it is told about the servers.

mod info;
mod listener;
mod proxied;
mod session;

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use identity::authenticator::ConnectionKind;
use wire::CloseReason;

pub use self::info::NotAsked;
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

    /// TLS on the client port, as new connections meet it.
    pub fn tls(&self) -> Option<Arc<TlsOptions>> {
        self.tls.load_full()
    }

    /// Replaces certificates and everything else about TLS on the client port. Live connections
    /// keep what they have.
    pub fn set_tls(&self, tls: Option<TlsOptions>) {
        self.tls.store(tls.map(Arc::new));
    }

    /// Ends the clients that came with TLS and whose certificates are not accepted any more. The
    /// list is empty for those that showed none.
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
