//! Claims about an account.

use std::collections::BTreeMap;

use primitives::json::is_empty;
use serde::{Deserialize, Serialize};

use super::user::{Permission, ResponsePermission, UserLimits};
use super::{AccountClaims, Body, Export, Import, NO_LIMIT, canonical};
use crate::nkey::Kind;

/// What an account's claims say.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    pub imports: Vec<Import>,
    pub exports: Vec<Export>,
    #[serde_with(skip_apply)]
    pub limits: OperatorLimits,
    /// Further keys that sign users for this account.
    pub signing_keys: Vec<SigningKey>,
    /// The account's own key signs nothing for it.
    pub strict_signing_key_usage: bool,
    #[serde(skip_serializing_if = "Revocations::is_empty")]
    #[serde_with(skip_apply)]
    pub revocations: Revocations,
    /// For users whose claims say nothing about permissions.
    #[serde_with(skip_apply)]
    pub default_permissions: DefaultPermissions,
    pub mappings: BTreeMap<String, Vec<WeightedMapping>>,
    #[serde_with(skip_apply)]
    pub authorization: ExternalAuthorization,
    pub trace: Option<MessageTrace>,
    /// `system` or `owner`.
    pub cluster_traffic: String,
    pub description: String,
    pub info_url: String,
    /// Users that log in with their seed as a password, or with an issuer's token, by public key. nats-server ignores them.
    pub password_users: BTreeMap<String, PasswordUser>,
    /// Users with restricted subscriptions get [`crate::PermissionRules::has_private_inboxes`], unless a callout service
    /// issued them. An extension, which nats-server ignores.
    pub private_inboxes: bool,
}

/// What a user's JWT would say, for a user that presents none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PasswordUser {
    pub name: String,
    /// See [`namespace_tag`](super::namespace_tag).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Compared with the account's revocations.
    #[serde(rename = "iat")]
    pub issued_at_s: i64,
    #[serde(rename = "exp", skip_serializing_if = "Option::is_none")]
    pub expires_at_s: Option<i64>,
    /// If set, the user logs in with these tokens and has no password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<crate::token::Selector>,
    #[serde(flatten)]
    pub limits: UserLimits,
}

/// Permissions for users that have none of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefaultPermissions {
    #[serde(rename = "pub")]
    pub publish: Permission,
    #[serde(rename = "sub")]
    pub subscribe: Permission,
    #[serde(rename = "resp", skip_serializing_if = "Option::is_none")]
    pub responses: Option<ResponsePermission>,
}

/// What the operator grants the account. [`NO_LIMIT`] is unlimited. The default is what absent
/// fields mean, zero; use [`OperatorLimits::unlimited`] for a new account.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OperatorLimits {
    /// Subscriptions per connection.
    pub subs: i64,
    pub data: i64,
    /// Bytes of one message.
    pub payload: i64,
    pub imports: i64,
    pub exports: i64,
    /// Whether exports may have wildcards.
    pub wildcards: bool,
    pub disallow_bearer: bool,
    /// Client connections.
    pub conn: i64,
    /// Leaf node connections.
    pub leaf: i64,
    /// For every number of replicas alike; ignored when there are tiers.
    #[serde(flatten)]
    #[serde_with(skip_apply)]
    pub jetstream: JetStreamLimits,
    /// By tier, `R1` and `R3`.
    pub tiered_limits: BTreeMap<String, JetStreamLimits>,
    /// An extension, which nats-server ignores.
    #[serde(skip_serializing_if = "crate::Rates::is_unlimited")]
    #[serde_with(skip_apply)]
    pub rate_limits: crate::Rates,
    /// Bytes of memory for JetStream state on each server; zero is no limit. An extension, which nats-server ignores.
    pub max_state: i64,
    /// The public key of the user that manages and backs up the account, see [`crate::Login::is_management`]. An
    /// extension, which nats-server ignores.
    pub management_user: String,
}

/// JetStream resources. Zero storage of both kinds means that JetStream is not granted.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JetStreamLimits {
    /// Bytes.
    pub mem_storage: i64,
    /// Bytes.
    pub disk_storage: i64,
    pub streams: i64,
    pub consumer: i64,
    pub max_ack_pending: i64,
    /// Bytes of one stream; zero is unlimited.
    pub mem_max_stream_bytes: i64,
    /// Bytes of one stream; zero is unlimited.
    pub disk_max_stream_bytes: i64,
    /// Streams must say how large they may grow.
    pub max_bytes_required: bool,
}

/// A key that signs users for the account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SigningKey {
    Plain(String),
    /// Whatever it signs gets the permissions and limits of the template.
    Scoped(Box<UserScope>),
}

/// A signing key with a template for its users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UserScope {
    kind: ScopeKind,
    /// The public key.
    pub key: String,
    pub role: String,
    #[serde(
        default = "UserLimits::unlimited",
        deserialize_with = "template",
        serialize_with = "whole_template"
    )]
    pub template: UserLimits,
    pub description: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum ScopeKind {
    #[default]
    #[serde(rename = "user_scope")]
    User,
}

/// By public key, the time up to which its tokens are revoked. The key `*` stands for every user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revocations(pub BTreeMap<String, i64>);

/// One destination of a subject mapping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WeightedMapping {
    pub subject: String,
    /// Percent; zero stands for all.
    #[serde(skip_serializing_if = "is_empty")]
    pub weight: u8,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
}

/// Delegation of the account's authentication to a service.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExternalAuthorization {
    pub auth_users: Vec<String>,
    pub allowed_accounts: Vec<String>,
    pub xkey: String,
}

