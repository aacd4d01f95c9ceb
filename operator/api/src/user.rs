//! Who may connect to an account, and what they may do.

mod secret;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AccountRef, DeletionPolicy, Duration, Quantity, SyncStatus};

pub use secret::{ExtraKey, SecretEntry, SecretTemplate};

/// Long enough for the kubelet to update a mounted Secret.
const DEFAULT_ROTATION_OVERLAP: Duration = Duration::from_secs(120);

/// A user of an account. Its credentials are kept where the program that reconciles keeps secrets.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1alpha1",
    kind = "User",
    namespaced,
    cel,
    doc = "A user of an account: its permissions, and credentials that clients connect with.",
    status = "UserStatus",
    derive = "PartialEq",
    shortname = "wusr",
    category = "weir",
    printcolumn(
        name = "Account",
        type_ = "string",
        json_path = ".spec.accountRef.name"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.credentials"),
    printcolumn(name = "Expires", type_ = "date", json_path = ".status.expiresAt"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = Rule::new("!has(self.rotateBefore) || has(self.expiresAfter)").message(
    "rotateBefore needs expiresAfter: credentials that never expire are never renewed; set expiresAfter or remove rotateBefore"
))]
#[x_kube(validation = Rule::new("has(self.publicKey) == (self.authMethod == 'NKey')").message(
    "publicKey belongs to authMethod: NKey: it names the key that the client keeps itself; set both or neither"
))]
#[x_kube(validation = Rule::new(
    "!has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, extra.from != (self.authMethod == 'JWT' ? 'user.jwt' : 'user.creds'))"
).message(
    "the Secret has user.creds with authMethod: JWT and user.jwt with any other; correct from in secretTemplate.extraKeys"
))]
#[x_kube(validation = Rule::new(
    "(has(self.secretTemplate) && has(self.secretTemplate.type) ? self.secretTemplate.type : 'Opaque') == (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.type) ? oldSelf.secretTemplate.type : 'Opaque') || (has(self.secretTemplate) && has(self.secretTemplate.name) ? self.secretTemplate.name : '') != (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.name) ? oldSelf.secretTemplate.name : '')"
).message(
    "Kubernetes can not change the type of a Secret; change secretTemplate.name too, so that another one is made"
))]
#[serde(rename_all = "camelCase")]
pub struct UserSpec {
    /// The account the user belongs to.
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "accountRef is fixed: credentials belong to one account; create another User instead"
    ))]
    pub account_ref: AccountRef,
    /// How clients prove to be the user. Brokers know users by tokens that their account signs, so that there are no
    /// passwords here. Those, and tokens of ServiceAccounts, take a service that brokers ask about every connection
    /// (an authentication callout).
    #[serde(default)]
    pub auth_method: AuthMethod,
    /// The public key (`U…`) of a key that the client keeps itself, for `authMethod: NKey`; `nk -gen user -pubout`
    /// makes one. Another one takes the place of the last: `deletionPolicy` says whether that is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 56, max = 56), regex(pattern = r"^U[A-Z2-7]{55}$"))]
    pub public_key: Option<String>,
    /// What the Secret with the credentials looks like; on Kubernetes only. Default: it has the User's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_template: Option<SecretTemplate>,
    /// What the user may do. Default: what the account's `defaultPermissions` say, else everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Permissions>,
    /// Limits on each connection of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<UserLimits>,
    /// How long credentials are valid. Default: for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_after: Option<Duration>,
    /// How long before they expire credentials are renewed. Default: a third of `expiresAfter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotate_before: Option<Duration>,
    /// How long the old credentials stay valid after a rotation: when the Secret is deleted, or `expiresAfter` is shortened.
    /// Narrowing permissions and deleting the User revoke at once. Default: `2m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation_overlap: Option<Duration>,
    /// Whether deleting the resource, or changing `publicKey` or `authMethod`, revokes the credentials that clients still hold.
    #[serde(default = "delete")]
    pub deletion_policy: DeletionPolicy,
}

