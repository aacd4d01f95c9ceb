//! Claims about a user.

use primitives::json::is_empty;
use serde::{Deserialize, Deserializer, Serialize};

use super::{Body, NO_LIMIT};
use crate::nkey::Kind;
use crate::{PermissionRules, ResponseRules, SubjectRules};

const NAMESPACE_TAG: &str = "weir-namespace:";

/// The tag that tells a user from those with its name in the account's other Kubernetes namespaces.
pub fn namespace_tag(namespace: &str) -> String {
    format!("{NAMESPACE_TAG}{namespace}")
}

/// The namespace of the [`namespace_tag`] among these tags.
pub fn namespace_of(tags: &[String]) -> Option<&str> {
    tags.iter().find_map(|tag| tag.strip_prefix(NAMESPACE_TAG))
}

/// What a user's claims say.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct User {
    #[serde(flatten)]
    pub limits: UserLimits,
    /// The account, when a signing key of it signed and not its own key.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub issuer_account: String,
}

/// Permissions and limits of a user, or the template of them that a scoped signing key carries.
///
/// The default is what absent fields mean: no permission is restricted, and limits are zero. Use
/// [`UserLimits::unlimited`] for a new user.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UserLimits {
    #[serde(rename = "pub")]
    #[serde_with(skip_apply)]
    pub publish: Permission,
    #[serde(rename = "sub")]
    #[serde_with(skip_apply)]
    pub subscribe: Permission,
    #[serde(rename = "resp")]
    pub responses: Option<ResponsePermission>,
    /// See [`PermissionRules::is_confined`]. An extension, which nats-server ignores.
    pub confined: bool,
    /// Networks the user may connect from, such as `10.0.0.0/8`; empty is everywhere.
    #[serde(deserialize_with = "list_or_commas")]
    pub src: Vec<String>,
    /// Times of day at which the user may be connected; empty is always.
    pub times: Vec<TimeRange>,
    /// Time zone of `times`, such as `Europe/Berlin`.
    pub times_location: String,
    /// Subscriptions; [`NO_LIMIT`] is unlimited.
    pub subs: i64,
    /// Bytes; kept for other tools, servers do not enforce it.
    pub data: i64,
    /// Bytes of one message; [`NO_LIMIT`] is unlimited.
    pub payload: i64,
    /// The token alone authenticates; no nonce is signed.
    pub bearer_token: bool,
    pub proxy_required: bool,
    /// Names such as `STANDARD`; empty allows all.
    pub allowed_connection_types: Vec<String>,
    /// An extension, which nats-server ignores.
    #[serde(skip_serializing_if = "crate::Rates::is_unlimited")]
    #[serde_with(skip_apply)]
    pub rate_limits: crate::Rates,
}

/// Subjects that are allowed and denied. An empty allow list is the same as none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Permission {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<String>,
}

/// Permission to answer requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResponsePermission {
    /// Messages per request.
    pub max: i64,
    /// Nanoseconds after the request.
    pub ttl: i64,
}

/// A part of the day, as `hh:mm:ss`. An end before the start is on the next day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimeRange {
    pub start: String,
    pub end: String,
}

impl Body for User {
    const NAME: &'static str = "user";
    const SUBJECT: Kind = Kind::User;
    const ISSUERS: &'static [Kind] = &[Kind::Account];
}

impl UserLimits {
    /// No restriction at all.
    pub fn unlimited() -> UserLimits {
        UserLimits {
            subs: NO_LIMIT,
            data: NO_LIMIT,
            payload: NO_LIMIT,
            ..UserLimits::default()
        }
    }

    /// The permissions, or `None` when these claims say nothing about them.
    pub fn permission_rules(&self) -> Option<PermissionRules> {
        let rules = PermissionRules {
            publish: self.publish.rules(),
            subscribe: self.subscribe.rules(),
            allow_responses: self.responses.map(|responses| ResponseRules {
                max_msgs: responses.max,
                expires_ns: responses.ttl,
            }),
            has_private_inboxes: false,
            is_confined: self.confined,
        };
        (rules != PermissionRules::default()).then_some(rules)
    }
}

impl Permission {
    fn rules(&self) -> SubjectRules {
        SubjectRules {
            allow: Some(self.allow.clone()).filter(|allow| !allow.is_empty()),
            deny: self.deny.clone(),
        }
    }
}

/// Old tools wrote the networks as one text with commas.
fn list_or_commas<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        List(Vec<String>),
        Commas(String),
    }
    Ok(match Either::deserialize(from)? {
        Either::List(list) => list,
        Either::Commas(text) => text
            .split(',')
            .map(|network| network.trim().to_lowercase())
            .filter(|network| !network.is_empty())
            .collect(),
    })
}
