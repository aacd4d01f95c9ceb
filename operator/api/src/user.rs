//! Who may connect to an account, and what they may do.

mod grants;
mod secret;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::same_target;
use crate::{AccountRef, DeletionPolicy, Duration, Quantity, SyncStatus};

pub use grants::{BucketGrant, ConsumerGrant, Grants, StreamGrant};
pub use secret::{ExtraKey, SecretEntry, SecretTemplate};

/// Long enough for the kubelet to update a mounted Secret.
const DEFAULT_ROTATION_OVERLAP: Duration = Duration::from_secs(120);

/// Desired state of the user.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "weir.dev",
    version = "v1",
    kind = "User",
    namespaced,
    cel,
    doc = "A NATS user: its permissions, and the credentials that clients connect with.",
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
    printcolumn(name = "Expires", type_ = "string", json_path = ".status.expiresAt"),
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
#[x_kube(validation = Rule::new("!has(self.rotateBefore) || has(self.expiresAfter)").message(
    "rotateBefore requires expiresAfter: credentials that never expire are not renewed; set expiresAfter or \
     remove rotateBefore"
))]
#[x_kube(validation = Rule::new("has(self.publicKey) == (self.authMethod == 'NKey')").message(
    "publicKey and authMethod: NKey must be set together"
))]
#[x_kube(validation = Rule::new("has(self.serviceAccountName) == (self.authMethod == 'ServiceAccount')").message(
    "serviceAccountName and authMethod: ServiceAccount must be set together"
))]
#[x_kube(validation = Rule::new("has(self.oidc) == (self.authMethod == 'OIDC')").message(
    "oidc and authMethod: OIDC must be set together"
))]
#[x_kube(validation = Rule::new("!has(self.expiresAfter) || !(self.authMethod in ['ServiceAccount', 'OIDC'])").message(
    "expiresAfter does not apply to authMethod: ServiceAccount or OIDC, whose tokens have their own expiry; remove it"
))]
#[x_kube(validation = Rule::new(
    "!has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, extra.from != (self.authMethod in ['JWT', 'Password'] ? 'user.jwt' : 'user.creds'))"
).message(
    "secretTemplate.extraKeys: from must be user.creds with authMethod: JWT or Password, and user.jwt with \
     any other authMethod"
))]
#[x_kube(validation = Rule::new(
    "self.authMethod == 'Password' || !has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, !(extra.from in ['username', 'password']))"
).message(
    "secretTemplate.extraKeys: from: username and from: password require authMethod: Password"
))]
#[x_kube(validation = Rule::new(
    "(has(self.secretTemplate) && has(self.secretTemplate.type) ? self.secretTemplate.type : 'Opaque') == (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.type) ? oldSelf.secretTemplate.type : 'Opaque') || (has(self.secretTemplate) && has(self.secretTemplate.name) ? self.secretTemplate.name : '') != (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.name) ? oldSelf.secretTemplate.name : '')"
).message(
    "a Secret's type is immutable; also change secretTemplate.name so that a new Secret is created"
))]
#[x_kube(validation = Rule::new(
    "!has(oldSelf.grants) || has(self.grants) || (has(self.permissions) && has(self.permissions.publish) && has(self.permissions.publish.allow) && has(self.permissions.subscribe) && has(self.permissions.subscribe.allow))"
).message(
    "removing grants would lift the user's restrictions; write grants: {} to grant nothing, or set both \
     permissions.publish.allow and permissions.subscribe.allow, with [\">\"] for everything"
))]
#[serde(rename_all = "camelCase")]
pub struct UserSpec {
    /// The Account that the user belongs to. Immutable.
    #[x_kube(validation = Rule::new(same_target("")).message(
        "accountRef is immutable: credentials belong to one account; create a new User"
    ))]
    pub account_ref: AccountRef,
    /// How clients authenticate. `JWT`: a credentials file with the JWT and its seed (`user.creds`). `NKey`: the Secret
    /// holds only the JWT (`user.jwt`), and the client keeps its own seed. `Bearer`: the JWT alone (`user.jwt`), for
    /// clients that cannot sign, such as browsers; anyone who obtains it can use it. `Password`: a generated
    /// `username` and `password` of under 64 characters each, for MQTT devices, along with `user.creds`. The Cluster's
    /// `logins` can map an existing password, a token or anonymous clients to such a User. `ServiceAccount` and `OIDC`:
    /// clients send a token from an issuer in the Cluster's `tokenLogin`, and the Secret holds no credential.
    #[serde(default)]
    pub auth_method: AuthMethod,
    /// Public key (`U…`) of the client's own NKey, for `authMethod: NKey`; generate one with `nk -gen user -pubout`.
    /// When it changes, `deletionPolicy` decides whether the previous key is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 56, max = 56), regex(pattern = r"^U[A-Z2-7]{55}$"))]
    pub public_key: Option<String>,
    /// The ServiceAccount in the User's namespace whose tokens log in as this User, for `authMethod: ServiceAccount`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub service_account_name: Option<String>,
    /// The tokens that log in as this User, for `authMethod: OIDC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<OidcLogin>,
    /// Template of the credentials Secret, which holds `user.creds` or `user.jwt`, `url` and, with TLS, `ca.crt`.
    /// With `authMethod: Password` it adds `username` and `password`. Except for `JWT` and `NKey`, an MQTT listener adds
    /// `mqtt-url` and, with TLS, `mqtt-ca.crt`. With TLS for leafnodes, it holds `leafnode-ca.crt`. With `grants`, or if
    /// `permissions.subscribe.allow` lists `_INBOX_user.NAME.>`, `inbox-prefix` holds the User's private inbox prefix.
    /// Kubernetes only. Default: a Secret named after the User.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_template: Option<SecretTemplate>,
    /// The streams, consumers and buckets that the user may use, from which its subjects are derived. A user with
    /// `grants` may do nothing else, except receive replies and what `permissions` allows. Its first credentials are
    /// issued once all of them exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grants: Option<Grants>,
    /// Publish and subscribe permissions. With `grants`, `allow` adds to their subjects, an absent `allow` adds none, and
    /// `deny` wins. Default without `grants`: the account's `defaultPermissions`, or unrestricted if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permissions: Option<Permissions>,
    /// Limits for each of the user's connections. Omitted limits are unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<UserLimits>,
    /// Rate limits that the user's connections to one broker share. The account's apply too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<crate::RateLimits>,
    /// Lifetime of the credentials, at least `1m`. Default: they never expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_after: Option<Duration>,
    /// How long before expiry the credentials are renewed. Default: a third of `expiresAfter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotate_before: Option<Duration>,
    /// How long the old credentials stay valid after a rotation: when the Secret is deleted, `expiresAfter` is shortened, or
    /// a password is renewed. Narrowing permissions and deleting the User revoke at once. Default: `2m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation_overlap: Option<Duration>,
    /// Whether deleting the User, or changing `publicKey` or `authMethod`, revokes the credentials already issued.
    /// `Delete` revokes them, `Retain` leaves them valid. A login by ServiceAccount or OIDC always ends.
    #[serde(default = "delete")]
    #[x_kube(validation = Rule::new("self != 'DeleteIfEmpty'").message("a User holds no messages; use Delete or Retain"))]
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
    /// With a username and a password that are short enough for devices.
    Password,
    /// With a projected token of a Kubernetes ServiceAccount.
    ServiceAccount,
    /// With a token of an OpenID Connect issuer.
    #[serde(rename = "OIDC")]
    Oidc,
}

