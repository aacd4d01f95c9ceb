//! A cluster of brokers.

mod expose;
mod links;
mod logins;
mod mqtt;
mod pods;
mod quota;
mod recovery;
mod settings;
mod status;
mod tls;
mod token_login;
mod transitions;
mod zones;

use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::Duration;
use crate::container::{PullPolicy, Resources};

pub use expose::{Expose, IpFamilyPolicy, PerBroker, ServiceType, TrafficPolicy, host_of};
pub use links::{
    Gateway, GatewayRemote, GatewayTls, KeysFrom, LeafnodeListener, LeafnodeRemote,
    LinkCompression, LinkStatus, LinkType,
};
pub use logins::{LOGINS_RESOLVED, Login, UserRef};
pub use mqtt::{MQTT_STREAM, MQTT_STREAM_PREFIX, MqttLimits, MqttListener};
pub use pods::{
    NetworkPolicy, PodDisruptionBudget, PodTemplate, Pool, Retention, Storage, VolumeRetention,
};
pub use quota::NamespaceQuota;
pub use recovery::{RecoveryPhase, RecoveryStatus, RecoveryStream, StreamRecoveryStatus};
pub use settings::{
    Archive, Cipher, ClientListener, Encryption, JetStream, JetStreamCeilings, Limits, Listeners,
    LogLevel, Provider, RouteListener, ServerTags, WebSocketListener,
};
pub use status::{
    AVAILABLE, BrokerEndpoints, CERTIFICATE_EXPIRING, CONFIG_APPLIED, CertificateStatus,
    ClusterStatus, Endpoints, LINKS_CONNECTED, LISTENERS_ENCRYPTED, Member, QUORUM_HEALTHY,
    RESIZING, ROUTES_AUTHENTICATED, RebalanceStatus, SAFE_TO_RESTART, SERVERS_APART, UPGRADING,
    UpdateStatus,
};
pub use tls::{
    ClientCa, ClientTls, ENABLE_TLS, IssuedCertificates, IssuerRef, KeyType, ROTATE_CA_ANNOTATION,
    ROTATE_CLIENT_CA_ANNOTATION, RouteTls,
};
pub use token_login::{OidcIssuer, TOKEN_LOGIN_READY, TokenLimits, TokenLogin};
pub use zones::{ZONE_TOLERANT, ZoneDependentStream};

/// On a Cluster: the comma-separated UIDs of broker pods that a rolling update is to replace.
pub const RESTART_ANNOTATION: &str = "weir.dev/restart-pods";
/// On a Cluster: each new value evens out stream replicas across the brokers once.
pub const REBALANCE_ANNOTATION: &str = "weir.dev/rebalance";