/// How clients prove to be a user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AuthMethod {
    /// With a token and the key that belongs to it: `user.creds`, as every client of NATS reads it.
    #[default]
    #[serde(rename = "JWT")]
    Jwt,
    /// With a token, and a key that only the client has: the Secret holds no more than the token, `user.jwt`.
    NKey,
    /// With a token alone, `user.jwt`: for clients that can not sign, such as browsers. Whoever sees it can use it.
    Bearer,
}

/// Subjects a user may publish and subscribe to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Permissions {
    /// Subjects to publish to. Default: all, but with `allowResponses` only responses and what `allow` lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish: Option<SubjectRules>,
    /// Subjects to subscribe to, each optionally followed by a space and a queue. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subscribe: Option<SubjectRules>,
    /// Whether the user may answer requests whatever `publish` says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_responses: Option<AllowResponses>,
}

/// Subjects that are allowed and denied. Denied wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.allow) || has(self.deny)").message(
    "name subjects in allow or deny; to allow everything leave the whole block out, to allow nothing write deny: [\">\"]"
))]
#[serde(rename_all = "camelCase")]
pub struct SubjectRules {
    /// Default: everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 1024),
        inner(
            length(min = 1, max = 1024),
            regex(pattern = r"^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$")
        )
    )]
    pub allow: Option<Vec<String>>,
    /// Default: nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 1024),
        inner(
            length(min = 1, max = 1024),
            regex(pattern = r"^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$")
        )
    )]
    pub deny: Option<Vec<String>>,
}

/// How far a user may answer requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllowResponses {
    /// Messages that may answer one request.
    #[serde(default = "one")]
    #[schemars(range(min = 1))]
    pub max_messages: u32,
    /// How long after the request. Default: `2m`.
    #[serde(default = "two_minutes")]
    pub expires: Duration,
}

/// Limits on one connection. What is left out is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.timeZone) || has(self.allowedTimes)").message(
    "timeZone says where allowedTimes are meant; set these too or remove timeZone"
))]
#[serde(rename_all = "camelCase")]
pub struct UserLimits {
    /// Subscriptions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub subscriptions: Option<u32>,
    /// Size of one message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_payload: Option<Quantity>,
    /// Networks to connect from, such as `10.0.0.0/8`. Default: everywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(max = 64), regex(pattern = r"^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub allowed_networks: Vec<String>,
    /// Kinds of connections, such as `WEBSOCKET`. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 6))]
    pub allowed_connection_types: Vec<ConnectionType>,
    /// Times of day at which the user may be connected. Default: always.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub allowed_times: Vec<TimeRange>,
    /// Where `allowedTimes` are meant, such as `Europe/Berlin`. Default: `UTC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[A-Za-z0-9_+/-]+$"))]
    pub time_zone: Option<String>,
}

/// Kinds of connections, by the names that brokers have for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ConnectionType {
    Standard,
    Websocket,
    Leafnode,
    LeafnodeWs,
    Mqtt,
    MqttWs,
}

/// A part of the day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TimeRange {
    /// Such as `08:00` or `08:00:30`.
    #[schemars(
        length(max = 8),
        regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$")
    )]
    pub start: String,
    /// Then the user is disconnected. Before `start` it is on the next day.
    #[schemars(
        length(max = 8),
        regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$")
    )]
    pub end: String,
}

/// What is known about a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UserStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// The user's public key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// Where the credentials are: a file or the name of a Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// When the credentials expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,
    /// When credentials that a rotation replaced are revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overlap_ends_at: Option<Time>,
    /// Public key of the account that the credentials belong to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account_key: Option<String>,
    /// The Cluster that accepts the credentials, as `namespace/name`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

impl User {
    /// The public key in its status.
    pub fn public_key(&self) -> Option<&str> {
        self.status.as_ref()?.public_key.as_deref()
    }
}

impl UserSpec {
    /// `rotationOverlap` or its default, in seconds.
    pub fn rotation_overlap_s(&self) -> i64 {
        let overlap = self.rotation_overlap.unwrap_or(DEFAULT_ROTATION_OVERLAP);
        i64::try_from(overlap.as_secs()).unwrap_or(i64::MAX)
    }
}

fn delete() -> DeletionPolicy {
    DeletionPolicy::Delete
}

fn one() -> u32 {
    1
}

fn two_minutes() -> Duration {
    Duration::from_secs(120)
}
