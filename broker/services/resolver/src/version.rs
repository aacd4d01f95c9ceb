//! The versions of an account, and their order. A version is a JWT or a deletion; the newest one is in effect.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use identity::Authenticator;
use identity::jwt::{AccountClaims, GenericClaims};
use sha2::{Digest, Sha256};

/// The SHA-256 hash of a token, or the XOR of several hashes.
pub type TokenHash = [u8; 32];

/// The time in which the full resolvers handle a deletion that a cache received too.
pub const DELETION_GRACE: Duration = Duration::from_secs(2);

/// Marks a deletion that a cache received from a user. The full resolvers may have refused it, so it is in effect but is
/// neither stored nor sent on. A deletion from another server replaces it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Provisional {
    /// The issue time of the JWT that it deleted. An older one never returns.
    pub replaced_at_s: i64,
}

/// One verified version of an account.
#[derive(Clone)]
pub struct Version {
    pub account: String,
    /// The account's JWT, or the signed request that deleted it.
    pub text: Arc<str>,
    /// `None` for a deletion.
    pub claims: Option<Arc<AccountClaims>>,
    pub hash: TokenHash,
    pub since: SystemTime,
    /// Whether the resolver's directory is known to hold this version.
    pub is_saved: bool,
    pub issued_at_s: i64,
    pub provisional: Option<Provisional>,
}

impl Version {
    /// The version for a JWT whose claims have been verified.
    pub fn new(text: &str, claims: AccountClaims) -> Version {
        Version {
            account: claims.subject.clone(),
            text: text.into(),
            issued_at_s: claims.issued_at_s,
            claims: Some(Arc::new(claims)),
            hash: token_hash(text),
            since: SystemTime::now(),
            is_saved: false,
            provisional: None,
        }
    }

    /// Verifies an account JWT.
    pub fn of_jwt(text: &str, rules: &Authenticator, now_s: i64) -> anyhow::Result<Version> {
        let text = text.trim();
        Ok(Version::new(text, rules.verify_account(text, now_s)?))
    }

    /// Verifies a request to delete accounts, and returns a version for each. The request's expiry is not checked: it
    /// limits when the request may be made, not how long the accounts stay deleted.
    pub fn of_deletion(
        text: &str,
        rules: &Authenticator,
        system_account: Option<&str>,
        now_s: i64,
    ) -> anyhow::Result<Vec<Version>> {
        let request = GenericClaims::decode(text)?;
        if request.subject != request.issuer {
            bail!("not self signed");
        }
        if !rules.is_trusted(&request.issuer) {
            bail!("not trusted");
        }
        if request.not_before_s.is_some_and(|start| now_s < start) {
            bail!("delete claim is not yet valid");
        }
        let accounts = request.body.strings("accounts");
        let accounts = accounts
            .filter(|names| names.iter().all(|name| is_account(name)))
            .context("malformed request")?;
        if system_account.is_some_and(|system| accounts.iter().any(|name| name == system)) {
            bail!("not allowed to delete system account");
        }
        let hash = token_hash(text);
        let text: Arc<str> = text.into();
        let deletion = |account| Version {
            account,
            text: text.clone(),
            claims: None,
            hash,
            since: SystemTime::now(),
            is_saved: false,
            issued_at_s: request.issued_at_s,
            provisional: None,
        };
        Ok(accounts.into_iter().map(deletion).collect())
    }

    pub fn is_deletion(&self) -> bool {
        self.claims.is_none()
    }

    /// Whether servers store and exchange this version.
    pub fn is_final(&self) -> bool {
        self.provisional.is_none()
    }

    /// Whether this is a provisional deletion, and `other` is a final deletion of the same JWT.
    pub fn is_confirmed_by(&self, other: &Version) -> bool {
        self.provisional.is_some_and(|provisional| {
            other.is_deletion()
                && other.is_final()
                && provisional.replaced_at_s <= other.issued_at_s
        })
    }

    /// Whether this is a provisional deletion that a full resolver did not take, because it still sent `jwt` for a request
    /// at `requested_at`.
    pub fn is_refuted_by(&self, jwt: &Version, requested_at: SystemTime) -> bool {
        self.provisional.is_some_and(|provisional| {
            provisional.replaced_at_s <= jwt.issued_at_s
                && self.since + DELETION_GRACE <= requested_at
        })
    }

    /// Whether this is a JWT that has not expired.
    pub fn is_live(&self, now_s: i64) -> bool {
        let claims = self.claims.as_ref();
        claims.is_some_and(|claims| claims.expires_at_s.is_none_or(|end| now_s < end))
    }

    /// Whether this version is newer than `other`. Within one second, deletions follow JWTs and are ordered by their
    /// hashes, so that all servers agree. JWTs of the same second have no order.
    pub fn supersedes(&self, other: &Version) -> bool {
        let rank = |version: &Version| {
            let deletion = version.is_deletion().then_some(version.hash);
            (version.issued_at_s, deletion)
        };
        rank(self) > rank(other)
    }
}

pub fn token_hash(text: &str) -> TokenHash {
    Sha256::digest(text).into()
}

/// A hash that is equal for equal sets of versions. Over JWTs alone it is the hash that nats-server computes.
pub fn hash_of<'a>(versions: impl Iterator<Item = &'a Version>) -> TokenHash {
    let mut sum = TokenHash::default();
    for version in versions {
        // The hashes of accounts that one request deleted would cancel each other.
        let hash: TokenHash = match version.is_deletion() {
            true => Sha256::digest([version.account.as_bytes(), &version.hash[..]].concat()).into(),
            false => version.hash,
        };
        for (sum, byte) in sum.iter_mut().zip(hash) {
            *sum ^= byte;
        }
    }
    sum
}

pub fn is_account(key: &str) -> bool {
    identity::nkey::Kind::Account.is_public_key(key)
}
