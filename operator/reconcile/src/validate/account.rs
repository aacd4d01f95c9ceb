//! Validates Accounts and builds their desired claims.

use std::collections::BTreeMap;

use api::account::{
    Authorization, ExchangeType, Export, Import, JetStreamLimits, KeyRotation, Mapping,
    ResponseType, SigningKeys,
};
use api::user::{Permissions, SubjectRules};
use api::{Account, Duration, ManagementPolicy, Policies};
use identity::jwt;

use super::{Invalid, bytes, invalid, limit};
use crate::dereference::{AccountPlace, References};

/// The shortest rotation interval. Clients need time to read their new credentials before the next rotation.
const MIN_ROTATION_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct ValidatedAccount {
    /// The account's ID, and the location of its seed.
    pub(crate) place: AccountPlace,
    /// The name that servers display.
    pub(crate) display_name: String,
    /// The claims from the spec. Keys, revocations and imports are added later.
    pub(crate) claims: jwt::Account,
    /// The imports, without their exporters' keys. Each is paired with the source of that key.
    pub(crate) imports: Vec<(jwt::Import, Exporter)>,
    pub(crate) policies: Policies,
    /// The auth callout settings. The resource names in them are resolved to keys later.
    pub(crate) authorization: Option<Authorization>,
    /// The known public keys of the users that `authorization` names.
    pub(crate) user_keys: BTreeMap<String, String>,
    /// The settings for signing keys, which sign users instead of the account key.
    pub(crate) signing: Option<Signing>,
}

/// The settings for an account's signing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Signing {
    pub(crate) rotation: Option<Rotation>,
}

/// How long a key signs, and how long its predecessor is still accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rotation {
    pub(crate) every_s: i64,
    pub(crate) overlap_s: i64,
}

/// The account that an import comes from.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Exporter {
    Key(String),
    Account(AccountPlace),
}

pub(super) fn validate(account: &Account, to: References) -> Result<ValidatedAccount, Invalid> {
    let place = AccountPlace::of(account);
    let spec = &account.spec;
    let claims = jwt::Account {
        limits: limits(account),
        default_permissions: default_permissions(spec.default_permissions.as_ref()),
        description: spec.description.clone().unwrap_or_default(),
        exports: spec.exports.iter().map(export).collect(),
        mappings: valid_mappings(&place.id.name, &spec.mappings),
        ..jwt::Account::default()
    };
    Ok(ValidatedAccount {
        display_name: spec
            .display_name
            .clone()
            .unwrap_or_else(|| place.id.name.clone()),
        place,
        claims,
        imports: imports(&spec.imports, to.exporters)?,
        policies: spec.policies(),
        authorization: spec.authorization.clone(),
        user_keys: to.user_keys,
        signing: spec.signing_keys.as_ref().map(signing).transpose()?,
    })
}

fn signing(keys: &SigningKeys) -> Result<Signing, Invalid> {
    let Some(KeyRotation { every, overlap }) = &keys.rotation else {
        return Ok(Signing { rotation: None });
    };
    if *every < MIN_ROTATION_INTERVAL {
        let message = format!("must be at least {MIN_ROTATION_INTERVAL}");
        return Err(invalid("signingKeys.rotation.every", message));
    }
    if overlap > every {
        let message = format!("must not exceed signingKeys.rotation.every ({every})");
        return Err(invalid("signingKeys.rotation.overlap", message));
    }
    Ok(Signing {
        rotation: Some(Rotation {
            every_s: limit(Some(every.as_secs())),
            overlap_s: limit(Some(overlap.as_secs())),
        }),
    })
}

impl ValidatedAccount {
    pub(crate) fn has_jetstream(&self) -> bool {
        let limits = &self.claims.limits;
        limits.jetstream.is_enabled() || !limits.tiered_limits.is_empty()
    }

    pub(crate) fn may_change(&self, exists: bool) -> bool {
        match self.policies.management {
            ManagementPolicy::Full => true,
            ManagementPolicy::CreateOnly => !exists,
            ManagementPolicy::Observe => false,
        }
    }
}

