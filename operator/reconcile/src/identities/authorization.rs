//! Who decides about an account's users: names of resources become keys.

use api::account::{ANY_ACCOUNT, Authorization};
use api::{Kind, ResourceId};
use identity::jwt::ExternalAuthorization;
use identity::nkey::{self, KeyPair};

use super::{Registry, accounts, users};
use crate::bootstrap::RootsError;
use crate::broker::own_user;
use crate::validate::ValidatedAccount;

/// What claims say, as far as keys are known.
pub(super) struct Resolved {
    pub(super) claims: ExternalAuthorization,
    /// A resource that was named and has no key yet. Until it has one its users are not let in.
    pub(super) without_key: Option<ResourceId>,
}

/// `key` is that of the account that says it.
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
