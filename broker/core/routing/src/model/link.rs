//! A connection to another server, as routing sees it.

pub(crate) mod pause;
pub(crate) mod pulls;

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;

use self::pulls::ForwardedPulls;
use super::connection::Connection;
use crate::{link_filter::Filter, policy::LinkKind, reply_routes::Hash};

/// Names the cluster, or the standalone server, at the other end of a leafnode link. Neither interest nor messages
/// return to the site that they came from, over whichever link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site(Arc<Vec<u8>>);

impl Site {
    /// Longest name that is kept as it is.
    pub const BYTES_MAX: usize = 256;

    /// Any text becomes a name that fits on a control line.
    pub fn new(name: &[u8]) -> Site {
        let name = match wire::Field::new(name) {
            Some(_) if name.len() <= Site::BYTES_MAX => name.to_vec(),
            _ => crate::reply_routes::digest::<24>(name).to_vec(),
        };
        Site(Arc::new(name))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Whether a route carries the account of this name and [`crate::account::name_hash`].
pub type Carries = Box<dyn Fn(&str, u32) -> bool + Send + Sync>;

/// The state that is specific to a link's protocol.
pub enum Dialect {
    Route {
        carries: Carries,
        /// The peer understands sites and gateway reply prefixes. Older versions do not.
        knows_sites: bool,
        is_nats_server: bool,
        pulls: ForwardedPulls,
    },
    Leaf {
        site: Site,
        /// The peer is a hub that this server chose to dial. A peer that dials may call itself the hub, but gains no trust
        /// by it.
        is_trusted: bool,
        /// The interest of other leafnodes is not announced to it.
        is_isolated: bool,
        /// The peer's loop markers are sent back to it if it is also a spoke of this server or cluster.
        returns_markers: bool,
        /// The queue group in which a clustered spoke announces the subjects of its mappings and imports. All of its
        /// servers have the same ones, and only one of them may receive each message.
        ingress_group: Option<Box<[u8]>>,
        /// The peer's limit on the bytes of headers and payload. It closes the link if a message exceeds it.
        max_message: AtomicUsize,
    },
    Gateway {
        /// The name of this server's cluster.
        local_name: String,
        /// Accounts for which interest-only mode was announced to the peer.
        switched: Mutex<HashSet<String>>,
    },
}

pub struct Link {
    pub connection: Arc<Connection>,
    pub kind: LinkKind,
    pub dialect: Dialect,
    pub filter: Filter,
    /// The peer supports headers.
    pub has_headers: bool,
    /// The peer's name in gateway reply prefixes: the hash of a route's server id, or of a gateway's cluster name.
    pub reply_hash: Hash,
}

impl Link {
    /// Whether this is a route to nats-server, whose origin field holds only a site name and no pass count.
    #[inline]
    pub(crate) fn is_nats_server_route(&self) -> bool {
        matches!(
            self.dialect,
            Dialect::Route {
                is_nats_server: true,
                ..
            }
        )
    }

    #[inline]
    pub fn site(&self) -> Option<&Site> {
        match &self.dialect {
            Dialect::Leaf { site, .. } => Some(site),
            Dialect::Route { .. } | Dialect::Gateway { .. } => None,
        }
    }

    /// Whether the peer's request info and reply prefixes are trusted.
    #[inline]
    pub(crate) fn is_trusted(&self) -> bool {
        match self.dialect {
            Dialect::Leaf { is_trusted, .. } => is_trusted,
            Dialect::Route { .. } | Dialect::Gateway { .. } => true,
        }
    }

    #[inline]
    pub(crate) fn max_message(&self) -> usize {
        match &self.dialect {
            Dialect::Leaf { max_message, .. } => max_message.load(Ordering::Relaxed),
            Dialect::Route { .. } | Dialect::Gateway { .. } => usize::MAX,
        }
    }

    pub fn set_max_message(&self, bytes: usize) {
        if let Dialect::Leaf { max_message, .. } = &self.dialect {
            max_message.store(bytes, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_isolated(&self) -> bool {
        matches!(
            self.dialect,
            Dialect::Leaf {
                is_isolated: true,
                ..
            }
        )
    }

    pub(crate) fn ingress_group(&self) -> Option<&[u8]> {
        match &self.dialect {
            Dialect::Leaf { ingress_group, .. } => ingress_group.as_deref(),
            Dialect::Route { .. } | Dialect::Gateway { .. } => None,
        }
    }

    pub(crate) fn carries(&self, account: &str, hash: u32) -> bool {
        match &self.dialect {
            Dialect::Route { carries, .. } => carries(account, hash),
            Dialect::Leaf { .. } | Dialect::Gateway { .. } => true,
        }
    }
}
