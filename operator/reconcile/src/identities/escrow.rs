//! Copies of generated account keys in the Cluster's namespace, where the data is. They outlive the namespace of a tenant.
//!
//! A copy is returned only to the Account, by namespace and name, that last managed the account. A user-provided seed is not
//! copied, because it may be valid on other servers.

use super::ledgers::OpenLedger;
use super::{Error, Registry, accounts, signing};
use crate::bootstrap::RootsError;
use crate::dereference::AccountPlace;
use crate::keys::Entry;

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

/// Puts the keys of an Account back, if its seed is missing. Returns whether it did.
pub(super) async fn restore(registry: Registry<'_>, place: &AccountPlace) -> Result<bool, Error> {
    if !applies(registry, place)
        || registry
            .store
            .load(&place.key)
            .await
            .map_err(RootsError::from)?
            .is_some()
    {
        return Ok(false);
    }
    let key = match &place.public_key {
        Some(key) => Some(key.clone()),
        None => registry.former_key(&place.id).await?,
    };
    let Some(key) = key else { return Ok(false) };
    let seed = Entry::SeedCopy {
        account: key.clone(),
    };
    if registry.read_ledger(&key).await?.account().as_ref() != Some(&place.id)
        || registry
            .store
            .load(&seed)
            .await
            .map_err(RootsError::from)?
            .is_none()
    {
        return Ok(false);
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
    Ok(true)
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
