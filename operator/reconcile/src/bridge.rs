//! Bridge logic that the operator and `weir up` share: admission, state on the brokers, and status reports.

mod health;
mod state;

use api::bridge::BridgePolicy;
use api::{Account, Bridge, Reason, Resource};

use crate::set::{Lookup, account_id};

pub use health::{Health, Reading, State, read};

/// The Account of a Bridge, if it exists.
pub fn account_of(lookup: &dyn Lookup, bridge: &Bridge) -> Option<Box<Account>> {
    let id = account_id(bridge.namespace_or_default(), &bridge.spec.account_ref);
    match lookup.find(&id)? {
        Resource::Account(account) => Some(account),
        _ => None,
    }
}

/// Validates a Bridge and returns the Account that it may use.
///
/// # Errors
/// If the Bridge must not run.
pub fn admit(lookup: &dyn Lookup, bridge: &Bridge) -> Result<Box<Account>, Health> {
    if let Some(invalid) = bridge.spec.pipeline.validate().first() {
        return Err(Health::stalled(Reason::InvalidSpec, invalid));
    }
    let namespace = bridge.namespace_or_default();
    let id = account_id(namespace, &bridge.spec.account_ref);
    let Some(account) = account_of(lookup, bridge) else {
        let message = format!("{id} does not exist; create it or correct accountRef");
        return Err(Health::waiting(Reason::AccountNotFound, message));
    };
    if !account.allows(namespace) {
        let message = format!(
            "{id} does not allow namespace {namespace}; add it to the Account's allowedNamespaces"
        );
        return Err(Health::stalled(Reason::ReferenceNotUsable, message));
    }
    Ok(account)
}

/// The arguments that make `weir-bridge` enforce a Cluster's destination policy on addresses that it discovers at run time.
///
/// # Errors
/// If the policy forbids the Bridge.
pub fn restrict(bridge: &Bridge, policy: &BridgePolicy) -> Result<Vec<String>, Health> {
    let Some(allowed) = &policy.allowed_destinations else {
        return Ok(Vec::new());
    };
    if bridge.spec.image.is_some() {
        let message = "the Cluster sets bridges.allowedDestinations, which another image would not enforce; remove spec.image";
        return Err(Health::stalled(Reason::ImageNotAllowed, message));
    }
    let destinations = bridge.spec.pipeline.destinations();
    for destination in &destinations {
        if !allowed.iter().any(|pattern| destination.matches(pattern)) {
            let message = format!(
                "the Cluster does not allow bridges to {destination}; add it to the Cluster's bridges.allowedDestinations"
            );
            return Err(Health::stalled(Reason::DestinationNotAllowed, message));
        }
    }
    let relevant = allowed.iter().filter(|_| !destinations.is_empty());
    Ok(relevant
        .map(|pattern| format!("--allow-destination={pattern}"))
        .collect())
}

/// The environment variable that gives `weir-bridge` its Account's payload limit.
#[must_use]
pub fn payload_limit(account: &Account) -> Option<(&'static str, String)> {
    let bytes = account.spec.limits.as_ref()?.max_payload?.bytes();
    (bytes > 0).then(|| ("WEIR_BRIDGE_MAX_PAYLOAD", bytes.to_string()))
}

#[cfg(test)]
mod tests;
