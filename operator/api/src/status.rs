//! What is reported back about a resource.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The server holds what the resource says, and it works.
pub const READY: &str = "Ready";
/// Work goes on, or is tried again.
pub const RECONCILING: &str = "Reconciling";
/// Nothing more happens until a person changes something.
pub const STALLED: &str = "Stalled";
/// The server holds what the resource says.
pub const SYNCED: &str = "Synced";
/// Somebody changed the server behind the resource.
pub const DRIFTED: &str = "Drifted";
/// Something of that name exists and is not this resource's.
pub const CONFLICT: &str = "Conflict";
/// An Account's JetStream limits allow the stream that MQTT sessions need. Absent unless its Cluster stores such sessions.
pub const MQTT_AVAILABLE: &str = "MqttAvailable";
/// A Consumer's dead-letter stream can take its dead letters. Absent unless it has one.
pub const DEAD_LETTER_READY: &str = "DeadLetterReady";
/// A Consumer has blocked keys, or the broker holds its delivery back. Absent unless its `scheduling` is active.
pub const DELIVERY_BLOCKED: &str = "DeliveryBlocked";
/// A Consumer was paused on the server, not by its spec. Absent otherwise.
pub const MANUALLY_PAUSED: &str = "ManuallyPaused";
/// Some settings of a policy are not in effect: on this stream or consumer, or on one that this Policy matches. Absent otherwise.
pub const POLICY_INCOMPLETE: &str = "PolicyIncomplete";
/// A Stream's mirror, or each of its sources, reports no error. Absent unless it has any.
pub const REPLICATING: &str = "Replicating";

/// The part of the status that every kind has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SyncStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions: `Ready`, `Reconciling`, `Stalled`, `Synced`, `Drifted` and `Conflict`. An Account whose Cluster
    /// stores MQTT sessions also has `MqttAvailable`, and a Stream or KVBucket with a mirror or sources `Replicating`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Fields that differ between the server and the spec: drift not yet corrected, or changes that are blocked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diff: Vec<FieldDiff>,
    /// When the server was last brought in sync with the spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_sync_time: Option<Time>,
    /// For a Stream, KVBucket or ObjectStore with file storage: the stream last seen on the server. If it vanishes,
    /// it is not recreated without approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<SeenStream>,
    /// Creation time of the stream or consumer that this resource owns. If a client removes the ownership mark from
    /// that one, it is adopted again, whatever the `adoptionPolicy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owned_asset_created: Option<String>,
}

/// A stream that existed on the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SeenStream {
    /// Hash of the account or servers, the domain and the stream's name.
    pub location: String,
    /// When the server created it.
    pub created: String,
}

/// A field that differs between the server and the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FieldDiff {
    /// Path of the field in the spec, such as `limits.maxAge`.
    pub field: String,
    /// Value on the server.
    pub observed: String,
    /// Value in the spec.
    pub desired: String,
}

impl fmt::Display for FieldDiff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FieldDiff {
            field,
            observed,
            desired,
        } = self;
        write!(
            f,
            "{field}: the server has {observed}, the spec has {desired}"
        )
    }
}

/// Status of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicaStatus {
    /// Name of the server.
    pub name: String,
    /// Whether the replica has caught up with the leader.
    pub current: bool,
    /// Number of operations that the replica is behind the leader.
    pub lag: u64,
}

/// A stream that is to be on other servers than those that keep it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Moving {
    /// Target servers. Empty while too few servers are eligible.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
    /// What the move is waiting for.
    pub reason: String,
}

impl SyncStatus {
    /// Whether the condition is there and true.
    pub fn is_true(&self, condition: &str) -> bool {
        self.conditions
            .iter()
            .any(|found| found.type_ == condition && found.status == "True")
    }
}

/// The part of the status that all kinds have.
pub trait Reported {
    fn observed_generation(&self) -> Option<i64>;

    fn conditions(&self) -> &[Condition];

    fn true_condition(&self, type_: &str) -> Option<&Condition> {
        self.conditions()
            .iter()
            .find(|it| it.type_ == type_ && it.status == "True")
    }
}

macro_rules! reported {
    ($($kind:ident $(.$part:ident)?),+) => {
        $(impl Reported for crate::$kind {
            fn observed_generation(&self) -> Option<i64> {
                self.status.as_ref()?$(.$part)?.observed_generation
            }

            fn conditions(&self) -> &[Condition] {
                self.status.as_ref().map_or(&[], |status| &status$(.$part)?.conditions)
            }
        })+
    };
}

reported!(
    Account.sync,
    User.sync,
    Policy.sync,
    Stream.sync,
    KVBucket.sync,
    ObjectStore.sync,
    Consumer.sync
);
reported!(Cluster, Bridge, Backup, ScheduledBackup, Restore);
