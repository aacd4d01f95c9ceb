//! Usernames and passwords in operator mode, for clients whose fields are too short for a JWT.
//!
//! The username is an account's public key and the password a user's seed. The account's JWT lists the user's claims under the
//! public key of that seed, so it holds no secret, and a password works only in an account that lists it.

use wire::ConnectOptions;

use super::admission::Context;
use super::claims::Origin;
use super::{AuthError, Authenticator, aliases};
use crate::jwt::{AccountClaims, PasswordUser, UserClaims, namespace_tag};
use crate::nkey::{KeyPair, Kind};

impl Authenticator {
    /// The user whose password, or alias, the client presents. `None` if its credentials are of another form.
    pub(super) fn password_user(
        &self,
        context: Context<'_>,
    ) -> Result<Option<UserClaims>, AuthError> {
        let options = context.attempt.options;
        // An MQTT password is also offered as a JWT.
        if !options.jwt.is_empty() && options.jwt != options.pass {
            return Ok(None);
        }
        let (account, key) = match user_key(options) {
            Some(key) => (&options.user, key),
            // MQTT clients send any username along with a bearer JWT.
            None if UserClaims::decode(&options.jwt).is_ok() => return Ok(None),
            None => match aliases::find(&self.rules.aliases, context.attempt)? {
                Some(alias) => (&alias.account, alias.user.clone()),
                None => return Ok(None),
            },
        };
        let account = self.trusted_account(account, Origin::Listed, context)?;
        let listed = account.body.password_users.get(&key);
        let listed = listed.filter(|listed| listed.token.is_none());
        let listed = listed.ok_or(AuthError::UnknownUser)?;
        Ok(Some(listed_claims(&account, &key, listed)))
    }
}

/// The claims that a listed user's JWT would have.
pub(super) fn listed_claims(
    account: &AccountClaims,
    key: &str,
    listed: &PasswordUser,
) -> UserClaims {
    let mut user = UserClaims::new(key);
    user.issuer.clone_from(&account.subject);
    user.name.clone_from(&listed.name);
    user.tags
        .extend(listed.namespace.as_deref().map(namespace_tag));
    user.issued_at_s = listed.issued_at_s;
    user.expires_at_s = listed.expires_at_s;
    user.body.limits.clone_from(&listed.limits);
    user
}

fn user_key(options: &ConnectOptions) -> Option<String> {
    if !Kind::Account.is_public_key(&options.user) {
        return None;
    }
    let key = KeyPair::from_seed(&options.pass).ok()?.public_key();
    Kind::User.is_public_key(&key).then_some(key)
}
