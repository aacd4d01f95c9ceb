//! A connector between an account and Kafka, Redis, RabbitMQ, a JMS broker or HTTP.

use std::collections::{BTreeMap, BTreeSet};

use bridge_spec::{BridgeId, Pipeline};
use k8s_openapi::api::core::v1::Toleration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::container::{PullPolicy, Resources};
use crate::reference::same_target;
use crate::user::{ConnectionType, Permissions, SubjectRules, UserLimits};
use crate::{ALPHA_API_VERSION, AccountRef, DEFAULT_NAMESPACE, DeletionPolicy, User, UserSpec};

pub const KIND: &str = "Bridge";
/// Names the Bridge on everything that it owns.
pub const LABEL: &str = "weir.dev/bridge";
/// On the result of [`Bridge::user`], the streams that the Bridge uses, separated by spaces. Their deletion waits for it.
pub const STREAMS_ANNOTATION: &str = "weir.dev/bridge-streams";
/// Where a bridge's pod serves its status and metrics. A rule of [`BridgeSpec`] repeats it.
pub const MONITOR_PORT: u16 = 9090;

/// Desired state of the bridge.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "Bridge",
    namespaced,
    cel,
    doc = "Moves messages between an account and Kafka, Redis, RabbitMQ, a JMS broker or HTTP.",
    status = "BridgeStatus",
    derive = "PartialEq",
    shortname = "wbr",
    category = "weir",
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 56").message(
        "metadata.name is used in the Service name NAME-bridge: use at most 56 lowercase letters, digits and dashes, \
         starting with a letter"
    ),
    printcolumn(name = "Source", type_ = "string", json_path = ".status.source"),
    printcolumn(name = "Sink", type_ = "string", json_path = ".status.sink"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lag"),
    printcolumn(
        name = "Position",
        type_ = "string",
        json_path = ".status.position",
        priority = "1"
    ),
    printcolumn(
        name = "Account",
        type_ = "string",
        json_path = ".spec.accountRef.name",
        priority = "1"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = Rule::new("(has(self.source.stream) || has(self.source.nats)) != (has(self.sink.stream) || has(self.sink.nats))").message(
    "exactly one of source and sink must be stream or nats; to copy between streams, use a Stream's sources"
))]
#[x_kube(validation = Rule::new("!has(self.start) || has(self.source.stream) || has(self.source.kafka) || has(self.source.redisStream)").message(
    "only stream, kafka and redisStream sources have a start position; remove start"
))]
#[x_kube(validation = Rule::new("!has(self.start) || !has(self.start.sequence) || has(self.source.stream)").message(
    "start.sequence requires a stream source; use start.position or start.time"
))]
#[x_kube(validation = Rule::new("!has(self.source.redisPubSub) || has(self.source.redisPubSub.channels) || has(self.source.redisPubSub.patterns)").message(
    "source.redisPubSub requires channels or patterns"
))]
#[x_kube(validation = Rule::new("!has(self.sink.stream) || has(self.sink.stream.subject) || has(self.sink.stream.allowedSubjects)").message(
    "sink.stream requires subject, such as events.{subject}, or allowedSubjects"
))]
#[x_kube(validation = Rule::new("!has(self.sink.nats) || has(self.sink.nats.subject) || has(self.sink.nats.allowedSubjects)").message(
    "sink.nats requires subject, such as events.{subject}, or allowedSubjects"
))]
#[x_kube(validation = Rule::new("!has(self.source.http) || !has(self.source.http.port) || self.source.http.port != 9090").message(
    "source.http.port 9090 is the bridge's metrics port; choose another"
))]
#[x_kube(validation = Rule::new(SAME_ENDS).message(
    "the kinds of source and sink, and source.stream.name, are immutable: the bridge's position belongs to them; \
     create a new Bridge"
))]
#[serde(rename_all = "camelCase")]
pub struct BridgeSpec {
    /// The Account whose streams and subjects the bridge uses. Immutable.
    #[x_kube(validation = Rule::new(same_target("")).message(
        "accountRef is immutable: the bridge's position is stored in the account; create a new Bridge"
    ))]
    pub account_ref: AccountRef,
    #[serde(flatten)]
    pub pipeline: Pipeline,
    /// Name of a Secret in the same namespace with `tls.crt` and `tls.key`, for a Cluster that sets
    /// `listeners.client.tls.verify`. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = bridge_spec::SECRET_NAME))]
    pub client_certificate_secret_name: Option<String>,
    /// Container image with `weir-bridge`. Refused by a Cluster that restricts destinations. Default: the operator's
    /// `--bridge-image` (Helm value `bridgeImage`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub image: Option<String>,
    /// Image pull policy: `Always`, `IfNotPresent` or `Never`. Default: the Kubernetes default for the image tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<PullPolicy>,
    /// Names of image pull Secrets. Default: the chart's `imagePullSecrets`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub image_pull_secrets: Vec<String>,
    /// Compute resources of the pod. Default: `requests` of `cpu: 50m` and `memory: 128Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Additional metadata and scheduling settings of the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<BridgePod>,
}

