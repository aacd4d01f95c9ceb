//! Saves and restores the policies of accounts.

use std::collections::BTreeMap;

use anyhow::Result;
use client::codes::NOT_ENABLED_FOR_ACCOUNT;
use client::unless;
use futures::future::join_all;
use jetstream_api::keys::{DENY_DELETE, DENY_PURGE, OWNER, POLICY};
use jetstream_api::policy::Policy;
use serde_json::{Value, json};

use crate::Account;
use crate::account::StreamInfo;
use crate::format::Missing;
use crate::rounds::NO_RESPONSE;

/// The accounts that are listed at a time.
const CONCURRENT_LISTINGS: usize = 64;

/// The policies by account. An account whose listing fails becomes `missing`, so that the backup is reported as incomplete.
pub(crate) async fn read(
    accounts: &[Account],
    missing: &mut Vec<Missing>,
) -> BTreeMap<String, Vec<Policy>> {
    let mut reachable = Vec::new();
    for account in accounts {
        let is_unreachable = missing.iter().any(|it| {
            it.account.as_ref() == Some(&account.name)
                && (it.stream.is_none() || it.reason == NO_RESPONSE)
        });
        if !is_unreachable {
            reachable.push(account);
        }
    }
    let mut all = BTreeMap::new();
    for batch in reachable.chunks(CONCURRENT_LISTINGS) {
        let mut listings = Vec::new();
        for account in batch {
            listings.push(account.api.stored_policies());
        }
        let listings = join_all(listings).await;
        for (account, listing) in batch.iter().zip(listings) {
            let name = &account.name;
            match unless(NOT_ENABLED_FOR_ACCOUNT, listing) {
                Ok(Some(policies)) if !policies.is_empty() => {
                    all.insert(name.clone(), policies);
                }
                Ok(_) => {}
                Err(error) => missing.push(Missing::account(
                    name,
                    error.context("cannot list its policies"),
                )),
            }
        }
    }
    all
}

/// Describes the `live` streams that a policy protects from being replaced.
pub(crate) async fn obstacles(account: &Account, live: &[&StreamInfo]) -> Result<Vec<String>> {
    let protects = |settings: &BTreeMap<String, String>| {
        settings.contains_key(DENY_DELETE) || settings.contains_key(DENY_PURGE)
    };
    if !live.iter().any(|it| protects(&it.config.metadata)) {
        return Ok(Vec::new());
    }
    // The policy decides. Its copy in the metadata follows a change later, and has no effect on nats-server.
    let policies = account.api.stored_policies().await?;
    let mut found = Vec::new();
    for policy in policies.iter().filter(|it| protects(&it.settings)) {
        for stream in live {
            if stream.config.metadata.get(POLICY) == Some(&policy.name) {
                found.push(format!(
                    "policy {} forbids deleting or purging stream {}",
                    policy.name,
                    stream.name()
                ));
            }
        }
    }
    Ok(found)
}

/// Lets `adapt` change the owners of policies, as it does in metadata.
pub(crate) fn adapt_owners(policies: &mut [Policy], adapt: impl Fn(&mut Value)) {
    for policy in policies.iter_mut().filter(|it| !it.owner.is_empty()) {
        let mut metadata = json!({OWNER: policy.owner});
        adapt(&mut metadata);
        metadata[OWNER]
            .as_str()
            .unwrap_or_default()
            .clone_into(&mut policy.owner);
    }
}

/// Creates or completes the account's policies, and returns warnings.
pub(crate) async fn restore(account: &Account, policies: &[Policy]) -> Vec<String> {
    let warnings = account.api.add_policies(policies).await;
    let warnings =
        warnings.unwrap_or_else(|error| vec![format!("its policies were not restored: {error:#}")]);
    let labelled = |warning| format!("account {}: {warning}", account.name);
    warnings.into_iter().map(labelled).collect()
}
