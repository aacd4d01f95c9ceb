//! Users that log in with an issuer's token. Pure.
//!
//! Such a user has a JWT whose seed is discarded. The account's JWT lists the user's claims and token selector among the password
//! users, so it is revoked like any other user. A tag in the user's JWT identifies the selector.

use api::{Reason, ResourceId};
use identity::jwt::UserClaims;
use identity::token::Selector;
use sha2::{Digest, Sha256};

use super::Registry;
use super::ledger::Ledger;
use super::rotation::Stored;
use crate::status::Verdict;
use crate::token_login::UserTokens;

const TAG_PREFIX: &str = "weir-token:";

pub(super) fn tag(selector: &Selector) -> String {
    // Serializing plain data cannot fail.
    let digest = Sha256::digest(serde_json::to_vec(selector).unwrap_or_default());
    format!(
        "{TAG_PREFIX}{}",
        data_encoding::HEXLOWER.encode(&digest[..16])
    )
}

pub(super) fn tag_of(jwt: &UserClaims) -> Option<&String> {
    jwt.tags.iter().find(|tag| tag.starts_with(TAG_PREFIX))
}

/// Discards the current key if its token selector differs from the User's. That disconnects the key's clients.
pub(super) fn replace(
    ledger: &mut Ledger,
    id: &ResourceId,
    desired: Option<&Selector>,
    stored: Stored<'_>,
    now_s: i64,
) {
    if let Stored::Token(jwt) = stored
        && ledger.current(id).is_some()
        && tag_of(jwt) != desired.map(tag).as_ref()
    {
        match tag_of(jwt) {
            Some(_) => ledger.revoke(id, now_s),
            None => ledger.release(id, now_s),
        }
    }
}

/// The verdict for a User whose tokens cannot be accepted, if any.
pub(super) fn obstacle(
    registry: Registry<'_>,
    ledger: &Ledger,
    id: &ResourceId,
    tokens: &UserTokens,
) -> Option<Verdict> {
    if let Err(why) = &tokens.audience {
        return Some(Verdict::stalled(Reason::IssuerNotTrusted, why));
    }
    // A second entry for the same tokens would make logins ambiguous, so the User that is already listed keeps them.
    let is_own = |key: &str| ledger.grants(id).iter().any(|grant| grant.key == key);
    let rival = registry.ledgers.cached().into_iter().find_map(|other| {
        let mut users = other.passwords.with_selector(&tokens.selector);
        users.find_map(|(key, name)| (!is_own(key)).then(|| name.to_owned()))
    })?;
    let message = format!(
        "User {rival} already accepts the same tokens; delete one of the two, or give it another ServiceAccount or other claims"
    );
    Some(Verdict::retrying(Reason::TokenAmbiguous, &message))
}
