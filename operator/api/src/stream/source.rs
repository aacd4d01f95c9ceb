//! Streams that a stream copies.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::SubjectTransform;

/// A source stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.startSequence) || !has(self.startTime)").message(
    "startSequence and startTime are mutually exclusive; remove one of them"
))]
#[x_kube(validation = Rule::new("!has(self.filterSubject) || !has(self.subjectTransforms)").message(
    "filterSubject and subjectTransforms are mutually exclusive: transforms filter by their source; remove \
     filterSubject"
))]
#[x_kube(validation = Rule::new("!has(self.consumer) || !(has(self.filterSubject) || has(self.startSequence) || has(self.startTime))").message(
    "consumer cannot be combined with filterSubject, startSequence or startTime; remove them or remove consumer"
))]
#[x_kube(validation = Rule::new("!has(self.domain) || !has(self.external)").message(
    "domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove \
     one of them"
))]
#[serde(rename_all = "camelCase")]
pub struct StreamSource {
    /// Name of the origin stream on its server.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: String,
    /// Sequence to start replicating at. Default: the oldest message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub start_sequence: Option<u64>,
    /// Replicate messages stored at or after this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// Replicate only messages on this subject. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))]
    pub filter_subject: Option<String>,
    /// Replicate only subjects that match the `source` of one of these transforms, and transform them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub subject_transforms: Vec<SubjectTransform>,
    /// JetStream domain of the origin stream, which is reached over a leafnode connection. Default: this stream's domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-_A-Za-z0-9]+$"))]
    pub domain: Option<String>,
    /// How to reach a stream in another account or JetStream domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,
    /// An existing push consumer of the origin stream, with `ack.policy: flowControl`, to replicate through. Default:
    /// the server creates its own consumer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<SourceConsumer>,
}

/// A push consumer that somebody has made for one mirror or source, with `ack.policy: flowControl`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SourceConsumer {
    /// Name of the consumer on its server.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: String,
    /// The consumer's `push.subject`, as it appears in this account.
    #[schemars(
        length(min = 1, max = 1024),
        regex(pattern = r"^[^\s.*>]+(\.[^\s.*>]+)*$")
    )]
    pub deliver_subject: String,
}

/// Replication status of a mirror or source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SourceStatus {
    /// Name of the origin stream on its server.
    pub name: String,
    /// Number of messages not yet replicated.
    pub lag: u64,
    /// The error that prevents replication, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Set once the origin has removed messages before they were replicated. To clear it, give the key `weir.clear-gaps`
    /// of `spec.metadata` a new value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<SourceGap>,
}

/// Sequences of an origin that were not replicated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SourceGap {
    /// The first missing sequence.
    pub first_sequence: u64,
    /// The last missing sequence.
    pub last_sequence: u64,
    /// Number of missing sequences. It is smaller than the range if there were several gaps.
    pub missing: u64,
}

/// How another account or domain is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct External {
    /// JetStream API prefix of the other account or domain, such as `$JS.hub.API`.
    #[schemars(length(min = 1, max = 1024))]
    pub api_prefix: String,
    /// Prefix of the delivery subjects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub deliver_prefix: Option<String>,
}
