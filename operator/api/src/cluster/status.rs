//! What is reported about a cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LinkStatus, RecoveryStatus, StreamRecoveryStatus, ZoneDependentStream};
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
/// Every listener of every broker uses TLS.
pub const LISTENERS_ENCRYPTED: &str = "ListenersEncrypted";
/// Every broker is connected to every leafnode remote and gateway. Absent if there are none.
pub const LINKS_CONNECTED: &str = "LinksConnected";

/// Observed state of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The last generation that was applied completely, or 0. It lags while a spec is refused or postponed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied_generation: Option<i64>,
    /// Conditions: `Ready`, `Reconciling`, `Stalled`, `Available`, `QuorumHealthy`, `SafeToRestart`, `Upgrading`,
    /// `Resizing`, `ConfigApplied`, `ServersApart`, `ZoneTolerant`, `CertificateExpiring`, `RoutesAuthenticated`,
    /// `ListenersEncrypted` and, with leafnode remotes or gateways, `LinksConnected`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Number of existing pods in the default pool.
    pub replicas: i32,
    /// Number of ready brokers across all pools.
    pub ready_replicas: i32,
    /// Number of brokers across all pools in the applied spec. Brokers that are being removed do not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub desired_replicas: Option<i32>,
    /// Ready and desired brokers, such as `3/3`.
    pub servers: String,
    /// Label selector of the default pool's pods, for the scale subresource.
    pub selector: String,
    /// The image of new broker pods.
    pub image: String,
    /// The broker that is the JetStream meta leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meta_leader: Option<String>,
    /// ID of the JetStream cluster that the volumes belong to. A forced recovery changes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// IDs of the clusters that forced recoveries replaced. A volume of one of them joins as an empty one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fenced_cluster_ids: Vec<String>,
    /// The latest forced recovery. It is offered once the quorum is permanently lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// Offered while streams have permanently lost their quorum, but the cluster has not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream_recovery: Option<StreamRecoveryStatus>,
    /// The first 100 streams with three or more replicas that the loss of one zone would stop. Empty if the brokers are
    /// in fewer than two zones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub zone_dependent_streams: Vec<ZoneDependentStream>,
    /// Accounts on the brokers whose Account resource is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unmanaged: Option<crate::UnmanagedList>,
    /// Status of each broker.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub members: Vec<Member>,
    /// Connection URLs and node ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// State of each leafnode remote and gateway.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkStatus>,
    /// TLS certificates in use.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateStatus>,
    /// Hash of the broker configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_hash: Option<String>,
    /// Public key of the NATS operator that signs account JWTs, which the brokers trust. Its seed is in the Secret
    /// `CLUSTER-keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_key: Option<String>,
    /// The rolling update or evacuation in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update: Option<UpdateStatus>,
    /// The feature level that `update.keepRollback` holds, once a broker has reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_feature_level: Option<u32>,
    /// Size of the smallest volume in the default pool. If volume expansion fails, `storage.size` can be reverted to
    /// this value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::short_text")]
    pub volume_size: Option<Quantity>,
    /// Pools none of whose PVCs is bound. Their `storage.className` can still be corrected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 17), inner(length(max = 15)))]
    pub unbound_pools: Vec<String>,
    /// The default of `listeners.mqtt.waitForStreams`. True if an operator of 0.2.0 or later created the Cluster with
    /// its own image for the brokers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub mqtt_waits_by_default: bool,
    /// The latest `kubectl weir rebalance`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<RebalanceStatus>,
}

/// Status of one broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Member {
    /// Name of the broker and its pod.
    pub name: String,
    /// Pool that the broker belongs to.
    pub pool: String,
    /// Node that the pod runs on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The node's `topology.kubernetes.io/zone` label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Desired server tags.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Whether the pod is ready.
    pub healthy: bool,
    /// Why the pod does not run, if Kubernetes reports a cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// What to do about `problem`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Number of stream replicas on the broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams: Option<u64>,
    /// Approximate file storage used by messages, rounded up. Updated when actual usage has changed by about 1/16, or
    /// 2Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_used: Option<Quantity>,
    /// Whether the broker runs the desired image, pod template and configuration.
    pub up_to_date: bool,
    /// Whether the broker's stream replicas are being moved to other brokers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub evacuating: bool,
}

/// Where to connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoints {
    /// URL for clients inside Kubernetes.
    pub client: String,
    /// Whether clients must present a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_verify: Option<bool>,
    /// URLs for clients outside Kubernetes, once the load balancer has addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub client_external: Vec<String>,
    /// Node port of the client listener, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_node_port: Option<i32>,
    /// WebSocket URL for clients inside Kubernetes, if the listener is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket: Option<String>,
    /// WebSocket URLs for clients outside Kubernetes, once the load balancer has addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub websocket_external: Vec<String>,
    /// Node port of the WebSocket listener, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket_node_port: Option<i32>,
    /// MQTT URL inside Kubernetes, if the listener is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mqtt: Option<String>,
    /// MQTT URLs outside Kubernetes, once the load balancer has addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mqtt_external: Vec<String>,
    /// Node port of the MQTT listener, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mqtt_node_port: Option<i32>,
    /// URL for MQTT over WebSocket inside Kubernetes, if both listeners are enabled. Outside, add `/mqtt` to
    /// `websocketExternal`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mqtt_websocket: Option<String>,
    /// Leafnode URL inside Kubernetes, if the listener is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leafnode: Option<String>,
    /// Leafnode URLs outside Kubernetes, once the load balancer has addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leafnode_external: Vec<String>,
    /// Node port of the leafnode listener, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leafnode_node_port: Option<i32>,
    /// Gateway URL inside Kubernetes, if the listener is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<String>,
    /// Gateway URLs outside Kubernetes, once the load balancer has addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gateway_external: Vec<String>,
    /// Node port of the gateway listener, if it is exposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway_node_port: Option<i32>,
    /// Each broker's own addresses, if a listener has `expose.perBroker`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<BrokerEndpoints>,
}

/// Where to connect to one broker from outside Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerEndpoints {
    /// Name of the broker and its pod.
    pub name: String,
    /// Host and port of its client listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// Host and port of its WebSocket listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket: Option<String>,
    /// Why an address is missing, or why its Service cannot be applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Progress of a rebalance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RebalanceStatus {
    /// The value of the annotation `weir.dev/rebalance` that requested it.
    pub request: String,
    /// Whether it has finished.
    pub done: bool,
    /// Number of replica moves started so far.
    pub steps: u32,
    /// The current step, or the result.
    pub message: String,
}

/// A TLS certificate in use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateStatus {
    /// Listener that presents the certificate: `client`, `cluster`, `websocket`, `mqtt`, `leafnode` or `gateway`.
    pub listener: String,
    /// Name of the Secret that holds the certificate.
    pub secret_name: String,
    /// Expiry time of the certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Time>,
    /// Changes with the certificate and with its `ca.crt`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// While the managed CA rotates: when brokers switch to a certificate of the new CA. Clients must have read the new
    /// `ca.crt` by then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_switch_time: Option<Time>,
}

/// A roll or evacuation that goes on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UpdateStatus {
    /// Brokers still to be restarted or removed.
    pub waiting: Vec<String>,
    /// When a broker last left `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
}