/// Where message traces that start outside go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MessageTrace {
    #[serde(rename = "dest", skip_serializing_if = "String::is_empty")]
    pub destination: String,
    /// Percent.
    #[serde(skip_serializing_if = "is_empty")]
    pub sampling: i64,
}

impl Body for Account {
    const NAME: &'static str = "account";
    const SUBJECT: Kind = Kind::Account;
    const ISSUERS: &'static [Kind] = &[Kind::Account, Kind::Operator];

    fn check_required(body: &serde_json::Value) -> Result<(), super::Error> {
        for (list, field) in [
            ("imports", "type"),
            ("exports", "type"),
            ("signing_keys", "kind"),
        ] {
            let mut items = body[list].as_array().into_iter().flatten();
            items.try_for_each(|item| canonical::require(item, field))?;
        }
        Ok(())
    }

    fn normalize(&mut self) {
        if !self.limits.tiered_limits.is_empty() {
            self.limits.jetstream = JetStreamLimits::default();
        }
    }
}

impl AccountClaims {
    /// The scope of a key that signs users for this account: `None` when the key may not sign,
    /// `Some(None)` when it may sign anything. The last entry for a key counts.
    pub fn signer(&self, key: &str) -> Option<Option<&UserScope>> {
        if self.body.strict_signing_key_usage && self.subject == key {
            return None;
        }
        let listed = self
            .body
            .signing_keys
            .iter()
            .rev()
            .find_map(|signer| match signer {
                SigningKey::Plain(plain) => (plain == key).then_some(None),
                SigningKey::Scoped(scope) => (scope.key == key).then_some(Some(&**scope)),
            });
        listed.or_else(|| (self.subject == key).then_some(None))
    }

    /// The account's own key, and then its signing keys.
    pub fn signers(&self) -> impl Iterator<Item = &str> {
        let listed = self.body.signing_keys.iter().map(|signer| match signer {
            SigningKey::Plain(key) => key.as_str(),
            SigningKey::Scoped(scope) => scope.key.as_str(),
        });
        std::iter::once(self.subject.as_str()).chain(listed)
    }

    /// Whether a user's token that was issued at this time is revoked.
    pub fn is_revoked(&self, user: &str, issued_at_s: i64) -> bool {
        self.body.revocations.covers(user, issued_at_s)
    }
}

impl OperatorLimits {
    /// No limit on messaging, and no JetStream.
    pub fn unlimited() -> OperatorLimits {
        OperatorLimits {
            subs: NO_LIMIT,
            data: NO_LIMIT,
            payload: NO_LIMIT,
            imports: NO_LIMIT,
            exports: NO_LIMIT,
            wildcards: true,
            conn: NO_LIMIT,
            leaf: NO_LIMIT,
            ..OperatorLimits::default()
        }
    }
}

impl JetStreamLimits {
    /// JetStream without any limit.
    pub fn unlimited() -> JetStreamLimits {
        JetStreamLimits {
            mem_storage: NO_LIMIT,
            disk_storage: NO_LIMIT,
            streams: NO_LIMIT,
            consumer: NO_LIMIT,
            max_ack_pending: NO_LIMIT,
            ..JetStreamLimits::default()
        }
    }

    /// Whether JetStream may be used at all.
    pub fn is_enabled(&self) -> bool {
        self.mem_storage != 0 || self.disk_storage != 0
    }
}

impl UserScope {
    /// A scope for the given signing key.
    pub fn new(key: &str, template: UserLimits) -> UserScope {
        UserScope {
            key: key.to_owned(),
            template,
            ..UserScope::default()
        }
    }
}

impl Revocations {
    const EVERYBODY: &'static str = "*";

    /// Whether a token about `key` that was issued at this time is revoked.
    pub fn covers(&self, key: &str, issued_at_s: i64) -> bool {
        [key, Self::EVERYBODY]
            .iter()
            .any(|key| self.0.get(*key).is_some_and(|until| *until >= issued_at_s))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl ExternalAuthorization {
    /// Whether authentication is delegated.
    pub fn is_enabled(&self) -> bool {
        !self.auth_users.is_empty()
    }
}

impl DefaultPermissions {
    /// As the limits of a user that has no others.
    pub(crate) fn as_user_limits(&self) -> UserLimits {
        UserLimits {
            publish: self.publish.clone(),
            subscribe: self.subscribe.clone(),
            responses: self.responses,
            ..UserLimits::default()
        }
    }
}

/// In a template, limits that are absent do not limit.
fn template<'de, D: serde::Deserializer<'de>>(from: D) -> Result<UserLimits, D::Error> {
    #[derive(Deserialize)]
    struct Written {
        subs: Option<i64>,
        data: Option<i64>,
        payload: Option<i64>,
        #[serde(flatten)]
        rest: UserLimits,
    }
    let written = Written::deserialize(from)?;
    Ok(UserLimits {
        subs: written.subs.unwrap_or(NO_LIMIT),
        data: written.data.unwrap_or(NO_LIMIT),
        payload: written.payload.unwrap_or(NO_LIMIT),
        ..written.rest
    })
}

/// Writes also the limits that are zero, since absent ones would not limit.
fn whole_template<S: serde::Serializer>(limits: &UserLimits, to: S) -> Result<S::Ok, S::Error> {
    let mut fields = serde_json::to_value(limits).map_err(serde::ser::Error::custom)?;
    let numbers = [
        ("subs", limits.subs),
        ("data", limits.data),
        ("payload", limits.payload),
    ];
    for (name, number) in numbers {
        fields[name] = number.into();
    }
    fields.serialize(to)
}