impl AuthMethod {
    /// Whether clients present the token of an issuer in the Cluster's `tokenLogin`.
    pub fn is_token(self) -> bool {
        matches!(self, AuthMethod::ServiceAccount | AuthMethod::Oidc)
    }
}

/// Selects tokens of an OpenID Connect issuer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OidcLogin {
    /// The `name` of an entry for this namespace in the Cluster's `tokenLogin.oidc`.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub issuer: String,
    /// Claims that a token must have, with exactly these values; a list must contain the value. A name that starts with `/` is
    /// a JSON pointer to a nested claim. Names and values have at most 512 bytes.
    #[schemars(extend("minProperties" = 1, "maxProperties" = 16))]
    pub claims: BTreeMap<String, String>,
}

/// Subjects a user may publish and subscribe to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Permissions {
    /// Subjects the user may publish to. Default: all; with `allowResponses`, only reply subjects and those in `allow`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish: Option<SubjectRules>,
    /// Subjects the user may subscribe to, each optionally followed by a space and a queue group. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subscribe: Option<SubjectRules>,
    /// Allow publishing to the reply subjects of received requests, regardless of `publish`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_responses: Option<AllowResponses>,
}

/// Subjects that are allowed and denied. Denied wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.allow) || has(self.deny)").message(
    "set allow or deny; to allow everything omit the whole block, to allow nothing set deny: [\">\"]"
))]
#[serde(rename_all = "camelCase")]
pub struct SubjectRules {
    /// Allowed subjects. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 1024),
        inner(
            length(min = 1, max = 1024),
            regex(pattern = r"^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$")
        )
    )]
    pub allow: Option<Vec<String>>,
    /// Denied subjects. Takes precedence over `allow`. Default: none.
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
    /// Maximum number of responses per request.
    #[serde(default = "one")]
    #[schemars(range(min = 1))]
    pub max_messages: u32,
    /// How long after a request responses are allowed. Default: `2m`.
    #[serde(default = "two_minutes")]
    pub expires: Duration,
}

