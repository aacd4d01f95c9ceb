//! Validates Policies, and converts their fields to the settings that brokers read.

use std::collections::BTreeMap;

use api::consumer::Retry;
use api::{PolicySpec, Resource};
use jetstream_api::keys::{
    ARCHIVE_AFTER, DEAD_LETTER_EXPIRED, DEAD_LETTER_STREAM, DEAD_LETTERS_FROM, DENY_DELETE,
    DENY_PURGE, LEASES, STALE_READS,
};
use jetstream_api::policy::Policy;

use super::{Invalid, invalid, stream_rates};
use crate::dereference::{AccountPlace, Place, References};

/// The desired state of a policy.
#[derive(Clone, Debug)]
pub(crate) struct ValidatedPolicy {
    pub(crate) account: AccountPlace,
    /// It has no owner yet.
    pub(crate) policy: Policy,
}

pub(super) fn validate(policy: &api::Policy, to: References) -> Result<ValidatedPolicy, Invalid> {
    let Place::Account(account) = to.place else {
        return Err(invalid("accountRef", "is required"));
    };
    // A policy overrides the resources of every namespace that shares the account, and can redirect their dead letters.
    let namespace = &account.id.namespace;
    if *namespace != Resource::Policy(Box::new(policy.clone())).id().namespace {
        let message = format!(
            "a Policy applies to the whole account, so allowedNamespaces does not cover it; create it in namespace {namespace}"
        );
        return Err(invalid("accountRef", message));
    }
    let name = policy.policy_name();
    if name.contains('.') {
        let message = format!("{name:?} is not a valid policy name; set a name without dots");
        return Err(invalid("name", message));
    }
    let spec = &policy.spec;
    let policy = Policy {
        name,
        streams: spec.streams.clone(),
        consumers: spec.consumers.clone().unwrap_or_default(),
        settings: settings(spec),
        owner: String::new(),
    };
    Ok(ValidatedPolicy { account, policy })
}

pub(crate) fn settings(spec: &PolicySpec) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let mut set = |key: &str, value: &str| {
        settings.insert(key.to_owned(), value.to_owned());
    };
    for (key, value) in spec.scheduling.clone().unwrap_or_default().to_metadata() {
        set(&key, value.as_str().unwrap_or_default());
    }
    for (key, value) in spec.retry.iter().flat_map(Retry::to_metadata) {
        set(&key, value.as_str().unwrap_or_default());
    }
    if let Some(dead_letter) = &spec.dead_letter {
        set(DEAD_LETTER_STREAM, &dead_letter.stream);
        if dead_letter.expired {
            set(DEAD_LETTER_EXPIRED, "true");
        }
    }
    for (key, rate) in stream_rates(spec.rate_limits) {
        set(key, &rate);
    }
    if !spec.accept_dead_letters_from.is_empty() {
        set(DEAD_LETTERS_FROM, &spec.accept_dead_letters_from.join(","));
    }
    if let Some(archive) = &spec.archive {
        set(ARCHIVE_AFTER, &archive.after);
    }
    for (key, is_on) in [(LEASES, spec.leases), (STALE_READS, spec.stale_reads)] {
        if let Some(is_on) = is_on {
            set(key, &is_on.to_string());
        }
    }
    if spec.deny_delete {
        set(DENY_DELETE, "true");
    }
    if spec.deny_purge {
        set(DENY_PURGE, "true");
    }
    settings
}
