//! Copies of generated account keys in the Cluster's namespace, where the data is. They outlive the namespace of a tenant.
//!
//! A copy is returned to the Account, by namespace and name, that last managed the account. An earlier one needs the approval of
//! the Cluster's owner, as does one that comes late (`reclaim`). A user-provided seed is not copied, because it may be valid on
//! other servers.

use api::{APPROVE_ANNOTATION, Reason};

use super::ledgers::OpenLedger;
use super::{Error, Registry, accounts, reclaim, signing};
use crate::bootstrap::RootsError;
use crate::dereference::AccountPlace;
use crate::keys::Entry;
use crate::status::Verdict;
use crate::validate::Approval;

/// Each original with its copy.
fn entries(place: &AccountPlace, key: &str) -> [(Entry, Entry); 2] {
    let account = || key.to_owned();
    [
        (
            signing::entry(&place.id),
            Entry::SigningCopy { account: account() },
        ),
        (place.key.clone(), Entry::SeedCopy { account: account() }),
    ]
}

fn applies(registry: Registry<'_>, place: &AccountPlace) -> bool {
    registry.store.namespace().is_some() && matches!(place.key, Entry::AccountSeed { .. })
}

async fn copy(registry: Registry<'_>, from: &Entry, to: &Entry) -> Result<(), RootsError> {
    if let Some(secret) = registry.store.load(from).await?
        && registry.store.load(to).await?.as_ref() != Some(&secret)
    {
        registry.store.save(to, &secret).await?;
    }
    Ok(())
}

/// Brings the copies up to date. They share a Secret with the ledger, so that must be locked.
pub(super) async fn deposit(
    registry: Registry<'_>,
    place: &AccountPlace,
    open: &OpenLedger,
) -> Result<(), RootsError> {
    if applies(registry, place) {
        for (original, escrowed) in entries(place, &open.key) {
            copy(registry, &original, &escrowed).await?;
        }
    }
    Ok(())
}

async fn exists(registry: Registry<'_>, entry: &Entry) -> Result<bool, RootsError> {
    Ok(registry.store.load(entry).await?.is_some())
}

/// The key of the account that an Account manages, or else of one that has moved away from it.
async fn known_key(registry: Registry<'_>, place: &AccountPlace) -> Result<Option<String>, Error> {
    if place.public_key.is_some() {
        return Ok(place.public_key.clone());
    }
    if let Some(key) = registry.former_key(&place.id).await? {
        return Ok(Some(key));
    }
    for key in registry.list().await? {
        // Another account's corrupt ledger must not block a new Account.
        let ledger = registry.read_ledger(&key).await;
        if ledger.is_ok_and(|it| {
            it.account().as_ref() == Some(&place.id) || it.has_moved_from(&place.id)
        }) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// Puts the keys of an Account back, if its seed is missing. Returns a verdict if it did, or if that needs an approval.
pub(super) async fn restore(
    registry: Registry<'_>,
    place: &AccountPlace,
) -> Result<Option<Verdict>, Error> {
    if !applies(registry, place) || exists(registry, &place.key).await? {
        return Ok(None);
    }
    let Some(key) = known_key(registry, place).await? else {
        return Ok(None);
    };
    let seed = Entry::SeedCopy {
        account: key.clone(),
    };
    let ledger = registry.read_ledger(&key).await?;
    let (Some(holder), true) = (ledger.account(), exists(registry, &seed).await?) else {
        return Ok(None);
    };
    let was_ours = holder == place.id || ledger.has_moved_from(&place.id);
    // During a move both Accounts are live, and the ledger names whichever was reconciled last.
    let holder = registry.holder_of(&key, &place.id).await?.unwrap_or(holder);
    if holder != place.id {
        let resource = registry.resources.find(&place.id);
        let Some(resource) = resource.filter(|_| was_ours) else {
            return Ok(None);
        };
        // With the UID, an approval that stays on the Cluster does not cover a later user of the name.
        let uid = resource.metadata().uid.as_deref().unwrap_or_default();
        let change = format!("{key} {holder} {uid}");
        let [back, empty] = ["return", "empty"].map(|it| Approval::name(it, &change));
        if Approval::of(&resource).covers(&empty) {
            return Ok(None);
        }
        if !registry.resources.cluster_approves(&back) {
            let message = format!(
                "the account of this name moved to {holder}; to give this Account its key and data, annotate the Cluster with \
                 {APPROVE_ANNOTATION}={back}; for a new, empty account, annotate this Account with {APPROVE_ANNOTATION}={empty}"
            );
            return Ok(Some(Verdict::stalled(Reason::KeyMoved, &message)));
        }
    } else if let Some(resource) = registry.resources.find(&place.id)
        && let Some(held) = reclaim::check(registry.resources, &resource, &key, &ledger)
    {
        return Ok(Some(held));
    }
    let served = registry.lookup(&key).await?;
    if let Some(served) = &served {
        accounts::keep_token(registry, &place.id, registry.sign(served, None)?).await?;
    }
    let signers = Entry::SigningCopy { account: key };
    signing::restore(registry, &place.id, signers, served.as_ref()).await?;
    // The seed comes last, because its presence marks a completed restore.
    copy(registry, &seed, &place.key).await?;
    tracing::warn!(resource = %place.id, "the account's missing keys were restored from the Cluster's copy");
    let message =
        "received the keys, and so the data, of the existing account of this namespace and name";
    Ok(Some(Verdict::retrying(Reason::KeyRestored, &message)))
}

/// Removes the copies of an account whose data is deleted.
pub(super) async fn discard(
    registry: Registry<'_>,
    place: &AccountPlace,
    open: &OpenLedger,
) -> Result<(), RootsError> {
    for (_, escrowed) in entries(place, &open.key) {
        registry.store.remove(&escrowed).await?;
    }
    Ok(())
}