fn imports(
    imports: &[Import],
    exporters: Vec<AccountPlace>,
) -> Result<Vec<(jwt::Import, Exporter)>, Invalid> {
    let mut exporters = exporters.into_iter();
    let mut from = |import: &Import| match &import.account_key {
        Some(key) => Ok(Exporter::Key(key.clone())),
        None => {
            let exporter = exporters.next().map(Exporter::Account);
            exporter.ok_or_else(|| invalid("imports", "requires accountRef or accountKey"))
        }
    };
    let imports = imports.iter();
    imports
        .map(|import| Ok((claims_of_import(import), from(import)?)))
        .collect()
}

fn claims_of_import(import: &Import) -> jwt::Import {
    jwt::Import {
        name: import
            .name
            .clone()
            .unwrap_or_else(|| import.subject.clone()),
        subject: import.subject.clone(),
        local_subject: import.local_subject.clone().unwrap_or_default(),
        r#type: export_kind(import.type_),
        share: import.share,
        allow_trace: import.allow_trace,
        ..jwt::Import::default()
    }
}

fn export(export: &Export) -> jwt::Export {
    let response_type = match export.response_type {
        None => "",
        Some(ResponseType::Singleton) => "Singleton",
        Some(ResponseType::Stream) => "Stream",
        Some(ResponseType::Chunked) => "Chunked",
    };
    let latency = export.latency.as_ref().map(|latency| jwt::ServiceLatency {
        sampling: latency
            .sampling
            .map_or(jwt::Sampling::Headers, jwt::Sampling::Percent),
        results: latency.results.clone(),
    });
    let threshold = export.response_threshold;
    jwt::Export {
        name: export
            .name
            .clone()
            .unwrap_or_else(|| export.subject.clone()),
        subject: export.subject.clone(),
        r#type: export_kind(export.type_),
        response_type: response_type.to_owned(),
        response_threshold: threshold.map_or(0, |threshold| limit(Some(threshold.as_nanos()))),
        service_latency: latency,
        account_token_position: export.account_token_position.map_or(0, i64::from),
        allow_trace: export.allow_trace,
        description: export.description.clone().unwrap_or_default(),
        ..jwt::Export::default()
    }
}

pub(crate) fn export_kind(type_: ExchangeType) -> jwt::ExportKind {
    match type_ {
        ExchangeType::Stream => jwt::ExportKind::Stream,
        ExchangeType::Service => jwt::ExportKind::Service,
    }
}

/// Leaves out the mappings that brokers refuse, so that they do not block the account and its revocations.
fn valid_mappings(
    account: &str,
    mappings: &[Mapping],
) -> BTreeMap<String, Vec<jwt::WeightedMapping>> {
    let valid = mappings.iter().map(mapping).filter(|mapping| {
        let mut claims = jwt::AccountClaims::new("");
        claims.body.mappings = [mapping.clone()].into();
        claims
            .check_mappings(with_sample_hash)
            .inspect_err(|error| tracing::warn!(account, "ignoring invalid {error}"))
            .is_ok()
    });
    valid.collect()
}

/// Replaces the placeholder for which brokers insert the hash of the account's key.
fn with_sample_hash(subject: &str) -> Result<String, String> {
    let tokens = subject
        .split('.')
        .map(|token| match token.to_ascii_lowercase().as_str() {
            "{{account-hash()}}" => Ok("00000000"),
            other if other.starts_with("{{account-hash") => {
                Err(format!("{token} is not available"))
            }
            _ => Ok(token),
        });
    Ok(tokens.collect::<Result<Vec<_>, _>>()?.join("."))
}

