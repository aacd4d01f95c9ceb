//! MQTT sessions.

use std::{net::SocketAddr, sync::Arc};

use crate::{hub::Hub, listener::Io};

/// Closes the connection: sessions are not implemented yet.
pub(crate) async fn serve(hub: Arc<Hub>, io: Io, cid: u64, peer: SocketAddr) {
    hub.log_stranger(peer, cid, "MQTT sessions are not implemented yet");
    drop(io);
}
