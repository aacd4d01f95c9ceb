//! Configured logins that stand for an account's listed user in operator mode, for clients that cannot be given a JWT.
//!
//! Usernames and tokens are one namespace for the whole server, so they are in its configuration and not in any account's JWT.
//! Permissions, expiry and revocation stay with the account.

use super::{Attempt, AuthError, SharedSecret};
use crate::nkey;

#[derive(Clone, Debug)]
pub struct Alias {
    pub presented: Presented,
    /// The account's public key.
    pub account: String,
    /// The user's public key in the account's `password_users`.
    pub user: String,
}

/// What a client of an alias presents.
#[derive(Clone, Debug)]
pub enum Presented {
    Secret(SharedSecret),
    /// This public key, and its signature of the nonce.
    Nkey(String),
    Nothing,
}

/// `None` if no alias is meant. A known name with the wrong proof is an error, so that it reaches no auth callout.
pub(super) fn find<'a>(
    aliases: &'a [Alias],
    attempt: &Attempt<'_>,
) -> Result<Option<&'a Alias>, AuthError> {
    let options = attempt.options;
    let fields = [
        &options.user,
        &options.pass,
        &options.auth_token,
        &options.nkey,
    ];
    let is_named = |alias: &&Alias| match &alias.presented {
        Presented::Secret(SharedSecret::User { name, .. }) => *name == options.user,
        Presented::Nkey(key) => *key == options.nkey,
        Presented::Nothing => fields.iter().all(|field| field.is_empty()),
        Presented::Secret(SharedSecret::Token(_)) => false,
    };
    let Some(alias) = aliases.iter().find(is_named) else {
        let has_token = |alias: &&Alias| {
            matches!(&alias.presented, Presented::Secret(SharedSecret::Token(token))
                if !options.auth_token.is_empty() && attempt.same_password(token, &options.auth_token))
        };
        return Ok(aliases.iter().find(has_token));
    };
    match &alias.presented {
        Presented::Secret(SharedSecret::User { password, .. })
            if !attempt.same_password(password, &options.pass) =>
        {
            return Err(AuthError::Refused);
        }
        Presented::Nkey(key) => {
            nkey::verify_nonce(key, attempt.nonce, &options.sig).map_err(AuthError::Nonce)?;
        }
        _ => {}
    }
    Ok(Some(alias))
}