/// Limits on one connection. What is left out is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.timeZone) || has(self.allowedTimes)").message(
    "timeZone requires allowedTimes; set it or remove timeZone"
))]
#[serde(rename_all = "camelCase")]
pub struct UserLimits {
    /// Maximum number of subscriptions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    #[serde(alias = "maxSubscriptions")]
    pub subscriptions: Option<u32>,
    /// Maximum message payload size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_payload: Option<Quantity>,
    /// CIDRs that the user may connect from, such as `10.0.0.0/8`. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(max = 64), regex(pattern = r"^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub allowed_networks: Vec<String>,
    /// Allowed connection types, such as `WEBSOCKET`. Default: all except `LEAFNODE` and `LEAFNODE_WS`, which a Cluster
    /// accepts only if they are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 6))]
    pub allowed_connection_types: Vec<ConnectionType>,
    /// Times of day at which the user may be connected. Default: always.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub allowed_times: Vec<TimeRange>,
    /// Time zone of `allowedTimes`, such as `Europe/Berlin`. Default: `UTC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[A-Za-z0-9_+/-]+$"))]
    pub time_zone: Option<String>,
}

/// A NATS connection type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[schemars(transform = crate::spelling::also_pascal_case)]
pub enum ConnectionType {
    #[serde(alias = "Standard")]
    Standard,
    #[serde(alias = "Websocket")]
    Websocket,
    #[serde(alias = "Leafnode")]
    Leafnode,
    #[serde(alias = "LeafnodeWs")]
    LeafnodeWs,
    #[serde(alias = "Mqtt")]
    Mqtt,
    #[serde(alias = "MqttWs")]
    MqttWs,
}

/// A daily time range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TimeRange {
    /// Start time, such as `08:00` or `08:00:30`.
    #[schemars(
        length(max = 8),
        regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$")
    )]
    pub start: String,
    /// End time, at which the user is disconnected. A time before `start` is on the next day.
    #[schemars(
        length(max = 8),
        regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$")
    )]
    pub end: String,
}

/// Observed state of the user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UserStatus {
    #[serde(flatten)]
    pub sync: SyncStatus,
    /// The user's public key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// Location of the credentials: a Secret name or a file path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// When the credentials expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,
    /// When the credentials replaced by the last rotation are revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overlap_ends_at: Option<Time>,
    /// Public key of the account that the credentials belong to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account_key: Option<String>,
    /// The audience that tokens need, for `authMethod: ServiceAccount` and `OIDC`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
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
