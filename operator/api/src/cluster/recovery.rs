//! What is reported about a permanent loss of quorum, and the recovery from it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A forced recovery that is offered, running or finished.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryStatus {
    /// How far the recovery is.
    pub phase: RecoveryPhase,
    /// The value of the annotation `weir.dev/approve` that starts this recovery, and no other.
    pub approval: String,
    /// ID of the cluster that lost its quorum.
    pub cluster_id: String,
    /// The broker whose volume the cluster is rebuilt from.
    pub survivor: String,
    /// Brokers whose volumes are gone or given up.
    pub lost_brokers: Vec<String>,
    /// Other brokers that hold streams. Their stores are moved aside, and none of their data is used.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub displaced_brokers: Vec<String>,
    /// Number of streams that the survivor has a replica of.
    pub kept_stream_count: u32,
    /// The first 100 of them. Messages and acknowledgements after the given position may be lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept_streams: Vec<RecoveryStream>,
    /// Number of streams that the survivor has no replica of. The recovery removes them.
    pub lost_stream_count: u32,
    /// The first 100 of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_streams: Vec<RecoveryStream>,
    /// When every stream had all its replicas again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
}

/// A forced recovery of single streams that waits for approval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct StreamRecoveryStatus {
    /// The value of the annotation `weir.dev/approve` that starts this recovery, and no other.
    pub approval: String,
    /// Peer IDs of the lost stores, which the recovery fences.
    pub lost_stores: Vec<String>,
    /// Number of streams that continue from their newest remaining replica.
    pub kept_stream_count: u32,
    /// The first 100 of them. Messages and acknowledgements after the given position may be lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept_streams: Vec<RecoveryStream>,
    /// Number of streams without a remaining replica. The recovery removes them.
    pub lost_stream_count: u32,
    /// The first 100 of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_streams: Vec<RecoveryStream>,
}

/// The steps of a forced recovery, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RecoveryPhase {
    #[default]
    AwaitingApproval,
    Fencing,
    Rebuilding,
    Replicating,
    Completed,
}

/// A stream that a recovery keeps or removes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryStream {
    /// Public key of its account.
    pub account: String,
    /// The Account with that key, as `NAMESPACE/NAME`, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account_name: Option<String>,
    /// Name of the stream on the brokers.
    pub name: String,
    /// Sequence of the last message that the survivor has applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_sequence: Option<u64>,
    /// When that message was stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_time: Option<Time>,
}
