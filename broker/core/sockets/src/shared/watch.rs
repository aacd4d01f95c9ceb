//! Notifications of client connects and disconnects.

use std::sync::Arc;

use super::Shared;
use routing::snapshot::ConnectionSnapshot;

/// A lifecycle event of a client connection.
#[derive(Clone, Debug)]
pub enum ClientEvent {
    /// It logged in.
    Connected(ConnectionSnapshot),
    /// It ended after its CONNECT, whether or not that was accepted.
    Disconnected(ConnectionSnapshot),
}

impl ClientEvent {
    /// The client as it was at that moment.
    pub fn connection(&self) -> &ConnectionSnapshot {
        match self {
            ClientEvent::Connected(connection) | ClientEvent::Disconnected(connection) => {
                connection
            }
        }
    }
}

/// Called for every [`ClientEvent`]. Must be quick, and must not wait for the hub.
pub type ClientWatcher = Arc<dyn Fn(ClientEvent) + Send + Sync>;

impl Shared {
    /// Calls `watcher` whenever a client logs in or disconnects. There is one watcher; a second call replaces the
    /// first.
    pub fn on_client_change(&self, watcher: ClientWatcher) {
        self.client_watcher.store(Some(Arc::new(watcher)));
    }

    pub(crate) fn notify_watcher(&self, event: impl FnOnce() -> ClientEvent) {
        if let Some(watcher) = &*self.client_watcher.load() {
            watcher(event());
        }
    }
}