/// Repeated destinations are merged, because brokers refuse them.
fn mapping(mapping: &Mapping) -> (String, Vec<jwt::WeightedMapping>) {
    let mut weighted: Vec<jwt::WeightedMapping> = Vec::new();
    for destination in &mapping.destinations {
        let next = jwt::WeightedMapping {
            subject: destination.subject.clone(),
            weight: destination.weight.unwrap_or_default(),
            cluster: destination.cluster.clone().unwrap_or_default(),
        };
        match weighted
            .iter_mut()
            .find(|it| it.subject == next.subject && it.cluster == next.cluster)
        {
            // A weight of 0 stands for 100.
            Some(first) if first.weight > 0 && next.weight > 0 => {
                first.weight = first.weight.saturating_add(next.weight)
            }
            _ => weighted.push(next),
        }
    }
    (mapping.subject.clone(), weighted)
}

fn limits(account: &Account) -> jwt::OperatorLimits {
    let limits = account.spec.limits.clone().unwrap_or_default();
    let jetstream = account.spec.jetstream_limits.as_ref();
    let tiers = account.spec.jetstream_tiers.iter();
    jwt::OperatorLimits {
        conn: limit(limits.connections),
        subs: limit(limits.subscriptions),
        payload: bytes(limits.max_payload),
        max_state: bytes(limits.max_state).max(0),
        jetstream: jetstream.map(jetstream_limits).unwrap_or_default(),
        tiered_limits: tiers
            .map(|(tier, limits)| (tier.clone(), jetstream_limits(limits)))
            .collect(),
        rate_limits: super::rates(account.spec.rate_limits),
        ..jwt::OperatorLimits::unlimited()
    }
}

fn jetstream_limits(limits: &JetStreamLimits) -> jwt::JetStreamLimits {
    jwt::JetStreamLimits {
        mem_storage: bytes(limits.memory_store).max(0),
        disk_storage: bytes(limits.file_store).max(0),
        streams: limit(limits.streams),
        consumer: limit(limits.consumers),
        max_ack_pending: limit(limits.max_ack_pending),
        mem_max_stream_bytes: bytes(limits.memory_max_stream_bytes),
        disk_max_stream_bytes: bytes(limits.file_max_stream_bytes),
        max_bytes_required: limits.max_bytes_required,
    }
}

fn default_permissions(permissions: Option<&Permissions>) -> jwt::DefaultPermissions {
    let (publish, subscribe, responses) = claims(permissions);
    jwt::DefaultPermissions {
        publish,
        subscribe,
        responses,
    }
}

/// The publish, subscribe and response permissions, in the form of JWT claims.
pub(super) fn claims(
    permissions: Option<&Permissions>,
) -> (
    jwt::Permission,
    jwt::Permission,
    Option<jwt::ResponsePermission>,
) {
    let rules = |rules: Option<&SubjectRules>| {
        let rules = rules.cloned().unwrap_or_default();
        jwt::Permission {
            allow: rules.allow.unwrap_or_default(),
            deny: rules.deny.unwrap_or_default(),
        }
    };
    let responses = permissions.and_then(|permissions| permissions.allow_responses.as_ref());
    (
        rules(permissions.and_then(|permissions| permissions.publish.as_ref())),
        rules(permissions.and_then(|permissions| permissions.subscribe.as_ref())),
        responses.map(|responses| jwt::ResponsePermission {
            max: i64::from(responses.max_messages),
            ttl: limit(Some(responses.expires.as_nanos())),
        }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invalid_mappings_are_left_out() {
        let mappings =
            [("a.*", "b.$2"), ("c.*", "{{account-hash()}}.$1")].map(|(from, to)| Mapping {
                subject: from.to_owned(),
                destinations: vec![api::account::Destination {
                    subject: to.to_owned(),
                    ..Default::default()
                }],
            });
        assert!(valid_mappings("shop", &mappings).keys().eq(["c.*"]));
    }

    #[test]
    fn repeated_mapping_destinations_are_merged() {
        let destinations = [None, Some("east"), None].map(|cluster| api::account::Destination {
            subject: "b".to_owned(),
            weight: Some(30),
            cluster: cluster.map(str::to_owned),
        });
        let (_, merged) = mapping(&Mapping {
            subject: "a".to_owned(),
            destinations: destinations.into(),
        });
        assert_eq!(Vec::from_iter(merged.iter().map(|it| it.weight)), [60, 30]);
    }
}