/// Desired state of the cluster.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "Cluster",
    namespaced,
    cel,
    doc = "A cluster of Weir brokers: its pods, volumes, configuration and update policy.",
    status = "ClusterStatus",
    derive = "PartialEq",
    shortname = "wcl",
    category = "weir",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 36").message(
        "metadata.name is used in pod and DNS names: use at most 36 lowercase letters, digits and dashes, \
         starting with a letter"
    ),
    validation = transitions::rule(transitions::SAME_SIZE).message(transitions::NO_SHRINKING),
    validation = transitions::rule(transitions::SAME_SIZE_OF_POOLS).message(transitions::NO_SHRINKING),
    validation = transitions::rule(transitions::SAME_CLASS).message(
        "storage.className is immutable once a volume is bound; add a pool with the new class and scale the old one down"
    ),
    validation = transitions::rule(transitions::SAME_CLASS_OF_POOLS).message(
        "a pool's storage.className is immutable once a volume is bound; add a pool with the new class and scale the \
         old one down"
    ),
    validation = transitions::rule(transitions::SAME_VOLUMES).message(
        "existing volumes cannot change storage class or shrink, including when a pool's storage is added or \
         removed; add a new pool and scale this one down"
    ),
    validation = transitions::rule(transitions::POOLS_STAY).message(
        "a pool must be empty before it is removed: set its replicas to 0 and wait until its pods are gone"
    ),
    validation = transitions::rule("!has(oldSelf.spec.jetstream.encryption) || has(self.spec.jetstream.encryption)").message(
        "jetstream.encryption cannot be removed once set; to decrypt, restore a backup of the streams into a new \
         Cluster"
    ),
    validation = transitions::rule("!has(self.spec.bootstrap) || has(oldSelf.spec.bootstrap)").message(
        "bootstrap cannot be added to an existing Cluster; a Restore works without it"
    ),
    validation = transitions::rule("!has(self.spec.keysFrom) || has(oldSelf.spec.keysFrom)").message(
        "keysFrom cannot be added to an existing Cluster, whose accounts depend on its keys; create a new Cluster, or \
         have the other Cluster take the keys of this one"
    ),
    validation = Rule::new("!has(self.spec.gateway) || !has(self.spec.gateway.remotes) || self.spec.gateway.remotes.all(remote, remote.name != self.metadata.name)").message(
        "gateway.remotes must not name this Cluster: each cluster of a super-cluster needs a unique name"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Servers", type_ = "string", json_path = ".status.servers"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "Meta leader",
        type_ = "string",
        json_path = ".status.metaLeader",
        priority = "1"
    ),
    printcolumn(
        name = "Image",
        type_ = "string",
        json_path = ".status.image",
        priority = "1"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = Rule::new("self.replicas > 0 || size(self.pools) > 0").message(
    "a Cluster needs at least one broker: set replicas or pools; to stop all brokers and keep their data, set \
     hibernated: true"
))]
#[x_kube(validation = Rule::new(expose::PER_BROKER_IS_ADVERTISED).message(
    "expose.perBroker applies only to the client and WebSocket listeners; remove it from the others"
))]
#[x_kube(validation = Rule::new(expose::PER_BROKER_IS_NOT_HIDDEN).message(
    "expose.perBroker and noAdvertise are mutually exclusive; remove one of them"
))]
#[serde(rename_all = "camelCase")]
pub struct ClusterSpec {
    /// Broker container image. Default: the operator's `--broker-image` (Helm value `brokerImage`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub image: Option<String>,
    /// Image pull policy: `Always`, `IfNotPresent` or `Never`. Default: the Kubernetes default for the image tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<PullPolicy>,
    /// Image pull Secrets in this namespace, each as `NAME` or `{name: NAME}`. Default: without `image`, the names in
    /// the Helm value `imagePullSecrets`.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "crate::pod::pull_secrets"
    )]
    #[schemars(schema_with = "crate::pod::pull_secrets_schema")]
    pub image_pull_secrets: Vec<String>,
    /// Number of brokers in the default pool. 3 tolerate one failure, 5 tolerate two. May be 0 if `pools` is set.
    #[serde(default = "three")]
    #[schemars(range(min = 0, max = 64))]
    pub replicas: u16,
    /// Additional broker pools, each with its own tags, scheduling, resources and storage.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub pools: Vec<Pool>,
    /// Server tags, used for stream placement. Brokers also get `zone:ZONE` and `node:NODE`, over which replicas are
    /// spread, unless a tag with that prefix is set here or in their pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_tags: Option<ServerTags>,
    /// JetStream settings and storage limits of each broker.
    #[serde(default)]
    #[x_kube(validation = Rule::new("!has(self.archive) || has(self.fileStore)").message(
        "jetstream.archive requires jetstream.fileStore: set it to one broker's combined volume and archive \
         capacity; the default, 90% of the volume, leaves none for the archive"
    ))]
    pub jetstream: JetStream,
    /// Client, route, WebSocket, MQTT and leafnode listeners.
    #[serde(default)]
    pub listeners: Listeners,
    /// Settings of the Certificates that the operator requests for listeners with an `issuerRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued_certificates: Option<IssuedCertificates>,
    /// Settings of the CA that the operator runs for listeners with managed TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<ClientCa>,
    /// IP family policy of the Services that clients and other clusters connect to. Default: `SingleStack`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// Outbound leafnode connections, each of which joins one Account to an account of another cluster. Changes need no
    /// restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub leafnode_remotes: Vec<LeafnodeRemote>,
    /// Joins a super-cluster through gateways, on port 7222. The gateway name is `metadata.name`. All Clusters must have
    /// the same keys; see `keysFrom`. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
    /// Copies the operator and system account keys of another Cluster, so that both accept the same Accounts and Users.
    /// Applies only at creation. Default: the operator generates keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_from: Option<KeysFrom>,
    /// Starts the Cluster from a backup. It can be removed later, but not added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<crate::backup::Bootstrap>,
    /// Connection limits of each broker. Omitted limits use nats-server's defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    // An integer differs from its string; the local rule evaluator has no `type()`.
    #[x_kube(validation = Rule::new("(!has(self.maxPayload) ? 1048576.0 : self.maxPayload != string(self.maxPayload) ? double(self.maxPayload) : quantity(self.maxPayload).asApproximateFloat()) <= (!has(self.maxPending) ? 67108864.0 : self.maxPending != string(self.maxPending) ? double(self.maxPending) : quantity(self.maxPending).asApproximateFloat())").message(
        "maxPayload must not exceed maxPending: raise maxPending (default 64Mi) or lower maxPayload (default 1Mi)"
    ))]
    pub limits: Option<Limits>,
    /// Broker options that have no field in this spec, named and nested as in a nats-server configuration file, such as
    /// `max_control_line: 8192` or `websocket: {handshake_timeout: 5s}`. Options that have a field or that the operator
    /// manages are rejected. The configuration is validated before brokers receive it.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub config_overrides: serde_json::Map<String, serde_json::Value>,
    /// Broker log level: `Info`, `Debug` or `Trace` (every protocol operation).
    #[serde(default)]
    pub log_level: LogLevel,
    /// Persistent volume of each broker.
    #[serde(default)]
    pub storage: Storage,
    /// Compute resources of each broker. Default: `requests` of `cpu: 100m` and `memory: 256Mi`, so that brokers are
    /// not evicted first under node pressure. Without `limits.memory`, the limit is the request, unless the Cluster has
    /// data from before 0.5.0 or from a backup, or `jetstream.memoryStore` needs more. `limits.memory: 0` sets none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Node selector of the default pool and of pools that set none.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: std::collections::BTreeMap<String, String>,
    /// Tolerations of the default pool and of pools that set none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<k8s_openapi::api::core::v1::Toleration>,
    /// Metadata, scheduling, environment, volumes, sidecars, security context and ServiceAccount of broker pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!has(self.serviceAccountName) || !has(self.serviceAccountAnnotations)").message(
        "serviceAccountAnnotations apply only to the ServiceAccount that the operator creates; with \
         serviceAccountName, annotate that ServiceAccount yourself"
    ))]
    pub pod_template: Option<PodTemplate>,
    /// PodDisruptionBudget for voluntary disruptions such as node drains. It allows an eviction only if every replicated
    /// stream keeps its quorum and has caught up.
    #[serde(default)]
    pub pod_disruption_budget: PodDisruptionBudget,
    /// NetworkPolicy for broker pods. Traffic between brokers is always allowed.
    #[serde(default)]
    pub network_policy: NetworkPolicy,
    /// Other namespaces whose Accounts may use this cluster. `*` matches all namespaces. Removing a namespace suspends
    /// its accounts and revokes their credentials; their data is kept. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 63)))]
    pub allowed_namespaces: Vec<String>,
    /// Passwords, tokens, NKeys and the anonymous login of applications that cannot be given new credentials, each mapped to a
    /// User. They are set here because all tenants share one set of usernames. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub logins: Vec<Login>,
    /// The issuers whose tokens log in Users with `authMethod: ServiceAccount` or `OIDC`. Changes need no restart. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_login: Option<TokenLogin>,
    /// Quotas for the Accounts of each namespace. Default: Accounts choose their own limits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace"]))]
    pub namespace_quotas: Vec<NamespaceQuota>,
    /// Let the Accounts' storage limits add up to more than the brokers can store, so that one Account can fill the space of
    /// the others. Default: limits are reserved, and an increase that does not fit is refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overcommit_storage: bool,
    /// Restrictions on the Bridges of this cluster's Accounts. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridges: Option<crate::bridge::BridgePolicy>,
    /// Rolling update settings, for changes that require a restart.
    #[serde(default)]
    pub update: Update,
    /// How stream replicas are handled when brokers are removed.
    #[serde(default)]
    pub scale_down: ScaleDown,
    /// Pause reconciliation. Brokers keep running, but no changes are applied.
    #[serde(default)]
    pub paused: bool,
    /// Stop all brokers and keep their volumes. Set to false to start them again.
    #[serde(default)]
    pub hibernated: bool,
    /// Block deletion of the Cluster, its PVCs, and the Secrets in its namespace that they need: its keys, CA, ledgers and
    /// encryption key, and its Accounts' keys. The namespace cannot be deleted either, not even with an approval.
    #[serde(default)]
    pub deletion_protection: bool,
}

