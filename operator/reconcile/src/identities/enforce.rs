//! Withdraws the credentials, imports and quota that accounts on the brokers may no longer have.
//!
//! Enforcement amends the claims that the brokers hold and needs only the operator's key.
//! It therefore also covers accounts whose resource is deleted, invalid or only observed, or whose seed is lost.

use std::collections::BTreeSet;

use api::ResourceId;
use identity::jwt::AccountClaims;

use super::ledgers::OpenLedger;
use super::{Error, Registry, access, imports, quota, users};

/// How long after the Cluster a restore of Kubernetes objects may create the Users.
const RESTORE_GRACE_S: i64 = 600;

/// Enforces the rules on every account of the cluster. Returns a message for each failure.
pub(crate) async fn sweep(registry: Registry<'_>) -> Result<Vec<String>, Error> {
    let mut failures = Vec::new();
    let mut namespaces = BTreeSet::new();
    let keys = match registry.list().await {
        Ok(keys) => keys,
        Err(error) => return record_offline(registry, error.into()).await,
    };
    for key in keys {
        match sweep_account(registry, &key).await {
            Ok(namespace) => namespaces.extend(namespace),
            Err(error) => failures.push(format!("account {key}: {error}")),
        }
    }
    for namespace in namespaces {
        if let Err(error) = sweep_quota(registry, &namespace).await {
            failures.push(format!("quota of namespace {namespace}: {error}"));
        }
    }
    Ok(failures)
}

/// Records revocations while the brokers are unreachable. Returns a message for each account with pending revocations.
async fn record_offline(registry: Registry<'_>, error: Error) -> Result<Vec<String>, Error> {
    let mut failures = Vec::new();
    for key in registry.ledgers.cached_keys() {
        let mut open = registry.open_ledger(&key).await?;
        review(registry, &mut open).await?;
        if open.ledger.has_pending() {
            failures.push(format!("revocations in account {key}: {error}"));
        }
    }
    if failures.is_empty() {
        Err(error)
    } else {
        Ok(failures)
    }
}

async fn review(registry: Registry<'_>, open: &mut OpenLedger) -> Result<(), Error> {
    let (resources, now_s) = (registry.resources, registry.now_s());
    access::review_account(resources, &open.key, &mut open.ledger, now_s);
    if registry.is_closing(open).await {
        for user in open.ledger.users() {
            open.ledger.revoke(&user, now_s);
        }
    }
    let awaited = awaited_users(registry, open).await;
    access::review_users(resources, &open.key, &mut open.ledger, &awaited, now_s);
    Ok(registry.commit(open).await?)
}

/// The missing Users of a new Cluster whose credentials are older than it and still stored. Tools such as Velero restore Secrets
/// first and Users last, whereas a deleted User's Secret goes with it.
async fn awaited_users(registry: Registry<'_>, open: &OpenLedger) -> Vec<ResourceId> {
    let mut awaited = Vec::new();
    let Some(created_s) = registry
        .resources
        .created_s()
        .filter(|it| registry.now_s() < it + RESTORE_GRACE_S)
    else {
        return awaited;
    };
    for id in open.ledger.users() {
        if let Some(grant) = open.ledger.current(&id)
            && grant.issued_s < created_s
            && registry.resources.is_gone(&id)
            && users::kept_key(registry, &id)
                .await
                .is_ok_and(|key| key.as_ref() == Some(&grant.key))
        {
            awaited.push(id);
        }
    }
    awaited
}

/// Enforces the rules on one account. Returns its namespace, if it has or had a resource.
async fn sweep_account(registry: Registry<'_>, key: &str) -> Result<Option<String>, Error> {
    let mut open = registry.open_ledger(key).await?;
    let Some(id) = registry.own_resource_of(key).await? else {
        return Ok(None);
    };
    let Some(served) = registry.lookup(key).await? else {
        return Ok(None);
    };
    open.ledger.set_account(&id);
    // Only on Kubernetes can a name pass to someone else.
    if registry.store.namespace().is_some() && registry.resources.is_gone(&id) {
        let since_s = &mut open.ledger.unclaimed_since_s;
        since_s.get_or_insert(registry.now_s());
    }
    review(registry, &mut open).await?;
    let mut claims = served.clone();
    let is_suspended = access::is_suspended(registry.resources, &open.ledger);
    open.ledger.passwords.write(&mut claims);
    open.ledger.revocations.write(&mut claims, is_suspended);
    let refused = match is_suspended {
        true => claims.body.imports.clone(),
        false => imports::withdrawn(registry, &id, &served).await?,
    };
    if claims.body != served.body || !refused.is_empty() || open.ledger.has_pending() {
        let withdraw = |claims: &mut AccountClaims| {
            claims
                .body
                .imports
                .retain(|import| !refused.contains(import));
        };
        amend(registry, &mut open, withdraw).await?;
    }
    Ok(Some(id.namespace))
}

async fn sweep_quota(registry: Registry<'_>, namespace: &str) -> Result<(), Error> {
    let _lock = registry.ledgers.lock(namespace).await;
    let Some(cap) = registry.resources.quota(namespace) else {
        return Ok(());
    };
    for share in quota::shares(registry, namespace, &cap).await? {
        if share.is_exceeded {
            let mut open = registry.open_ledger(&share.key).await?;
            let lower = |claims: &mut AccountClaims| {
                quota::clamp(&mut claims.body.limits, share.granted);
            };
            amend(registry, &mut open, lower).await?;
        }
    }
    Ok(())
}

/// Delivers a ledger's revocations and passwords.
pub(super) async fn deliver(registry: Registry<'_>, open: &mut OpenLedger) -> Result<(), Error> {
    amend(registry, open, |_| {}).await
}

/// Delivers the revocations and a further change, and checks that every broker that responds holds the result.
pub(super) async fn amend(
    registry: Registry<'_>,
    open: &mut OpenLedger,
    change: impl FnOnce(&mut AccountClaims),
) -> Result<(), Error> {
    let served = registry.lookup_all(&open.key).await?;
    // Brokers that do not know the account admit none of its users, and receive the revocations when it is published.
    if let Some(newest) = served.last() {
        for claims in &served {
            open.ledger.revocations.absorb(claims);
        }
        open.ledger.passwords.absorb(newest);
        registry.commit(open).await?;
        let mut claims = newest.clone();
        open.ledger.passwords.write(&mut claims);
        let is_suspended = access::is_suspended(registry.resources, &open.ledger);
        open.ledger.revocations.write(&mut claims, is_suspended);
        change(&mut claims);
        let agree = |all: &[AccountClaims]| all.iter().all(|held| held.body == claims.body);
        if !agree(&served) {
            registry.push(registry.sign(&claims, Some(newest))?).await?;
            if !agree(&registry.lookup_all(&open.key).await?) {
                return Err(Error::Unconfirmed);
            }
            tracing::info!(
                account = open.key,
                is_suspended,
                "account restrictions updated"
            );
        }
    }
    open.ledger.mark_delivered();
    Ok(registry.commit(open).await?)
}
