//! The effective settings of a stream or consumer: how its metadata meets a request, and a policy.
//!
//! A leader calls [`merge`] and [`follow`] before it proposes a configuration. The log has the result, so replay does
//! not depend on these rules.

mod layers;

use std::collections::{BTreeMap, BTreeSet};

use layers::{Layers, listed_keys};

use crate::dead_letter::refusal;
use crate::error::ApiError;
use crate::keys;
use crate::policy::Policy;

pub type Metadata = BTreeMap<String, String>;

/// The metadata that a create or update request results in. `stored` is that of the existing stream or consumer.
///
/// A Weir key that the request omits keeps its value, and an empty value removes it. The request replaces all other
/// keys, as in nats-server. What comes from a policy stays, and the request changes only the own values below it.
///
/// # Errors
/// The request has a setting that only a policy can make.
pub fn merge(stored: Option<&Metadata>, requested: Metadata) -> Result<Metadata, ApiError> {
    let mut layers = stored.map(Layers::of).unwrap_or_default();
    layers.own.retain(|key, _| keys::is_weir(key));
    // Clients send back the metadata of an info. The values that it lists as a policy's must not become their own.
    let echoed = requested
        .get(keys::POLICY_KEYS)
        .cloned()
        .unwrap_or_default();
    let echoed = BTreeSet::from_iter(listed_keys(&echoed));
    // The own values below them count as requested, so that a copy made from an info has them too.
    let mut overridden = layers::overridden(&requested);
    overridden.retain(|key, _| echoed.contains(key.as_str()) && !is_only_for_policies(key));
    layers.own.extend(overridden);
    for (key, value) in requested {
        if value.is_empty() && keys::is_weir(&key) {
            layers.own.remove(&key);
        } else if matches!(key.as_str(), keys::DENY_DELETE | keys::DENY_PURGE) {
            let is_stored = stored.is_some_and(|it| it.get(&key) == Some(&value));
            if !is_stored && !echoed.contains(key.as_str()) {
                return Err(refusal(format!("only a policy can set metadata {key}")));
            }
        } else if !keys::POLICY_RECORD.contains(&key.as_str()) && !echoed.contains(key.as_str()) {
            layers.own.insert(key, value);
        }
    }
    Ok(layers.flatten())
}

fn is_only_for_policies(key: &str) -> bool {
    matches!(key, keys::DENY_DELETE | keys::DENY_PURGE) || keys::POLICY_RECORD.contains(&key)
}

/// Whether a policy has left settings in this metadata.
pub fn has_policy(metadata: &Metadata) -> bool {
    metadata.contains_key(keys::POLICY)
}

/// The metadata under `policy`, or under none. `None` if it is that already.
///
/// `check` validates a candidate. If the whole change is invalid, each feature changes on its own. Those that cannot
/// stay as they are, and [`keys::POLICY_ERROR`] names their keys.
pub fn follow(
    stored: &Metadata,
    policy: Option<&Policy>,
    check: impl Fn(Metadata) -> Result<(), ApiError>,
) -> Option<Metadata> {
    if policy.is_none() && !has_policy(stored) {
        return None;
    }
    let current = Layers::of(stored);
    let desired = Layers {
        own: current.own.clone(),
        policy: policy.map(|it| it.name.clone()),
        from_policy: policy.map(|it| it.settings.clone()).unwrap_or_default(),
        error: None,
    };
    let is_valid = desired.from_policy == current.from_policy || check(desired.flatten()).is_ok();
    let next = match is_valid {
        true => desired,
        false => approach(current, &desired, check),
    };
    Some(next.flatten()).filter(|next| next != stored)
}

/// Takes as many features of `desired` as are valid.
fn approach(
    mut reached: Layers,
    desired: &Layers,
    check: impl Fn(Metadata) -> Result<(), ApiError>,
) -> Layers {
    let former_error = reached.error.take();
    // A deleted policy is still named while some of its settings remain.
    if desired.policy.is_some() {
        reached.policy.clone_from(&desired.policy);
    }
    let differing = reached.differing_keys(desired);
    let features = BTreeSet::from_iter(differing.iter().map(|key| feature_of(key)));
    let mut reason = None;
    for feature in features {
        let mut candidate = reached.clone();
        let values = &mut candidate.from_policy;
        values.retain(|key, _| feature_of(key) != feature);
        let added = desired.from_policy.clone().into_iter();
        values.extend(added.filter(|(key, _)| feature_of(key) == feature));
        match check(candidate.flatten()) {
            Ok(()) => reached = candidate,
            Err(error) => reason = reason.or(Some(error.description)),
        }
    }
    let prefix = format!("{}: ", reached.differing_keys(desired).join(","));
    // The first reason stays while the same keys fail, so that a changing figure in it causes no update.
    let former_error = former_error.filter(|it| it.starts_with(&prefix));
    reached.error = reason.map(|reason| former_error.unwrap_or(format!("{prefix}{reason}")));
    reached
}

/// Names the settings that are valid only together. A feature sorts after those that it depends on.
fn feature_of(key: &str) -> &str {
    match key {
        _ if keys::SCHEDULING.contains(&key) => keys::FAIR_BY,
        keys::BURST => keys::RATE,
        keys::TENANT_BURST => keys::TENANT_RATE,
        _ if key.starts_with("weir.dev/retry-") => "weir.dev/retry-",
        _ if key.starts_with("weir.dev/dead-letter-") => keys::DEAD_LETTER_STREAM,
        _ => key,
    }
}

#[cfg(test)]
mod tests;
