//! Users that log in with a username and a password. Pure.
//!
//! Such a user has ordinary credentials. Its password is their seed, and the account's JWT lists their claims, since the client
//! presents none. An entry leaves that list only when it is revoked or has expired, so the revocation list alone decides.

use std::collections::BTreeMap;

use identity::Creds;
use identity::jwt::{AccountClaims, PasswordUser, UserClaims};
use identity::token::Selector;
use serde::{Deserialize, Serialize};

use super::revocations::{CLOCK_SKEW_S, RevocationList};
use super::users::account_of;
use crate::keys::Secret;

/// Marks the token of a user whose seed is used as a password.
pub(super) const TAG: &str = "weir-password";
/// The encoded size beyond which an account's list accepts no new User.
const MAX_BYTES: usize = 256 * 1024;
/// The size limit for rotations of Users that are already listed.
/// Even with a full revocation list, the account's JWT stays below the default maximum payload.
const MAX_BYTES_WITH_OVERLAPS: usize = 320 * 1024;
/// The size of a public key in JSON, including punctuation.
const KEY_BYTES: usize = 60;

/// The username and password with which a client logs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Password {
    pub username: String,
    pub password: Secret,
}

impl Password {
    /// Extracts the login from a credentials file. `None` unless it belongs to a User with `authMethod: Password`.
    pub fn of(creds: &str) -> Option<Password> {
        let Creds { jwt, key } = Creds::parse(creds).ok()?;
        let token = UserClaims::decode(&jwt).ok().filter(is_password)?;
        Some(Password {
            username: account_of(&token).to_owned(),
            password: Secret::new(key.seed()),
        })
    }
}

pub(super) fn is_password(token: &UserClaims) -> bool {
    token.tags.iter().any(|tag| tag == TAG)
}

/// An account's password users, and those that log in with an issuer's token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PasswordList {
    /// The users by public key.
    users: BTreeMap<String, PasswordUser>,
    /// Whether the brokers have yet to confirm an entry.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) pending: bool,
}

impl PasswordList {
    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty() && !self.pending
    }

    pub(super) fn bytes(&self) -> usize {
        self.users.values().map(bytes).sum()
    }

    /// Whether a token's entry fits. `earlier` are the keys that its User already has.
    pub(super) fn has_capacity(
        &self,
        token: &UserClaims,
        selector: Option<&Selector>,
        earlier: &[&str],
    ) -> bool {
        let limit = match earlier.iter().any(|key| self.users.contains_key(*key)) {
            true => MAX_BYTES_WITH_OVERLAPS,
            false => MAX_BYTES,
        };
        let replaced = self.users.get(&token.subject).map_or(0, bytes);
        self.bytes() - replaced + bytes(&entry(token, selector)) <= limit
    }

    /// Lists a token. It must have been signed by the operator and match its User's spec.
    pub(super) fn insert(&mut self, token: &UserClaims, selector: Option<&Selector>) {
        let entry = entry(token, selector);
        if self.users.get(&token.subject) != Some(&entry) {
            self.users.insert(token.subject.clone(), entry);
            self.pending = true;
        }
    }

    pub(super) fn has_selector(&self, key: &str) -> bool {
        self.users.get(key).is_some_and(|user| user.token.is_some())
    }

    /// The keys and names of the users with exactly this selector.
    pub(super) fn with_selector<'a>(
        &'a self,
        selector: &'a Selector,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let users = self.users.iter();
        let users = users.filter(move |(_, user)| user.token.as_ref() == Some(selector));
        users.map(|(key, user)| (key.as_str(), user.name.as_str()))
    }

    /// Adds the entries that only the brokers have, as after the loss of a ledger.
    /// Never pass claims that a tenant could have written.
    pub(super) fn absorb(&mut self, served: &AccountClaims) {
        for (key, user) in &served.body.password_users {
            self.users
                .entry(key.clone())
                .or_insert_with(|| user.clone());
        }
    }

    /// Drops the entries that are revoked or expired.
    pub(super) fn prune(&mut self, revocations: &RevocationList, now_s: i64) {
        self.users.retain(|key, user| {
            let is_over = |end_s: i64| now_s > end_s.saturating_add(CLOCK_SKEW_S);
            revocations.cutoff(key) < Some(user.issued_at_s)
                && !user.expires_at_s.is_some_and(is_over)
        });
    }

    pub(super) fn write(&self, claims: &mut AccountClaims) {
        claims.body.password_users.clone_from(&self.users);
    }
}

fn entry(token: &UserClaims, selector: Option<&Selector>) -> PasswordUser {
    PasswordUser {
        name: token.name.clone(),
        namespace: identity::jwt::namespace_of(&token.tags).map(str::to_owned),
        issued_at_s: token.issued_at_s,
        expires_at_s: token.expires_at_s,
        token: selector.cloned(),
        limits: token.body.limits.clone(),
    }
}

fn bytes(user: &PasswordUser) -> usize {
    // Serializing plain data cannot fail.
    KEY_BYTES + serde_json::to_vec(user).unwrap_or_default().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_takes_rotations_but_no_new_user() {
        let token = |number: usize| UserClaims::new(&format!("U{number:055}"));
        let mut list = PasswordList::default();
        let each = bytes(&entry(&token(0), None));
        let count = MAX_BYTES / each;
        for number in 0..count {
            list.insert(&token(number), None);
        }
        assert!(!list.has_capacity(&token(count), None, &[]));
        assert!(list.has_capacity(&token(count), None, &[&token(0).subject]));
        let mut revocations = RevocationList::default();
        revocations.revoke(&token(0).subject, 0, None);
        list.prune(&revocations, 0);
        assert!(list.has_capacity(&token(count), None, &[]));
    }
}
