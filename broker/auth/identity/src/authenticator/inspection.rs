//! The login that a user would get, for tools that have no connection of that user.

use std::sync::Arc;

use wire::ConnectOptions;

use super::admission::Context;
use super::claims::Origin;
use super::passwords::listed_claims;
use super::{AccountLookup, Attempt, AuthError, Authenticator, ConnectionKind, Rules};
use crate::Login;
use crate::jwt::{AccountClaims, UserClaims};

struct OneAccount(Arc<AccountClaims>);

impl AccountLookup for OneAccount {
    fn account(&self, public_key: &str) -> Option<Arc<AccountClaims>> {
        (self.0.subject == public_key).then(|| self.0.clone())
    }

    fn accounts(&self) -> Vec<Arc<AccountClaims>> {
        vec![self.0.clone()]
    }
}

/// The login of a user under an account JWT that a broker has accepted. It assumes that the client has the user's key,
/// and meets its conditions on connection type, address and time of day.
///
/// If the account lists the key as a password or token user, that entry counts first: it admits the client even after
/// the user's JWT is revoked.
pub fn inspect(user: &UserClaims, account: &AccountClaims, now_s: i64) -> Result<Login, AuthError> {
    let authenticator = Authenticator::new(Rules {
        trusted_keys: vec![account.issuer.clone()],
        ..Rules::default()
    });
    let options = ConnectOptions::default();
    let attempt = Attempt {
        options: &options,
        nonce: &[],
        kind: ConnectionKind::Standard,
        peer: None,
        certificate_names: &[],
        certificate_subject: None,
        now_s,
        comparisons: None,
    };
    let accounts = OneAccount(Arc::new(account.clone()));
    let context = Context {
        attempt: &attempt,
        accounts: &accounts,
        is_proxied: false,
        requires_listed_kind: false,
    };
    let login_of = |user: &UserClaims, origin: Origin| -> Result<Login, AuthError> {
        let (candidate, _) = authenticator.user_candidate(user, origin, context)?;
        let login = candidate.login;
        match candidate.is_revoked {
            true => Err(AuthError::UserRevoked {
                user: login.user,
                account: login.account,
            }),
            false => Ok(login),
        }
    };
    let listed = account.body.password_users.get(&user.subject);
    let listed = listed.map(|listed| listed_claims(account, &user.subject, listed));
    match listed.map(|listed| login_of(&listed, Origin::Listed)) {
        Some(Ok(login)) => Ok(login),
        _ => login_of(user, Origin::Client),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jwt::{OperatorLimits, PasswordUser, SigningKey, UserLimits, UserScope};
    use crate::nkey::{KeyPair, Kind};

    const NOW_S: i64 = 1_800_000_000;

    fn key(kind: Kind, number: u8) -> KeyPair {
        KeyPair::from_entropy(kind, [number; 32])
    }

    fn shop() -> (AccountClaims, UserClaims) {
        let mut account = AccountClaims::new(&key(Kind::Account, 2).public_key());
        account.issuer = key(Kind::Operator, 1).public_key();
        account.body.limits = OperatorLimits::unlimited();
        let mut user = UserClaims::new(&key(Kind::User, 3).public_key());
        user.issuer.clone_from(&account.subject);
        user.name = "web".to_owned();
        user.issued_at_s = NOW_S - 10;
        (account, user)
    }

    #[test]
    fn account_defaults_and_scopes_give_the_permissions() {
        let (mut account, mut user) = shop();
        account.body.default_permissions.publish.allow = vec!["common".to_owned()];
        let permissions = inspect(&user, &account, NOW_S).unwrap().permissions;
        assert!(permissions.can_publish(b"common") && !permissions.can_publish(b"own.web"));

        let signer = key(Kind::Account, 4).public_key();
        let mut template = UserLimits::unlimited();
        template.publish.allow = vec!["own.{{name()}}".to_owned()];
        let scope = Box::new(UserScope::new(&signer, template));
        account.body.signing_keys.push(SigningKey::Scoped(scope));
        user.issuer = signer;
        user.body.issuer_account.clone_from(&account.subject);
        let permissions = inspect(&user, &account, NOW_S).unwrap().permissions;
        assert!(permissions.can_publish(b"own.web") && !permissions.can_publish(b"common"));
    }

    #[test]
    fn a_revoked_jwt_leaves_a_newer_password_entry_valid() {
        let (mut account, user) = shop();
        let revocations = &mut account.body.revocations.0;
        revocations.insert(user.subject.clone(), user.issued_at_s);
        let refusal = inspect(&user, &account, NOW_S).unwrap_err();
        assert!(
            matches!(refusal, AuthError::UserRevoked { .. }),
            "{refusal}"
        );

        let listed = PasswordUser {
            issued_at_s: NOW_S,
            ..PasswordUser::default()
        };
        let users = &mut account.body.password_users;
        users.insert(user.subject.clone(), listed);
        assert!(inspect(&user, &account, NOW_S).is_ok());
    }
}
