//! Validates Users, and builds their desired claims and credential lifetime.

use api::user::{AuthMethod, ConnectionType, Grants, TimeRange};
use api::{Duration, Resource, ResourceId, User, UserSpec};
use identity::jwt;
use identity::nkey::Kind;

use super::account::claims;
use super::{Invalid, bytes, invalid, limit};
use crate::dereference::{AccountPlace, Place, References};
use crate::grants::{self, Targets};
use crate::private_inbox::granted_prefix;

/// Unless `rotateBefore` is set, credentials are renewed when their lifetime divided by this number remains.
const RENEWAL_DIVISOR: u64 = 3;
/// Credentials with a shorter lifetime would expire before clients have read them.
const SHORTEST_LIFE: Duration = Duration::from_secs(60);
/// The size limit of a claim's name or value. Claims are stored in the account's JWT.
const CLAIM_BYTES_MAX: usize = 512;
/// The size limit of the permissions that result from grants. Their JWT is a third larger, and must fit into the 64 KiB
/// that brokers allow for a `CONNECT` and MQTT for a password.
const GRANTED_BYTES_MAX: usize = 40 * 1024;

#[derive(Clone, Debug)]
pub(crate) struct ValidatedUser {
    pub(crate) id: ResourceId,
    pub(crate) account: AccountPlace,
    pub(crate) proof: Proof,
    pub(crate) claims: jwt::User,
    pub(crate) life: Option<Life>,
    pub(crate) overlap_s: i64,
}

/// How a client proves that it is the user, in addition to the user's JWT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// A key that the operator generates and gives to the client.
    Key,
    /// The client's own key, identified by this public key.
    OwnKey(String),
    /// No proof: the JWT is a bearer token.
    Bearer,
    /// A password, which is the seed of a key that the operator generates.
    Password,
    /// The token of a trusted issuer.
    Token,
}

/// How long credentials are valid and when they are renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Life {
    pub(crate) expires_after_s: i64,
    pub(crate) renew_before_s: i64,
}

pub(super) fn validate(user: &User, to: References) -> Result<ValidatedUser, Invalid> {
    let spec = &user.spec;
    let Place::Account(account) = to.place else {
        return Err(invalid("accountRef", "is required"));
    };
    let proof = proof(spec)?;
    if let Some(grants) = &spec.grants {
        check_grants(grants)?;
    }
    // What the grants resolve to is added when the credentials are issued.
    let limits = user_limits(user, &Targets::default());
    check_size(&limits)?;
    let claims = jwt::User {
        limits,
        ..jwt::User::default()
    };
    Ok(ValidatedUser {
        id: Resource::User(Box::new(user.clone())).id(),
        account,
        proof,
        claims,
        life: life(spec.expires_after, spec.rotate_before)?,
        overlap_s: spec.rotation_overlap_s(),
    })
}

/// The permissions and limits in a user's token.
pub fn user_limits(user: &User, targets: &Targets) -> jwt::UserLimits {
    let spec = &user.spec;
    let (mut publish, mut subscribe, responses) = claims(spec.permissions.as_ref());
    if let Some(grants) = &spec.grants {
        let mut allowed = grants::subjects(grants, targets, &granted_prefix(user));
        allowed.publish.extend(publish.allow);
        allowed.subscribe.extend(subscribe.allow);
        publish.allow = Vec::from_iter(allowed.publish);
        subscribe.allow = Vec::from_iter(allowed.subscribe);
    }
    let limits = spec.limits.clone().unwrap_or_default();
    jwt::UserLimits {
        publish,
        subscribe,
        responses,
        confined: spec.grants.is_some(),
        src: limits.allowed_networks,
        times: limits.allowed_times.iter().map(time_range).collect(),
        times_location: limits.time_zone.unwrap_or_default(),
        allowed_connection_types: connection_types(&limits.allowed_connection_types),
        bearer_token: spec.auth_method == AuthMethod::Bearer,
        subs: limit(limits.subscriptions),
        payload: bytes(limits.max_payload),
        rate_limits: super::rates(spec.rate_limits),
        ..jwt::UserLimits::unlimited()
    }
}

/// Refuses grants whose credentials would be too large to log in with.
pub(crate) fn check_size(limits: &jwt::UserLimits) -> Result<(), Invalid> {
    // Serializing plain data cannot fail.
    let size = serde_json::to_vec(limits).unwrap_or_default().len();
    if limits.confined && size > GRANTED_BYTES_MAX {
        let message = format!(
            "their subjects take {size} bytes, and the limit is {GRANTED_BYTES_MAX}; use wildcards, list fewer \
             subjects, or divide the grants among several Users"
        );
        return Err(invalid("grants", message));
    }
    Ok(())
}

