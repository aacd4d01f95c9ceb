//! Settings for all streams or consumers whose names match a pattern.

use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::consumer::{DeadLetter, Retry, Scheduling};
use crate::reference::same_target;
use crate::{AccountRef, DeletionPolicy, Policies, StreamRateLimits, SyncStatus};

/// Desired state of the policy.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "Policy",
    plural = "policies",
    namespaced,
    cel,
    doc = "Settings for all streams or consumers of an account whose names match, which applications cannot override.",
    status = "PolicyStatus",
    derive = "PartialEq",
    shortname = "wpol",
    category = "weir",
    validation = Rule::new("(has(self.spec.name) ? self.spec.name : self.metadata.name) == (has(oldSelf.spec.name) ? oldSelf.spec.name : self.metadata.name) || (!has(oldSelf.spec.name) && self.metadata.name.contains('.'))").message(
        "name is immutable: policies cannot be renamed; create a new Policy with the new name"
    ).field_path(".spec"),
    printcolumn(name = "Streams", type_ = "string", json_path = ".spec.streams"),
    printcolumn(name = "Consumers", type_ = "string", json_path = ".spec.consumers"),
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
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = Rule::new(same_target(".accountRef")).message(
    "accountRef is immutable: a policy cannot move between accounts; create a new Policy"
))]
#[x_kube(validation = Rule::new("has(self.consumers) || (!has(self.deadLetter) && !has(self.retry) && !has(self.scheduling))").message(
    "deadLetter, retry and scheduling are settings of consumers; set consumers, such as '*'"
))]
#[x_kube(validation = Rule::new(
    "!has(self.consumers) || (!has(self.rateLimits) && !has(self.acceptDeadLettersFrom) && !has(self.archive) && !has(self.leases) && !has(self.staleReads) && !self.denyPurge)"
).message(
    "rateLimits, acceptDeadLettersFrom, archive, leases, staleReads and denyPurge are settings of streams; move them to a Policy without consumers"
))]
#[serde(rename_all = "camelCase")]
pub struct PolicySpec {
    /// The Account whose streams and consumers it applies to. It must be in the Policy's namespace. Immutable.
    pub account_ref: AccountRef,
    /// Name of the policy on the server. Immutable. Default: `metadata.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: Option<String>,
    /// Name on the server of the streams, in which `*` matches any characters. Buckets are `KV_name`, object stores
    /// `OBJ_name`.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.>/\\]+$"))]
    pub streams: String,
    /// Name of their consumers, in which `*` matches any characters. Default: the policy applies to the streams
    /// themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.>/\\]+$"))]
    pub consumers: Option<String>,
    /// For consumers: copy messages that reach the delivery limit, or that a client terminates, to another stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
    /// For consumers: delay the redelivery after a NAK that names no delay, exponentially and with jitter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// For consumers: order by key, fairness between tenants, priorities and delivery rates. What is immutable in a
    /// Consumer applies only to new consumers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,
    /// For streams: rate limits on the publishes to each.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<StreamRateLimits>,
    /// For streams: names of the streams whose dead letters they accept, or `*` for all streams of the account.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(min = 1, max = 255), regex(pattern = r"^(\*|[^\s.*>/\\,]+)$"))
    )]
    pub accept_dead_letters_from: Vec<String>,
    /// For streams: when their messages move to the Cluster's archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<PolicyArchive>,
    /// For buckets: if true, let a write without a TTL inherit that of the value it replaces, and let a touch extend it.
    /// A bucket needs a history of 1 and per-key TTLs. Default: each bucket's own setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases: Option<bool>,
    /// For streams: if true, let each replica answer direct gets without asking the leader. Answers may then miss
    /// acknowledged writes. Default: each stream's own setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_reads: Option<bool>,
    /// Refuse to delete the streams or consumers, also for the operator, until the policy is changed or deleted.
    #[serde(default)]
    pub deny_delete: bool,
    /// For streams: refuse to purge them, until the policy is changed or deleted.
    #[serde(default)]
    pub deny_purge: bool,
    /// What happens on the server when this resource is deleted. `Delete` removes the policy, and streams and consumers
    /// return to their own settings. `Retain` keeps it in effect.
    #[serde(default = "delete")]
    #[x_kube(validation = Rule::new("self != 'DeleteIfEmpty'").message("a Policy holds no messages; use Delete or Retain"))]
    pub deletion_policy: DeletionPolicy,
}

/// When messages are archived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyArchive {
    /// Age at which messages are archived, such as `12h` or `30d`, or `never`.
    #[schemars(length(min = 1, max = 64))]
    pub after: String,
}

/// Observed state of the policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
}

impl PolicySpec {
    pub fn policies(&self) -> Policies {
        Policies {
            deletion: self.deletion_policy,
            ..Policies::default()
        }
    }
}

impl Policy {
    /// The policy's name on the server.
    pub fn policy_name(&self) -> String {
        self.spec.name.clone().unwrap_or_else(|| self.name_any())
    }
}

fn delete() -> DeletionPolicy {
    DeletionPolicy::Delete
}
