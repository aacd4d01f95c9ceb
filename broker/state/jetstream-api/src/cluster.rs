//! The API's info about the servers that hold a stream or consumer.

use serde::{Deserialize, Serialize};

use crate::json::is_default;
use crate::timestamp::Timestamp;

/// The Raft group of a stream or consumer: its leader and its replicas.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterInfo {
    pub name: String,
    pub raft_group: String,
    pub leader: String,
    pub leader_since: Option<Timestamp>,
    /// Whether replication counts as traffic of the system account.
    pub system_account: bool,
    /// The account to which replication traffic is attributed.
    pub traffic_account: String,
    pub replicas: Vec<PeerInfo>,
    /// The desired placement, while the replicas have not all reached it.
    pub desired: Option<DesiredCluster>,
}

/// A placement change that is in progress or waiting to start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DesiredCluster {
    pub created: Timestamp,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<DesiredPeer>,
    /// The placement that cancelling the move restores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<DesiredOrigin>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<DesiredStatus>,
}

/// A server that is to hold a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DesiredPeer {
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub offline: bool,
    pub peer: String,
}

/// The stream's placement before the move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DesiredOrigin {
    pub replicas: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<crate::config::Placement>,
}

/// The step that a placement change is waiting for. `type` is machine-readable (`meta`, `membership`, `catchup`,
/// `quorum`, `blocked`), and `description` is human-readable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DesiredStatus {
    pub description: String,
    #[serde(rename = "type", skip_deserializing)]
    pub kind: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub err: String,
}

/// One replica that is not the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerInfo {
    pub name: String,
    pub current: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub offline: bool,
    /// Nanoseconds since the leader's last contact with this peer.
    #[serde(rename = "active")]
    pub active_ns: i64,
    /// The number of commands that this peer has not applied yet.
    #[serde(skip_serializing_if = "is_default")]
    pub lag: u64,
    pub peer: String,
}