/// How changes that need a restart reach the servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Update {
    /// `Rolling`: the operator restarts brokers one at a time. `Manual`: you delete the pods listed in
    /// `status.update.waiting`.
    pub strategy: UpdateStrategy,
    /// Restart a broker only if the meta group and every stream with three or more replicas keep quorum without it.
    /// Streams with one or two replicas are unavailable during the restart and do not block it, except a two-replica
    /// stream whose other replica is not current. Ignored in clusters of fewer than three brokers.
    pub require_quorum: bool,
    /// A rolling update that makes no progress for this long is reported as `Stalled`. It resumes automatically once
    /// the cause is resolved.
    pub progress_deadline: Duration,
    /// Time windows in which a rolling update may restart brokers. Default: any time. Configuration reloads, and
    /// the correction of a broker that cannot run, do not wait for a window.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
    /// Restart a broker that shares its node with another one when a suitable node is free, as after a drain. Requires
    /// strategy `Rolling`.
    pub respread: bool,
    /// When an upgrade of the operator restarts the brokers. `Immediately`: even outside `maintenanceWindows`. `InWindow`:
    /// like any other change. `OnApproval`: likewise, but only after the approval that the condition `Upgrading` names.
    /// Default: the Helm value `followOperator`, which is `InWindow`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow_operator: Option<FollowOperator>,
    /// Hold the feature level, so that brokers can return to the previous release. Once it is false, the level rises without
    /// a restart. A `max_feature_level` in `configOverrides` takes precedence. Default: the Helm value `keepRollback`, which
    /// is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_rollback: Option<bool>,
}

