//! The links that carry all accounts: routes and gateways.

use std::sync::Arc;

use identity::Permissions;
use parking_lot::RwLock;

use super::{account::Account, connection::Connection, link::Link};
use crate::{
    policy::LinkKind,
    reply_routes::{Hash, ReplyPrefix},
};

#[derive(Default)]
pub struct Mesh {
    pub(crate) is_clustered: bool,
    has_gateways: bool,
    /// Names this server in a reply subject.
    pub(crate) reply_prefix: ReplyPrefix,
    /// The links that interest is announced on: routes and inbound gateways.
    pub(crate) listeners: RwLock<Vec<Arc<Link>>>,
    /// Outbound gateways, which carry messages.
    gateways: RwLock<Vec<Arc<Link>>>,
    /// Interest is announced on routes only for subjects that these permissions allow publishing to.
    pub(crate) route_permissions: RwLock<Permissions>,
}

impl Mesh {
    pub fn new(
        route_permissions: Option<Permissions>,
        gateway_name: Option<&str>,
        server_id: &str,
    ) -> Arc<Mesh> {
        Arc::new(Mesh {
            is_clustered: route_permissions.is_some(),
            has_gateways: gateway_name.is_some(),
            reply_prefix: ReplyPrefix::new(gateway_name.unwrap_or_default(), server_id),
            route_permissions: RwLock::new(route_permissions.unwrap_or_default()),
            ..Mesh::default()
        })
    }

    pub fn is_clustered(&self) -> bool {
        self.is_clustered
    }

    pub fn has_gateways(&self) -> bool {
        self.has_gateways
    }

    /// Whether a prefix names a server of this cluster.
    pub(crate) fn is_own(&self, prefix: &ReplyPrefix) -> bool {
        prefix.cluster == self.reply_prefix.cluster
    }

    /// Announces changes of interest on a link from now on. [`Mesh::announce_all`] sends the current state.
    pub fn add_listener(&self, link: Arc<Link>) {
        self.listeners.write().push(link);
    }

    pub fn add_outbound_gateway(&self, link: Arc<Link>) {
        self.gateways.write().push(link);
    }

    pub fn forget(&self, connection: &Arc<Connection>) {
        for links in [&self.listeners, &self.gateways] {
            links
                .write()
                .retain(|link| !Arc::ptr_eq(&link.connection, connection));
        }
    }

    pub(crate) fn may_announce(&self, link: &Link, subject: &[u8]) -> bool {
        link.kind != LinkKind::Route || self.route_permissions.read().can_publish(subject)
    }

    pub(crate) fn gateway_to(&self, cluster: &Hash) -> Option<Arc<Link>> {
        let gateways = self.gateways.read();
        let found = gateways.iter().find(|link| link.reply_hash == *cluster);
        found.cloned()
    }

    pub(crate) fn route_to(&self, server: &Hash, account: &Account) -> Option<Arc<Link>> {
        let listeners = self.listeners.read();
        let found = listeners.iter().find(|link| {
            link.kind == LinkKind::Route
                && link.reply_hash == *server
                && account.is_carried_by(link)
        });
        found.cloned()
    }
}
