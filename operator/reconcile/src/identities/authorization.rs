//! Resolves the resource names in an account's auth callout settings to public keys.

use api::account::{ANY_ACCOUNT, Authorization};
use api::{Kind, ResourceId};
use identity::jwt::ExternalAuthorization;
use identity::nkey::{self, KeyPair};

use super::{Registry, accounts, users};
use crate::bootstrap::RootsError;
use crate::broker::own_user;
use crate::validate::ValidatedAccount;

/// The auth callout claims, with the keys that are known so far.
pub(super) struct Resolved {
    pub(super) claims: ExternalAuthorization,
    /// A referenced resource that has no key yet. Its users are not admitted until it has one.
    pub(super) without_key: Option<ResourceId>,
}

/// `key` is the key of the account that has these settings.
pub(super) async fn resolve(
    registry: Registry<'_>,
    account: &ValidatedAccount,
    settings: &Authorization,
    key: &KeyPair,
) -> Result<Resolved, RootsError> {
    let named = |kind, name: &String| ResourceId {
        kind,
        namespace: account.place.id.namespace.clone(),
        name: name.clone(),
    };
    let mut without_key = None;
    let mut auth_users = vec![own_user(key).public_key()];
    for name in &settings.auth_users {
        if nkey::Kind::User.is_public_key(name) {
            auth_users.push(name.clone());
            continue;
        }
        let user = named(Kind::User, name);
        let known = match account.user_keys.get(name) {
            Some(known) => Some(known.clone()),
            None => users::kept_key(registry, &user).await?,
        };
        match known {
            Some(key) => auth_users.push(key),
            None => drop(without_key.get_or_insert(user)),
        }
    }
    let mut allowed_accounts = Vec::new();
    for name in &settings.allowed_accounts {
        if name == ANY_ACCOUNT || nkey::Kind::Account.is_public_key(name) {
            allowed_accounts.push(name.clone());
            continue;
        }
        let other = named(Kind::Account, name);
        match accounts::kept_claims(registry, &other).await? {
            Some(claims) => allowed_accounts.push(claims.subject),
            None => drop(without_key.get_or_insert(other)),
        }
    }
    Ok(Resolved {
        claims: ExternalAuthorization {
            auth_users,
            allowed_accounts,
            xkey: settings.xkey.clone().unwrap_or_default(),
        },
        without_key,
    })
}