fn check_grants(grants: &Grants) -> Result<(), Invalid> {
    let is_valid = |pattern: &str| subject::is_valid_subscribe(pattern.as_bytes());
    let listed = grants.streams.iter().filter_map(|it| it.subjects.as_ref());
    for subject in listed.flatten() {
        if !is_valid(subject) {
            let message = format!("{subject} is not a valid subject; > must be the last token");
            return Err(invalid("grants.streams", message));
        }
        if !grants::is_grantable(subject) {
            let message = format!(
                "{subject} matches reserved subjects; it must not start with a wildcard, $ or _INBOX"
            );
            return Err(invalid("grants.streams", message));
        }
    }
    for bucket in &grants.buckets {
        if bucket.read.is_empty() && bucket.write.is_empty() {
            let message = format!(
                "{} has neither read nor write; list keys, or > for all",
                bucket.name
            );
            return Err(invalid("grants.buckets", message));
        }
        let mut patterns = bucket.read.iter().chain(&bucket.write);
        if let Some(keys) = patterns.find(|keys| !is_valid(keys)) {
            let message = format!("{keys} is not a valid key pattern; > must be the last token");
            return Err(invalid("grants.buckets", message));
        }
    }
    Ok(())
}

fn proof(spec: &UserSpec) -> Result<Proof, Invalid> {
    match (spec.auth_method, &spec.public_key) {
        (AuthMethod::Jwt, _) => Ok(Proof::Key),
        (AuthMethod::Password, _) => Ok(Proof::Password),
        (AuthMethod::Bearer, _) => Ok(Proof::Bearer),
        (AuthMethod::ServiceAccount | AuthMethod::Oidc, _) => {
            let claims = spec.oidc.iter().flat_map(|oidc| &oidc.claims);
            let mut texts = claims.flat_map(|(name, value)| [name, value]);
            match texts.all(|text| (1..=CLAIM_BYTES_MAX).contains(&text.len())) {
                true => Ok(Proof::Token),
                false => {
                    let message =
                        format!("names and values must have 1 to {CLAIM_BYTES_MAX} bytes");
                    Err(invalid("oidc.claims", message))
                }
            }
        }
        (AuthMethod::NKey, Some(key)) if Kind::User.is_public_key(key) => {
            Ok(Proof::OwnKey(key.clone()))
        }
        (AuthMethod::NKey, _) => {
            let message = "is not a valid user public key; copy the whole key, which starts with U";
            Err(invalid("publicKey", message))
        }
    }
}

fn connection_types(types: &[ConnectionType]) -> Vec<String> {
    let name = |type_: &ConnectionType| match type_ {
        ConnectionType::Standard => "STANDARD",
        ConnectionType::Websocket => "WEBSOCKET",
        ConnectionType::Leafnode => "LEAFNODE",
        ConnectionType::LeafnodeWs => "LEAFNODE_WS",
        ConnectionType::Mqtt => "MQTT",
        ConnectionType::MqttWs => "MQTT_WS",
    };
    types.iter().map(|type_| name(type_).to_owned()).collect()
}

/// Appends the seconds that claims require to times of the form `HH:MM`.
fn time_range(range: &TimeRange) -> jwt::TimeRange {
    let whole = |time: &str| match time.len() {
        5 => format!("{time}:00"),
        _ => time.to_owned(),
    };
    jwt::TimeRange {
        start: whole(&range.start),
        end: whole(&range.end),
    }
}

fn life(
    expires_after: Option<Duration>,
    rotate_before: Option<Duration>,
) -> Result<Option<Life>, Invalid> {
    let Some(life) = expires_after else {
        return Ok(None);
    };
    if life < SHORTEST_LIFE {
        let message = format!("must be at least {SHORTEST_LIFE}");
        return Err(invalid("expiresAfter", message));
    }
    let before = rotate_before.map_or(life.as_secs() / RENEWAL_DIVISOR, Duration::as_secs);
    if before >= life.as_secs() {
        let message = "must be shorter than expiresAfter";
        return Err(invalid("rotateBefore", message));
    }
    Ok(Some(Life {
        expires_after_s: limit(Some(life.as_secs())),
        renew_before_s: limit(Some(before)),
    }))
}
