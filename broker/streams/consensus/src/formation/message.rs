//! The messages and the persistent state of cluster formation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::NodeId;

/// A cluster's identifier. The initiator draws it at random, and it is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The state that a server persists across restarts. It is written atomically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// This store; drawn at random when the store was created.
    pub node: NodeId,
    /// The cluster this store belongs to.
    pub cluster: Option<Membership>,
    /// The one attempt that may found a cluster with this server.
    pub grant: Option<Grant>,
    /// The last attempt that this server began itself.
    pub attempt: u64,
    /// A forced recovery has begun, and must finish before any group is opened.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_recovering: bool,
}

/// Membership in a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its first members. The present ones are in its meta group.
    pub founders: BTreeSet<NodeId>,
    /// The founders' names, for those that never get a record in the meta group. Release 0.1.0 stores none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub founder_names: Roster,
    /// The clusters that forced recoveries replaced with this one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fenced: BTreeSet<ClusterId>,
}

/// One bootstrap attempt: its initiator, its number and its founders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The server that started the attempt.
    pub initiator: NodeId,
    /// Its name, so that a successor with an empty store can release the grant.
    pub initiator_name: String,
    /// The initiator's count of attempts.
    pub attempt: u64,
    /// Exactly the first members.
    pub founders: BTreeSet<NodeId>,
}

/// A message between two connected servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The sender's identity. Sent on connecting, on each change, and on each tick while the sender is fresh.
    Hello(Hello),
    /// Initiator to founders: grant me this attempt.
    Ask(Grant),
    /// Founder to initiator: granted, and durable.
    Granted {
        /// The attempt.
        attempt: u64,
    },
    /// Founder to initiator: another attempt or a cluster has my grant.
    Denied {
        /// The attempt.
        attempt: u64,
    },
    /// Initiator to founders: I gave this attempt up for good.
    Released {
        /// The attempt.
        attempt: u64,
    },
    /// Fresh server to a member: let me in.
    Join,
    /// Member to a fresh server: you are in.
    Welcome(Membership),
    /// Member to a fresh server: you may not join.
    Refused(Refusal),
}

/// Introduction of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Configured name.
    pub name: String,
    /// How many servers it expects, itself included.
    pub expected: usize,
    /// The cluster it belongs to.
    pub cluster: Option<Membership>,
    /// Its grant.
    pub grant: Option<Grant>,
}

/// Why a server may not be part of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// Two running servers have one name.
    #[error("server name {name:?} is already used by a running server; server_name must be unique")]
    DuplicateName {
        /// The name.
        name: String,
    },
    /// The stores are of different clusters.
    #[error(
        "cluster ID mismatch: the store of server {name:?} belongs to cluster {theirs}, not to \
         cluster {ours}; keep both stores, and see /quorumz about a forced recovery"
    )]
    OtherCluster {
        /// The other server.
        name: String,
        /// Cluster of this store.
        ours: ClusterId,
        /// Cluster of the other store.
        theirs: ClusterId,
    },
}

/// The servers a cluster knows: name to node.
pub type Roster = BTreeMap<String, NodeId>;

impl Message {
    /// Encodes the message for the wire.
    pub fn encode(&self) -> Bytes {
        Bytes::from(serde_json::to_vec(self).unwrap_or_default())
    }

    /// Decodes a message. Returns `None` if the bytes are invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

impl Membership {
    /// The membership of a cluster whose founders are known without a bootstrap.
    pub fn new(
        cluster: ClusterId,
        founders: BTreeSet<NodeId>,
        fenced: BTreeSet<ClusterId>,
    ) -> Self {
        Self {
            cluster,
            founders,
            founder_names: Roster::new(),
            fenced,
        }
    }
}

impl Identity {
    /// The identity of a newly created store.
    pub fn fresh(node: NodeId) -> Self {
        Self {
            node,
            cluster: None,
            grant: None,
            attempt: 0,
            is_recovering: false,
        }
    }

    /// Encodes the identity for the disk.
    pub fn encode(&self) -> Bytes {
        Bytes::from(serde_json::to_vec(self).unwrap_or_default())
    }

    /// Decodes a stored identity. Returns `None` if the bytes are invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}
