//! What accounts let each other use, and how subjects are mapped.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AccountRef, Duration};

/// Whether messages flow from the exporting account, or requests to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExchangeType {
    /// Messages that the exporting account publishes.
    #[default]
    Stream,
    /// Requests that the exporting account answers.
    Service,
}

/// A stream or service export.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.type == 'Service' || (!has(self.responseType) && !has(self.responseThreshold) && !has(self.latency))").message(
    "responseType, responseThreshold and latency require type: Service; set it or remove them"
))]
#[serde(rename_all = "camelCase")]
pub struct Export {
    /// Name of the export. Default: its subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub name: Option<String>,
    /// Subject to export. Wildcards are allowed.
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))]
    pub subject: String,
    /// `Stream` exports messages published in this account. `Service` accepts requests from importing accounts.
    #[serde(rename = "type", default)]
    pub type_: ExchangeType,
    /// Accounts that may import this export; they need no entry in `allowedNamespaces`. An empty list allows none.
    /// Default: Accounts in this namespace and in `allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub importers: Option<Vec<Importer>>,
    /// Responses per service request: `Singleton` (one), `Stream` (several) or `Chunked` (one, in parts). Default:
    /// `Singleton`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_type: Option<ResponseType>,
    /// Maximum time for the service to respond. Default: `2m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_threshold: Option<Duration>,
    /// Service latency tracking.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<Latency>,
    /// Position (from 1) of the subject token that must equal the importing account's public key. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub account_token_position: Option<u8>,
    /// Allow message traces to continue into this account.
    #[serde(default)]
    pub allow_trace: bool,
    /// Description of the export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub description: Option<String>,
}

/// An account or namespace that may import the export. Set exactly one field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.accountRef) ? !has(self.accountKey) && !has(self.fromNamespace) : has(self.accountKey) != has(self.fromNamespace)").message(
    "set exactly one of accountRef, accountKey and fromNamespace"
))]
#[serde(rename_all = "camelCase")]
pub struct Importer {
    /// An Account, by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_ref: Option<AccountRef>,
    /// An Account, by public key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 56, max = 56), regex(pattern = "^A[A-Z2-7]{55}$"))]
    pub account_key: Option<String>,
    /// All Accounts in the given namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub from_namespace: Option<String>,
}

/// Responses per service request: `Singleton` (one), `Stream` (several) or `Chunked` (one, in parts).
/// Default: `Singleton`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ResponseType {
    /// One.
    #[default]
    Singleton,
    /// Several.
    Stream,
    /// One in parts.
    Chunked,
}

/// A measurement of answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    /// Percentage of requests to sample. Default: only requests with tracing headers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub sampling: Option<u8>,
    /// Subject that latency measurements are published to.
    #[schemars(
        length(min = 1, max = 1024),
        regex(pattern = r"^[^\s.*>]+(\.[^\s.*>]+)*$")
    )]
    pub results: String,
}

/// A stream or service import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.accountRef) != has(self.accountKey)").message(
    "set exactly one of accountRef (an Account) and accountKey (an account's public key)"
))]
#[x_kube(validation = Rule::new("self.type == 'Service' || !self.share").message(
    "share requires type: Service; set it or remove share"
))]
#[serde(rename_all = "camelCase")]
pub struct Import {
    /// Name of the import. Default: its subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub name: Option<String>,
    /// The exporting Account. It must allow this account in the export's `importers` or, if that is unset, by
    /// namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_ref: Option<AccountRef>,
    /// Public key of the exporting account. If an Account has this key, the rules of `accountRef` apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 56, max = 56), regex(pattern = "^A[A-Z2-7]{55}$"))]
    pub account_key: Option<String>,
    /// Subject to import: the exported subject or a subset of it.
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))]
    pub subject: String,
    /// `Stream` or `Service`. Must match the export.
    #[serde(rename = "type", default)]
    pub type_: ExchangeType,
    /// Subject under which the import appears in this account. May reference wildcards as `$1`. Default: `subject`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))]
    pub local_subject: Option<String>,
    /// Share the requesting client's connection details with the exporting account. Services only.
    #[serde(default)]
    pub share: bool,
    /// Allow message traces to continue into the exporting account.
    #[serde(default)]
    pub allow_trace: bool,
}

/// A subject mapping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Mapping {
    /// Source subject. Wildcards are allowed.
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))]
    pub subject: String,
    /// Weighted destination subjects.
    #[schemars(length(min = 1, max = 64))]
    pub destinations: Vec<Destination>,
}

/// A destination of the mapping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Destination {
    /// Destination subject. May reference wildcards as `$1` or `{{wildcard(1)}}`.
    #[schemars(length(min = 1, max = 1024))]
    pub subject: String,
    /// Percentage of messages mapped to this destination. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub weight: Option<u8>,
    /// Apply this destination only to clients of the named cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub cluster: Option<String>,
}
