//! Users that the configuration names.

use super::admission::{Candidate, Proof};
use super::{
    ANYBODY, Attempt, AuthError, Authenticator, ConnectionKind, GLOBAL_ACCOUNT, Secret,
    SharedSecret, User,
};
use crate::{DistinguishedName, Login};

impl Authenticator {
    /// The configured user that a client claims to be.
    pub(super) fn configured_candidate<'a>(
        &'a self,
        attempt: &Attempt<'a>,
    ) -> Result<Candidate<'a>, AuthError> {
        let options = attempt.options;
        if let Some(user) = self.anonymous_user(attempt) {
            let mut candidate = user.candidate(match &user.secret {
                // As in nats-server, a user with a hashed password always has to present it.
                Secret::Password(hash) if is_bcrypt(hash) => Proof::Failed(AuthError::Refused),
                _ => Proof::Waived,
            });
            candidate.login.is_anonymous = user.name == ANYBODY;
            return Ok(candidate);
        }
        if !options.nkey.is_empty() && self.rules.users.iter().any(is_nkey) {
            let user = self.user(&options.nkey).filter(|user| is_nkey(user));
            let user = user.ok_or(AuthError::UnknownUser)?;
            // Anybody may be the `no_auth_user`, also by its name.
            let is_open = self.no_auth_user(attempt.kind) == Some(&user.name);
            return Ok(user.candidate(match is_open {
                true => Proof::Waived,
                false => Proof::Signature(&user.name),
            }));
        }
        let has_named_users = self.rules.users.iter().any(|user| !is_nkey(user));
        if has_named_users && self.maps_certificates(attempt.kind) {
            let user = self.certified_user(attempt).ok_or(AuthError::Refused)?;
            // A user that also has a password needs both.
            return Ok(user.candidate(user.password_proof(&options.pass)));
        }
        if has_named_users && !options.user.is_empty() {
            let user = self.user(&options.user).ok_or(AuthError::UnknownUser)?;
            return Ok(user.candidate(match self.needs_certificate(user, attempt) {
                true => Proof::Failed(AuthError::Refused),
                false => user.password_proof(&options.pass),
            }));
        }
        Ok(self.shared_candidate(attempt))
    }

    /// The user that the client's certificate names: by one of its names, or by its subject in
    /// whatever notation.
    fn certified_user(&self, attempt: &Attempt<'_>) -> Option<&User> {
        let may_be = |user: &&User| !is_nkey(user) && user.allows(attempt.kind);
        let mut names = attempt.certificate_names.iter();
        let named = names.find_map(|name| self.user(name).filter(may_be));
        named.or_else(|| {
            let subject = attempt.certificate_subject?;
            let users = self.rules.users.iter().filter(may_be);
            let subjects: Vec<(&User, DistinguishedName)> = users
                .filter_map(|user| Some((user, DistinguishedName::parse(&user.name)?)))
                .collect();
            let equal = subjects.iter().find(|(_, name)| name == subject);
            let found = equal.or_else(|| {
                let reordered =
                    |(_, name): &&(&User, DistinguishedName)| name.has_parts_of(subject);
                subjects.iter().find(reordered)
            });
            found.map(|(user, _)| *user)
        })
    }

    /// A user without a password, where certificates tell users on another port, is not known by
    /// its name alone.
    fn needs_certificate(&self, user: &User, attempt: &Attempt<'_>) -> bool {
        let mut mapped = ConnectionKind::ALL
            .into_iter()
            .filter(|kind| *kind != ConnectionKind::InProcess && !self.has_leaf_users(*kind))
            .filter(|kind| self.maps_certificates(*kind) && user.allows(*kind));
        user.secret == Secret::Password(String::new())
            && self.no_auth_user(attempt.kind) != Some(&user.name)
            && mapped.next().is_some()
    }

    /// The user that the credentials name, whether or not they are good.
    pub(super) fn named_user(&self, attempt: &Attempt<'_>) -> Option<&str> {
        let options = attempt.options;
        let named = self.anonymous_user(attempt).or_else(|| {
            let by_key = self.user(&options.nkey).filter(|user| is_nkey(user));
            by_key.or_else(|| match self.maps_certificates(attempt.kind) {
                true => self.certified_user(attempt),
                false => self.user(&options.user).filter(|user| !is_nkey(user)),
            })
        });
        let shared = match self.shared(attempt.kind) {
            Some(SharedSecret::User { name, .. }) if *name == options.user => Some(name.as_str()),
            _ => None,
        };
        named.map(|user| user.name.as_str()).or(shared)
    }

    fn shared_candidate<'a>(&'a self, attempt: &Attempt<'a>) -> Candidate<'a> {
        let options = attempt.options;
        let proof = match self.shared(attempt.kind) {
            // A reload that replaces a user by a token has removed that user.
            Some(SharedSecret::Token(token))
                if !token.is_empty()
                    && options.auth_token.is_empty()
                    && !options.user.is_empty() =>
            {
                Proof::Failed(AuthError::UnknownUser)
            }
            Some(SharedSecret::Token(token)) => Proof::Secret {
                configured: token,
                presented: &options.auth_token,
            },
            Some(SharedSecret::User { name, password }) if *name == options.user => Proof::Secret {
                configured: password,
                presented: &options.pass,
            },
            _ if options.user.is_empty() => Proof::Failed(AuthError::Refused),
            _ => Proof::Failed(AuthError::UnknownUser),
        };
        let is_token = matches!(self.shared(attempt.kind), Some(SharedSecret::Token(_)));
        Candidate {
            login: Login {
                is_anonymous: is_token,
                ..Login::unrestricted(GLOBAL_ACCOUNT, &options.user)
            },
            connection_kinds: None,
            proxy_required: self.rules.proxy_required,
            proof,
            is_revoked: false,
            restrictions: None,
        }
    }

    /// The user of a client that presents nothing. Where certificates tell users, only one with a
    /// key stands for all others.
    fn anonymous_user(&self, attempt: &Attempt<'_>) -> Option<&User> {
        let options = attempt.options;
        let presented = [&options.user, &options.pass, &options.auth_token];
        if presented.iter().any(|field| !field.is_empty()) {
            return None;
        }
        let user = self.user(self.no_auth_user(attempt.kind)?)?;
        let may_be = match user.secret {
            Secret::Nkey => options.nkey.is_empty(),
            Secret::Token(_) => false,
            // A key is of interest only where some users have one.
            Secret::Password(_) => {
                !self.maps_certificates(attempt.kind)
                    && (options.nkey.is_empty() || !self.rules.users.iter().any(is_nkey))
            }
        };
        may_be.then_some(user)
    }

    /// A user of the configuration.
    pub fn user(&self, name: &str) -> Option<&User> {
        Some(&self.rules.users[*self.by_name.get(name)?])
    }
}

