//! How long a connection that logged in with an issuer's token may last.

use super::{AuthError, Authenticator, hash_of};
use crate::TokenGrant;
use crate::token::Issuer;

/// A session ends early by up to this fraction of the time that its token had left at login, so that clients whose tokens
/// expire together do not reconnect together. It is small because the client should have its next token by then: the
/// kubelet replaces the shortest tokens at 80% to 95% of their lifetime.
const EXPIRY_JITTER_DIVISOR: i64 = 20;
/// The most by which a session ends before its token expires.
const EXPIRY_JITTER_MAX_S: i64 = 60;
/// A session ends early by up to this fraction of the issuer's maximum session age.
const AGE_JITTER_DIVISOR: i64 = 5;

impl Authenticator {
    /// Checks that the grant's issuer is still trusted and still publishes the token's key, and sets the end of the session
    /// by that issuer's current options. The connection's deadline enforces that end.
    pub(super) fn confirm_token_grant(&self, grant: TokenGrant) -> Result<TokenGrant, AuthError> {
        let mut issuers = self.rules.token_issuers.iter();
        let issuer = issuers.find(|issuer| issuer_hash(issuer) == grant.issuer_hash);
        let issuer = issuer.filter(|it| !it.keys.get().has_withdrawn_key_of(&grant.token));
        // This closes the connection without an error, after which some clients would not reconnect.
        let issuer = issuer.ok_or(AuthError::UnknownUser)?;
        Ok(TokenGrant {
            ends_at_s: session_end_s(&grant, issuer),
            ..grant
        })
    }
}

pub(super) fn issuer_hash(issuer: &Issuer) -> u64 {
    hash_of((&issuer.name, &issuer.issuer, &issuer.audience))
}

fn session_end_s(grant: &TokenGrant, issuer: &Issuer) -> i64 {
    let with_jitter = |end_s: i64, jitter_max_s: i64| {
        end_s.saturating_sub_unsigned(grant.jitter % (jitter_max_s.unsigned_abs() + 1))
    };
    let expires_at_s = grant.token.expires_at_s;
    let remaining_s = expires_at_s.saturating_sub(grant.logged_in_at_s);
    let jitter_max_s = (remaining_s / EXPIRY_JITTER_DIVISOR).min(EXPIRY_JITTER_MAX_S);
    let by_expiry_s = with_jitter(expires_at_s, jitter_max_s);
    issuer.max_session_s.map_or(by_expiry_s, |age_s| {
        let aged_at_s = grant.logged_in_at_s.saturating_add(age_s);
        by_expiry_s.min(with_jitter(aged_at_s, age_s / AGE_JITTER_DIVISOR))
    })
}