const SAME_ENDS: &str = "[has(self.source.nats), has(self.source.kafka), has(self.source.redisStream), \
    has(self.source.redisPubSub), has(self.source.rabbitmq), has(self.source.jms), has(self.source.http), \
    has(self.sink.stream), has(self.sink.nats), has(self.sink.kafka), has(self.sink.redisStream), \
    has(self.sink.redisPubSub), has(self.sink.rabbitmq), has(self.sink.jms)] == \
    [has(oldSelf.source.nats), has(oldSelf.source.kafka), has(oldSelf.source.redisStream), \
    has(oldSelf.source.redisPubSub), has(oldSelf.source.rabbitmq), has(oldSelf.source.jms), has(oldSelf.source.http), \
    has(oldSelf.sink.stream), has(oldSelf.sink.nats), has(oldSelf.sink.kafka), has(oldSelf.sink.redisStream), \
    has(oldSelf.sink.redisPubSub), has(oldSelf.sink.rabbitmq), has(oldSelf.sink.jms)] && \
    (!has(self.source.stream) || self.source.stream.name == oldSelf.source.stream.name)";

/// Metadata and scheduling of a bridge's pod.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BridgePod {
    /// Pod labels, in addition to those that the operator sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('weir.dev/'))").message(
        "weir.dev/* is reserved for the operator; choose another key"
    ))]
    pub labels: BTreeMap<String, String>,
    /// Pod annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
    /// Node selector of the pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// Name of the pod's PriorityClass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
}

/// What a Cluster allows the Bridges of its Accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BridgePolicy {
    /// Servers that Bridges may connect to: `host`, `*.domain` or `*`, each optionally with `:port`. A Bridge with another
    /// destination is stopped. An empty list allows only HTTP sources. Default: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 256),
        inner(
            length(min = 1, max = 260),
            regex(
                pattern = r"^(\*|(\*\.)?[A-Za-z0-9][-A-Za-z0-9._]*|\[[0-9A-Fa-f:.]+\])(:([0-9]{1,5}|\*))?$"
            )
        )
    )]
    pub allowed_destinations: Option<Vec<String>>,
}

/// Observed state of the bridge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BridgeStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions: `Ready`, `Reconciling` and `Stalled`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Kind of the source, such as `kafka`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Kind of the sink, such as `stream`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sink: Option<String>,
    /// In-cluster URL of an `http` source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The last message that the sink confirmed, such as `ORDERS:42` or `orders/0:17, orders/1:23`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// Messages at the source that the sink has not confirmed. Absent if the source does not tell, or no pod runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Messages that the sink confirmed since the pod started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivered: Option<u64>,
    /// Messages sent to the dead-letter stream since the pod started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<u64>,
    /// The most recent error. It stays after the bridge has recovered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<BridgeError>,
    /// The latest 16 ranges of the source whose messages may be missing at the sink, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<BridgeGap>,
    /// When this status was written. Numbers are refreshed about every 30 seconds, less often above 60 Bridges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<Time>,
}

