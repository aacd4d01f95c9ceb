//! Logs in to an account to delete something, even if its resource or its seed is gone.
//!
//! The deletion of a namespace removes Secrets before the resources that need them. The operator's key can still amend the
//! account's JWT, so it adds a signing key that is derived from its own. An Account that takes the account over removes it.

use std::sync::Arc;

use identity::Creds;
use identity::jwt::{AccountClaims, SigningKey, UserClaims};
use identity::nkey::{KeyPair, Kind};
use sha2::{Digest, Sha256};

use super::{Error, Registry, enforce};
use crate::bootstrap::{RootsError, load};
use crate::broker::{Caller, own_limits, own_user};
use crate::dereference::AccountPlace;

pub(crate) struct DeletionLogin {
    /// The account's public key.
    pub(crate) account: String,
    pub(crate) caller: Caller,
}

/// `None` if the brokers do not have the account, or it has no JetStream and its seed is gone.
pub(crate) async fn deletion_login(
    registry: Registry<'_>,
    place: &AccountPlace,
) -> Result<Option<DeletionLogin>, Error> {
    let seed = match load(registry.store, &place.key).await {
        Err(RootsError::Corrupt { .. } | RootsError::NotGiven { .. }) => None,
        seed => seed?,
    };
    let Some(account) = registry.key_of_deleted(place).await? else {
        return Ok(None);
    };
    let caller = match seed.filter(|seed| seed.public_key() == account) {
        Some(seed) => Caller::Account(Box::new(seed)),
        None if has_jetstream(registry, &account).await? => admit(registry, &account).await?,
        None => return Ok(None),
    };
    Ok(Some(DeletionLogin { account, caller }))
}

/// Whether the account has JetStream on the brokers. If it does not, or is unknown to them, JetStream requests get no response.
pub(super) async fn has_jetstream(registry: Registry<'_>, account: &str) -> Result<bool, Error> {
    let limits = registry
        .lookup(account)
        .await?
        .map(|claims| claims.body.limits);
    Ok(limits.is_some_and(|it| it.jetstream.is_enabled() || !it.tiered_limits.is_empty()))
}

async fn admit(registry: Registry<'_>, account: &str) -> Result<Caller, Error> {
    let entropy = Sha256::digest(format!(
        "weir signing key of {account} {}",
        registry.roots.operator.seed()
    ));
    let signer = KeyPair::from_entropy(Kind::Account, entropy.into());
    let key = own_user(&signer);
    let user = key.public_key();
    let trust = |claims: &mut AccountClaims| {
        let (body, signing_key) = (&mut claims.body, SigningKey::Plain(signer.public_key()));
        if !body.signing_keys.contains(&signing_key) {
            body.signing_keys.push(signing_key);
        }
        // Neither the account's limits nor its callout service may lock this user out.
        body.limits.management_user.clone_from(&user);
        let exempt = &mut body.authorization.auth_users;
        if !exempt.is_empty() && !exempt.contains(&user) {
            exempt.push(user.clone());
        }
    };
    enforce::amend(registry, &mut registry.open_ledger(account).await?, trust).await?;
    let mut claims = UserClaims::new(&user);
    claims.body.limits = own_limits();
    account.clone_into(&mut claims.body.issuer_account);
    let jwt = claims
        .encode(&signer, registry.now_s())
        .map_err(RootsError::from)?;
    Ok(Caller::Creds(Arc::new(Creds { jwt, key })))
}