/// A recurring maintenance window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Days on which the window starts. Default: every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    pub days: Vec<Weekday>,
    /// Start time in UTC, such as `22:30`.
    #[schemars(
        length(min = 5, max = 5),
        regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9]$")
    )]
    pub start: String,
    /// Length of the window, at most `24h`.
    pub duration: Duration,
}

/// A day of the week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Weekday {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}

/// Who restarts servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpdateStrategy {
    /// The operator, one after the other, each only when every stream goes on without it.
    #[default]
    Rolling,
    /// A person, by deleting pods. Status says which ones wait for it.
    Manual,
}

/// When an upgrade of the operator restarts the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum FollowOperator {
    Immediately,
    InWindow,
    OnApproval,
}

/// What happens to the data of servers that are taken away.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ScaleDown {
    /// `Evacuate` moves a broker's stream replicas to other brokers before removing it. `Refuse` keeps a broker that
    /// holds any replicas.
    pub policy: ScaleDownPolicy,
    /// An evacuation that takes longer than this is reported as `Stalled`, but continues.
    pub timeout: Duration,
    /// Allow a scale-down after which three or more brokers remain, but in fewer zones than before and fewer than three.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allow_fewer_zones: bool,
}

/// What is done with replicas of streams on a server that is to leave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ScaleDownPolicy {
    /// They move to other servers first.
    #[default]
    Evacuate,
    /// A server that has any stays.
    Refuse,
}

impl Default for Update {
    fn default() -> Self {
        Update {
            strategy: UpdateStrategy::default(),
            require_quorum: true,
            progress_deadline: Duration::from_secs(600),
            maintenance_windows: Vec::new(),
            respread: true,
            follow_operator: None,
            keep_rollback: None,
        }
    }
}

impl Default for ScaleDown {
    fn default() -> Self {
        ScaleDown {
            policy: ScaleDownPolicy::default(),
            timeout: Duration::from_secs(1800),
            allow_fewer_zones: false,
        }
    }
}

/// An object whose fields are known to the servers only.
fn free_form(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "x-kubernetes-preserve-unknown-fields": true
    })
}

fn three() -> u16 {
    3
}