/// An error that a bridge reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BridgeError {
    /// Class of the error, such as `SinkUnavailable`.
    pub reason: String,
    /// The error, as the client library or the far system worded it.
    pub message: String,
    /// When it last occurred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
}

/// A range of the source whose messages may be missing at the sink.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BridgeGap {
    /// `SourceTrimmed`, `SourceReplaced`, `SourceRewound`, `SinkReplaced` or `SinkRewound`.
    pub reason: String,
    /// The log and its offsets, such as `orders/0: 1000 to 2499`.
    pub range: String,
    /// When the bridge found it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
}

impl Bridge {
    pub fn namespace_or_default(&self) -> &str {
        let namespace = self.metadata.namespace.as_deref();
        namespace
            .filter(|namespace| !namespace.is_empty())
            .unwrap_or(DEFAULT_NAMESPACE)
    }

    pub fn name_or_empty(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    pub fn id(&self) -> BridgeId {
        BridgeId::new(self.namespace_or_default(), self.name_or_empty())
    }

    /// The name of its User, Deployment, Service and credentials Secret.
    pub fn owned_name(&self) -> String {
        format!("{}-bridge", self.name_or_empty())
    }

    /// The User that the bridge logs in as.
    pub fn user(&self) -> User {
        let needed = self.spec.pipeline.permissions(&self.id());
        // An empty allow list would allow everything.
        let only = |subjects: BTreeSet<String>| SubjectRules {
            deny: subjects.is_empty().then(|| vec![">".to_owned()]),
            allow: (!subjects.is_empty()).then(|| subjects.into_iter().collect()),
        };
        let label = (LABEL.to_owned(), self.name_or_empty().to_owned());
        let pipeline = &self.spec.pipeline;
        let streams = [
            pipeline.source.stream.as_ref().map(|it| it.name.as_str()),
            pipeline.sink.stream.as_ref().map(|it| it.name.as_str()),
            pipeline.dead_letter.as_ref().map(|it| it.stream.as_str()),
        ];
        let streams: Vec<&str> = streams.into_iter().flatten().collect();
        let annotation = (STREAMS_ANNOTATION.to_owned(), streams.join(" "));
        User {
            metadata: ObjectMeta {
                name: Some(self.owned_name()),
                namespace: Some(self.namespace_or_default().to_owned()),
                labels: Some(BTreeMap::from([label])),
                annotations: Some(BTreeMap::from([annotation])),
                ..ObjectMeta::default()
            },
            spec: UserSpec {
                account_ref: self.spec.account_ref.clone(),
                permissions: Some(Permissions {
                    publish: Some(only(needed.publish)),
                    subscribe: Some(only(needed.subscribe)),
                    allow_responses: None,
                }),
                limits: Some(UserLimits {
                    allowed_connection_types: vec![ConnectionType::Standard],
                    ..UserLimits::default()
                }),
                deletion_policy: DeletionPolicy::Delete,
                ..UserSpec::default()
            },
            status: None,
        }
    }

    /// The file that `weir-bridge` reads, without the fields that concern only its pod.
    pub fn program_file(&self) -> String {
        let mut spec = json!(self.spec.pipeline);
        spec["accountRef"] = json!(self.spec.account_ref);
        let file = json!({
            // The file is part of the pod template, so another version would restart every bridge.
            "apiVersion": ALPHA_API_VERSION,
            "kind": KIND,
            "metadata": {"name": self.name_or_empty(), "namespace": self.namespace_or_default()},
            "spec": spec,
        });
        file.to_string()
    }
}

impl BridgeSpec {
    /// The kinds of the source and of the sink, as their fields are named.
    pub fn kinds(&self) -> [String; 2] {
        [json!(self.pipeline.source), json!(self.pipeline.sink)].map(|end| {
            let kind = end.as_object().and_then(|fields| fields.keys().next());
            kind.cloned().unwrap_or_default()
        })
    }
}
