//! What is reported about a cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Quantity, quantity};

/// Clients can use it: most servers are ready, and the cluster has a leader.
pub const AVAILABLE: &str = "Available";
/// The cluster has a leader.
pub const QUORUM_HEALTHY: &str = "QuorumHealthy";
/// One server can be stopped without anything going away.
pub const SAFE_TO_RESTART: &str = "SafeToRestart";
/// Servers are being restarted.
pub const UPGRADING: &str = "Upgrading";
/// Servers or volumes are being added or taken away.
pub const RESIZING: &str = "Resizing";
/// All servers run with the configuration that the resource says.
pub const CONFIG_APPLIED: &str = "ConfigApplied";
/// No two servers share a node, whose loss would be the loss of both.
pub const SERVERS_APART: &str = "ServersApart";
/// A certificate ends soon, or has ended.
pub const CERTIFICATE_EXPIRING: &str = "CertificateExpiring";
/// Routes and Raft peers require mutual TLS with a pinned certificate.
pub const ROUTES_AUTHENTICATED: &str = "RoutesAuthenticated";

/// What is known about a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterStatus {
    /// The generation of the resource that this status is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Ready`, `Reconciling`, `Stalled`, `Available`, `QuorumHealthy`, `SafeToRestart`, `Upgrading`, `Resizing`,
    /// `ConfigApplied`, `ServersApart`, `CertificateExpiring` and `RoutesAuthenticated`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Servers of the default pool that exist.
    pub replicas: i32,
    /// Servers of all pools that are ready.
    pub ready_replicas: i32,
    /// Ready servers of those that are wanted, such as `3/3`.
    pub servers: String,
    /// Selects the pods of the default pool.
    pub selector: String,
    /// The image that servers should run.
    pub image: String,
    /// The server that leads the meta group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meta_leader: Option<String>,
    /// Every server.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub members: Vec<Member>,
    /// Where to connect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// Certificates in use.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
    /// Tells configurations apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_hash: Option<String>,
    /// The public key of whoever signs accounts, which servers trust. Its seed is in the Secret `CLUSTER-keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_key: Option<String>,
    /// The roll or evacuation that goes on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update: Option<UpdateStatus>,
    /// What each volume of the default pool has at least. If they can not grow, `storage.size` can be set back to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::short_text")]
    pub volume_size: Option<Quantity>,
}

/// One server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Member {
    /// Name of the server and its pod.
    pub name: String,
    /// Its pool.
    pub pool: String,
    /// The node it runs on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// That node's zone: its label `topology.kubernetes.io/zone`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Tags that it should have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Whether it is ready.
    pub healthy: bool,
    /// Replicas of streams on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams: Option<u64>,
    /// About how much messages take in its files, rounded up. What it really is moves by up to about
    /// a sixteenth, or 2Mi, before this follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_used: Option<Quantity>,
    /// Whether it runs with the wanted image, pod template and configuration.
    pub up_to_date: bool,
    /// Whether its streams are being moved to others.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub evacuating: bool,
}

/// Where to connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoints {
    /// For clients inside Kubernetes.
    pub client: String,
    /// For clients outside Kubernetes: the addresses of the load balancer, once it has any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub client_external: Vec<String>,
    /// The port of every node that leads to the clients' listener, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_node_port: Option<i32>,
    /// For clients that speak WebSocket, if they are accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket: Option<String>,
    /// For those outside Kubernetes: the addresses of the load balancer, once it has any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub websocket_external: Vec<String>,
    /// The port of every node that leads to the listener for WebSocket, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket_node_port: Option<i32>,
}

/// A certificate in use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateStatus {
    /// Who shows it: `client`, `cluster` or `websocket`, as under `spec.listeners`.
    pub listener: String,
    /// The Secret that holds it.
    pub secret_name: String,
    /// When it ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Time>,
}

/// A roll or evacuation that goes on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UpdateStatus {
    /// What is left to do: names of servers to restart or to take away.
    pub waiting: Vec<String>,
    /// When the list became shorter last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
}
