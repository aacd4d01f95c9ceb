//! Routes to nats-server, for core NATS, so that a cluster can be replaced one server at a time.
//!
//! They differ from routes between Weir servers:
//!
//! - There is one connection. Weir announces no pool in nats-server's terms, so that gives up its other connections.
//! - nats-server keeps the first of two connections, and does not confirm it. So a route is registered only when it has
//!   answered a PING, or sent interest: by then it would have closed a duplicate.
//! - Compression starts after the dialler's first INFO, in the S2 stream format. Both sides then send another INFO.
//! - A third server is gossiped as that server's own INFO.

use std::{sync::atomic::Ordering, time::Duration};

use serde_json::json;
use wire::{CloseReason, ConnectOptions};

use super::{
    Routes,
    handshake::host_of,
    info::{PeerInfo, info_line},
};

/// The start of the error with which nats-server gives up its dedicated connection for the system account.
pub(super) const NO_DEDICATED_ROUTE: &str = "Not possible to have a dedicated route";

/// How long a refusal of nats-server is delayed, because it dials again as soon as a route is closed.
pub(super) const REFUSAL_DELAY: Duration = Duration::from_secs(1);
pub(super) const JETSTREAM_REFUSAL: &str =
    "Weir cannot join a JetStream cluster of nats-server; see weir migrate";

/// Whether this first line of a connection is nats-server's. Weir's CONNECT has a server ID.
pub(super) fn is_its_connect(line: &[u8]) -> bool {
    let options = line
        .strip_prefix(b"CONNECT ")
        .map(|json| ConnectOptions::parse(json.trim_ascii()));
    matches!(options, Some(Ok(options)) if has_sent(&options))
}

pub(super) fn has_sent(options: &ConnectOptions) -> bool {
    options.lnoc && options.server_id.is_empty()
}

/// The mode in an INFO line. The peer is not authenticated yet, so nothing else of it is kept in memory.
pub(super) fn compression_in(line: &[u8]) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Info {
        compression: String,
    }
    let info = serde_json::from_slice::<Info>(line.strip_prefix(b"INFO ")?);
    Some(info.ok()?.compression)
}

impl Routes {
    /// Whether both this server and that nats-server have JetStream. They cannot share a meta group, so each would
    /// answer the other's clients. Logs the first refusal.
    pub(super) fn refuses_jetstream_of(&self, peer: &PeerInfo) -> bool {
        let is_refused = peer.is_nats_server && peer.has_jetstream && self.shared.jetstream().is_on;
        if is_refused && !self.has_refused_jetstream.swap(true, Ordering::Relaxed) {
            tracing::error!(
                server = ?peer.server_name,
                "refusing routes to nats-server: both sides have JetStream, and they cannot form one cluster. Run Weir \
                 as a separate cluster, and move the streams with `weir migrate`"
            );
        }
        is_refused
    }

    /// Closes the routes that were admitted before this server's JetStream was turned on.
    pub(super) fn close_refused_routes(&self) {
        let table = self.table.lock();
        for peer in table
            .peers
            .values()
            .filter(|peer| self.refuses_jetstream_of(&peer.info))
        {
            peer.first.connection.close(CloseReason::RouteRemoved);
        }
    }

    /// Closes the routes to nats-servers, so that compression is negotiated again. Their INFO does not show whether
    /// they would now agree to it.
    pub(super) fn reconnect_nats_servers(&self) {
        let table = self.table.lock();
        for peer in table.peers.values().filter(|peer| peer.info.is_nats_server) {
            peer.first.connection.close(CloseReason::ClientClosed);
        }
    }

    /// Tells the connected nats-servers of a new peer, which they then dial.
    pub(super) fn gossip_to_nats_servers(&self, new: &PeerInfo) {
        let port = new
            .address
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse::<u16>().ok());
        let (Some(port), Some(cluster)) = (port, self.options()) else {
            return;
        };
        let info = json!({
            "server_id": new.server_id,
            "server_name": new.server_name,
            "host": host_of(&new.address),
            "port": port,
            "ip": url(&new.address),
            "auth_required": cluster.user.is_some(),
        });
        let json = info.to_string();
        let table = self.table.lock();
        let others = table
            .peers
            .values()
            .filter(|peer| peer.info.is_nats_server && peer.info.server_id != new.server_id);
        let connections = Vec::from_iter(others.map(|peer| peer.first.connection.clone()));
        drop(table);
        for connection in connections {
            connection.send(json.len(), |out| info_line(out, json.as_bytes()));
        }
    }
}

/// An address as the field `ip` of its INFO has it.
pub(super) fn url(address: &str) -> String {
    format!("nats-route://{address}/")
}

pub(super) fn address_in(url: &str) -> Option<&str> {
    Some(url.strip_prefix("nats-route://")?.trim_end_matches('/'))
}
