//! The checks that every login passes.
//!
//! Each source of users (the configuration, a presented JWT, a callout response) only describes a
//! [`Candidate`]. [`Candidate::admit`] is the one place that turns it into a [`Login`].

use super::time_and_place::end_of_stay;
use super::{AccountLookup, Attempt, AuthError, ConnectionKind};
use crate::jwt::UserLimits;
use crate::{Login, nkey};

/// A login attempt and what is needed to verify it.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub attempt: &'a Attempt<'a>,
    pub accounts: &'a dyn AccountLookup,
    /// A trusted proxy signed the connection's nonce.
    pub is_proxied: bool,
    /// The user has to list this connection type.
    pub requires_listed_kind: bool,
}

/// The user that a client claims to be, and the conditions for being admitted as that user.
pub(super) struct Candidate<'a> {
    pub login: Login,
    /// `None` allows every connection type.
    pub connection_kinds: Option<Vec<ConnectionKind>>,
    pub proxy_required: bool,
    pub proof: Proof<'a>,
    pub is_revoked: bool,
    /// Source networks and times of day, which only JWTs restrict.
    pub restrictions: Option<UserLimits>,
}

/// How a client proves its identity.
pub(super) enum Proof<'a> {
    /// Nothing more is needed: a bearer JWT, a user's seed, a callout response or the `no_auth_user`.
    Waived,
    /// A password or token; the configured one may be a bcrypt hash.
    Secret {
        configured: &'a str,
        presented: &'a str,
    },
    /// A signature of the nonce by this public key.
    Signature(&'a str),
    /// The credentials cannot be right, for this reason.
    Failed(AuthError),
}

impl Candidate<'_> {
    pub fn admit(self, context: Context<'_>) -> Result<Login, AuthError> {
        let attempt = context.attempt;
        let mut login = self.login;
        let is_kind_allowed = match self.connection_kinds {
            Some(kinds) => kinds.contains(&attempt.kind),
            None => !context.requires_listed_kind,
        };
        if !is_kind_allowed {
            return Err(AuthError::ConnectionKind(attempt.kind));
        }
        if self.proxy_required && !context.is_proxied {
            return Err(AuthError::ProxyRequired);
        }
        self.proof.verify(attempt)?;
        if self.is_revoked {
            return Err(AuthError::UserRevoked {
                user: login.user,
                account: login.account,
            });
        }
        if let Some(restrictions) = &self.restrictions {
            let end_s = end_of_stay(restrictions, attempt, context.accounts)?;
            login.expires_at_s = login.expires_at_s.into_iter().chain(end_s).min();
        }
        Ok(login)
    }
}

impl Proof<'_> {
    fn verify(self, attempt: &Attempt<'_>) -> Result<(), AuthError> {
        match self {
            Proof::Waived => Ok(()),
            Proof::Secret {
                configured,
                presented,
            } => match attempt.same_password(configured, presented) {
                true => Ok(()),
                false => Err(AuthError::Refused),
            },
            Proof::Signature(key) => nkey::verify_nonce(key, attempt.nonce, &attempt.options.sig)
                .map_err(AuthError::Nonce),
            Proof::Failed(error) => Err(error),
        }
    }
}
