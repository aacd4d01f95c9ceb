//! MQTT connections: the I/O around [`::mqtt::connection::Machine`].
//!
//! - `session`: the [`crate::drive::Protocol`], with the login and the store's events.
//! - `edge`: what the machine asks of routing and of permissions.
//! - `reasons`: MQTT's reason codes and monitoring's close reasons.
//! - `relay`: the way to an account's session store.

mod edge;
mod reasons;
pub(crate) mod relay;
mod session;

use std::{
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use routing::protocol_log;
use wire::CloseReason;

use self::session::Session;
use crate::{
    drive::Driver,
    hub::{Hub, Phase},
    info::kind_of,
    listener::Io,
};

/// Time for CONNECT where no authentication timeout applies.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections beyond `max_connections` whose CONNECT is awaited, to refuse it in their protocol version. Any more are closed at once.
const REFUSALS_MAX: usize = 1024;

/// Starts the task of a connection whose TLS or WebSocket handshake is done.
pub(crate) fn serve(hub: Arc<Hub>, io: Io, cid: u64, peer: SocketAddr) {
    let Some(options) = hub.mqtt() else { return };
    let endpoint = io.into_endpoint(&hub, cid, peer, Box::default());
    let connection = endpoint.connection.clone();
    connection.set_mqtt();
    let limits = hub.limits();
    let timeout = match options.auth_timeout {
        Some(timeout) => timeout,
        None if hub.authenticator().auth_required_of(kind_of(&connection)) => limits.auth_timeout,
        None => CONNECT_TIMEOUT,
    };
    connection
        .deadline_ms
        .store(timeout.as_millis() as u64, Ordering::Relaxed);
    let excess = {
        let mut clients = hub.clients.lock();
        let excess = clients.len().checked_sub(limits.max_connections);
        clients.insert(cid, connection.clone());
        excess
    };
    if excess.is_some_and(|excess| excess >= REFUSALS_MAX) {
        connection.close(CloseReason::MaxConnectionsExceeded);
    }
    if hub.phase() == Phase::Stopped {
        connection.close(CloseReason::ServerShutdown);
    }
    tracing::debug!(
        "{} - Client connection created",
        protocol_log::name(&connection)
    );
    let session = Session::new(hub.clone(), connection, options, excess.is_some());
    tokio::spawn(Driver::new(endpoint, session, &hub).run());
}