impl User {
    pub(super) fn candidate<'a>(&self, proof: Proof<'a>) -> Candidate<'a> {
        let kinds = &self.allowed_connections;
        Candidate {
            login: Login {
                permissions: self.permissions.clone(),
                limits: crate::Limits {
                    rates: self.rates,
                    ..crate::Limits::default()
                },
                nkey: is_nkey(self).then(|| self.name.clone()),
                ..Login::unrestricted(&self.account, &self.name)
            },
            connection_kinds: (!kinds.is_empty()).then(|| kinds.clone()),
            proxy_required: self.proxy_required,
            proof,
            is_revoked: false,
            restrictions: None,
        }
    }

    pub(super) fn password_proof<'a>(&'a self, presented: &'a str) -> Proof<'a> {
        match &self.secret {
            Secret::Password(configured) => Proof::Secret {
                configured,
                presented,
            },
            Secret::Nkey | Secret::Token(_) => Proof::Failed(AuthError::Refused),
        }
    }

    fn allows(&self, kind: ConnectionKind) -> bool {
        let allowed = &self.allowed_connections;
        allowed.is_empty() || allowed.contains(&kind)
    }
}

pub(super) fn is_nkey(user: &User) -> bool {
    user.secret == Secret::Nkey
}

/// Compares with a configured password, which may be a hash by bcrypt: then it takes tens of
/// milliseconds.
pub fn same_password(configured: &str, presented: &str) -> bool {
    if is_bcrypt(configured) {
        return bcrypt::verify(presented, configured).unwrap_or(false);
    }
    // Every byte is looked at, so that the time taken tells nothing but the length.
    configured.len() == presented.len()
        && configured
            .bytes()
            .zip(presented.bytes())
            .fold(0, |all, (a, b)| all | (a ^ b))
            == 0
}

/// Whether a configured password is a hash by bcrypt.
pub fn is_bcrypt(password: &str) -> bool {
    let [b'$', b'2', version, b'$', tens, ones, b'$', ..] = password.as_bytes() else {
        return false;
    };
    b"abxy".contains(version) && tens.is_ascii_digit() && ones.is_ascii_digit()
}
