//! Closes the previous link of a leafnode that has reconnected. That link may have failed without this side noticing.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use routing::{
    account::Account, connection::Connection, link::Link, protocol_log, reply_routes::digest,
    snapshot::rtt,
};
use wire::{CloseReason, Error, encode};

use super::{Leaves, Table};
use crate::{close, link::RemoteServer};

/// The time to answer a ping, besides two round trips, for a link whose leafnode has connected to another server.
const ANSWER_TIME: Duration = Duration::from_millis(250);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// Identifies a leafnode across reconnects: a hash of its server name, its cluster name and the accounts at both ends.
/// The servers of a cluster exchange it.
pub(super) type Identity = String;

/// `None` if the peer did not name itself and its account.
pub(super) fn identity(
    server: &RemoteServer,
    remote_account: &str,
    account: &str,
) -> Option<Identity> {
    let names = serde_json::json!([server.name, server.cluster, remote_account, account]);
    let hash = digest::<24>(names.to_string().as_bytes());
    (!server.name.is_empty() && !remote_account.is_empty())
        .then(|| String::from_utf8_lossy(&hash).into_owned())
}

impl Table {
    fn link_of(&self, identity: &str) -> Option<Arc<Link>> {
        Some(
            self.links
                .get(self.by_identity.get(identity)?)?
                .link
                .clone(),
        )
    }
}

impl Leaves {
    /// Makes connection `id` the leafnode's link, on this server and in the cluster.
    pub(super) fn replace(&self, identity: &str, id: u64, account: &Account) {
        let mut table = self.table.lock();
        let old = table.link_of(identity);
        table.by_identity.insert(identity.to_owned(), id);
        drop(table);
        if let Some(old) = old {
            account.detach_leaf(&old);
            close_duplicate(&old.connection);
        }
        self.routes.announce_leaf(identity);
    }

    /// A link that answers a ping is kept: the announcement may be older than the link, or two leafnodes share a name.
    pub(super) fn close_if_dead(&self, identity: &str) {
        let Some(link) = self.table.lock().link_of(identity) else {
            return;
        };
        let connection = link.connection.clone();
        let asked_ms = connection.age_ms();
        let offset = connection.out.lock().front_offset();
        if let Some(liveness) = &connection.liveness {
            liveness
                .lock()
                .send_ping(connection.started_at.elapsed(), offset);
        }
        connection.send_first(encode::ping);
        let limit = ANSWER_TIME + 2 * rtt(&connection).unwrap_or_default();
        tokio::spawn(async move {
            tokio::time::sleep(limit.min(ANSWER_TIME_MAX)).await;
            if connection.last_in_ms.load(Ordering::Relaxed) < asked_ms {
                close_duplicate(&connection);
            }
        });
    }
}

fn close_duplicate(connection: &Arc<Connection>) {
    tracing::warn!(
        "{} - Replacing connection from same server",
        protocol_log::name(connection)
    );
    let reason = CloseReason::DuplicateRemoteLeafNode;
    let text = reason.name().to_owned();
    close::disconnect(connection, &Error::LinkRefused { text, reason }, reason);
}
