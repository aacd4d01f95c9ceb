//! Logins with the token of a trusted issuer.
//!
//! The token only selects a user: one of the configuration or, in operator mode, one that an account's JWT lists. That user
//! passes the same checks as with any other credential.

use std::sync::Arc;

use super::admission::{Context, Proof};
use super::callout::Verdict;
use super::claims::Origin;
use super::passwords::listed_claims;
use super::token_sessions::issuer_hash;
use super::{AuthError, Authenticator, Secret, User, hash_of};
use crate::jwt::{AccountClaims, PasswordUser};
use crate::token::{self, Issuer, Presented, Selector, Verified, is_jwt};
use crate::{Login, TokenGrant};

/// What a client's token is to this server.
pub(super) enum Offered<'a> {
    Nothing,
    /// It names no trusted issuer and audience, but may be a configured secret or meant for a callout service.
    Foreign(token::Error),
    /// It decides the login.
    Trusted(Presented<'a>, Vec<&'a Issuer>),
}

/// A user that a token matches.
enum Selected<'a> {
    Configured(&'a User),
    /// An account, and the user's key in its `password_users`.
    Listed(Arc<AccountClaims>, String),
}

impl Authenticator {
    pub(super) fn offered_token<'a>(&'a self, context: Context<'a>) -> Offered<'a> {
        let (options, trusted) = (context.attempt.options, &self.rules.token_issuers);
        // Beside a user JWT, a token is for the account's callout service.
        if trusted.is_empty() || !options.jwt.is_empty() || !is_jwt(&options.auth_token) {
            return Offered::Nothing;
        }
        let decoded = Presented::decode(&options.auth_token)
            .and_then(|token| Ok((token.issuers(trusted)?, token)));
        match decoded {
            Ok((issuers, token)) => Offered::Trusted(token, issuers),
            Err(error) => Offered::Foreign(error),
        }
    }

    /// Admits the one user that the token matches. `issuers` is not empty.
    pub(super) fn admit_token(
        &self,
        token: &Presented<'_>,
        issuers: &[&Issuer],
        context: Context<'_>,
    ) -> Result<Verdict, AuthError> {
        let attempt = context.attempt;
        let (mut matches, mut refusal) = (Vec::new(), None);
        for issuer in issuers {
            match token.verify(issuer, attempt.now_s) {
                Ok(verified) => {
                    refusal = Some(token::Error::NoUser(verified.subject()));
                    let users = self.matching_users(&verified, context);
                    let users = users.into_iter().take(2);
                    matches.extend(users.map(|user| (user, *issuer, verified.clone())));
                }
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        if let [(first, _, verified), (second, ..), ..] = matches.as_slice() {
            return Err(AuthError::Token(token::Error::Ambiguous {
                subject: verified.subject(),
                users: [first, second].map(Selected::label),
            }));
        }
        let Some((user, issuer, verified)) = matches.pop() else {
            return Err(refusal.map_or(AuthError::Refused, AuthError::Token));
        };
        let (account, name) = user.id();
        let options = attempt.options;
        let grant = TokenGrant {
            ends_at_s: verified.expires_at_s,
            token: verified,
            issuer_hash: issuer_hash(issuer),
            account: account.to_owned(),
            user: name.to_owned(),
            is_shared: !user.selector().is_some_and(Selector::names_subject),
            logged_in_at_s: attempt.now_s,
            jitter: hash_of((
                &options.auth_token,
                attempt.nonce,
                attempt.peer,
                attempt.now_s,
            )),
        };
        self.admit_selected(user, grant, context)
    }

    /// Admits a connected client again. The same user must still match.
    pub(super) fn readmit_token(
        &self,
        grant: &TokenGrant,
        context: Context<'_>,
    ) -> Result<Verdict, AuthError> {
        let user = match self.is_operator_mode() {
            true => {
                let account = context.accounts.account(&grant.account);
                let is_listed = |account: &Arc<AccountClaims>| {
                    let listed = account.body.password_users.get(&grant.user);
                    listed.is_some_and(|it| is_listed_for(account, (&grant.user, it), &grant.token))
                };
                let account = account.filter(is_listed);
                account.map(|account| Selected::Listed(account, grant.user.clone()))
            }
            false => {
                let user = self.user(&grant.user);
                let user = user.filter(|user| is_configured_for(user, &grant.token));
                user.map(Selected::Configured)
            }
        };
        // This closes the connection without an error, after which some clients would not reconnect.
        let user = user.ok_or(AuthError::UnknownUser)?;
        self.admit_selected(user, grant.clone(), context)
    }

    fn matching_users(&self, token: &Verified, context: Context<'_>) -> Vec<Selected<'_>> {
        if !self.is_operator_mode() {
            let users = self.rules.users.iter();
            let users = users.filter(|user| is_configured_for(user, token));
            return users.map(Selected::Configured).collect();
        }
        let mut found = Vec::new();
        for account in context.accounts.accounts() {
            for (key, listed) in &account.body.password_users {
                if is_listed_for(&account, (key, listed), token) {
                    found.push(Selected::Listed(Arc::clone(&account), key.clone()));
                }
            }
        }
        found
    }

    fn admit_selected(
        &self,
        user: Selected<'_>,
        grant: TokenGrant,
        context: Context<'_>,
    ) -> Result<Verdict, AuthError> {
        let grant = self.confirm_token_grant(grant)?;
        let with_grant = |login: Login| Login {
            token: Some(Arc::new(grant)),
            ..login
        };
        Ok(match user {
            Selected::Configured(user) => {
                let decided = user.candidate(Proof::Waived).admit(context).map(with_grant);
                self.delegate_configured(context.attempt, Some(&user.name), decided)
            }
            Selected::Listed(account, key) => {
                let user = listed_claims(&account, &key, &account.body.password_users[&key]);
                let (login, account) = self.verify_user(&user, Origin::Listed, context)?;
                self.delegate_verified(with_grant(login), Origin::Listed, account)
            }
        })
    }
}

impl Selected<'_> {
    /// The account and the user, as a [`Login`] names them.
    fn id(&self) -> (&str, &str) {
        match self {
            Selected::Configured(user) => (&user.account, &user.name),
            Selected::Listed(account, key) => (&account.subject, key),
        }
    }

    fn selector(&self) -> Option<&Selector> {
        match self {
            Selected::Configured(user) => match &user.secret {
                Secret::Token(selector) => Some(selector),
                Secret::Password(_) | Secret::Nkey => None,
            },
            Selected::Listed(account, key) => account.body.password_users[key].token.as_ref(),
        }
    }

    fn label(&self) -> String {
        match self {
            Selected::Configured(user) => user.name.clone(),
            Selected::Listed(account, key) => {
                format!("{}/{}", account.name, account.body.password_users[key].name)
            }
        }
    }
}

fn is_configured_for(user: &User, token: &Verified) -> bool {
    matches!(&user.secret, Secret::Token(selector) if selector.matches(token))
}

/// A revoked entry matches nothing, so that it makes no token ambiguous.
fn is_listed_for(
    account: &AccountClaims,
    (key, listed): (&str, &PasswordUser),
    token: &Verified,
) -> bool {
    let selector = listed.token.as_ref();
    selector.is_some_and(|it| it.matches(token)) && !account.is_revoked(key, listed.issued_at_s)
}
