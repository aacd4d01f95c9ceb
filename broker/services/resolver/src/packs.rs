//! The messages in which servers exchange versions: lines of `<account>|<JWT>` or `deleted|<request>`.
//!
//! Release 0.4.0 skips a deletion, as it skips every token that is not an account JWT.

use std::collections::{BTreeSet, HashSet};
use std::time::SystemTime;

use identity::jwt::AccountClaims;
use pki::now_s;

use crate::Resolver;
use crate::version::{TokenHash, Version, hash_of, token_hash};

const DELETION_LABEL: &str = "deleted";
/// nats-server labels a deletion with this and the account.
const TOMBSTONE_PREFIX: char = '-';
/// A longer line is sent alone.
const MAX_PACK_BYTES: usize = 512 * 1024;

/// Splits versions into messages of bounded size. A request that deleted several accounts is sent once.
pub fn packs_of(versions: &[Version]) -> Vec<String> {
    let mut included = BTreeSet::new();
    let mut packs: Vec<String> = Vec::new();
    for version in versions {
        if !included.insert(version.hash) {
            continue;
        }
        let label = match version.is_deletion() {
            true => DELETION_LABEL,
            false => version.account.as_str(),
        };
        let line = format!("{label}|{}\n", version.text);
        match packs.last_mut() {
            Some(pack) if pack.len() + line.len() <= MAX_PACK_BYTES => pack.push_str(&line),
            _ => packs.push(line),
        }
    }
    packs
}

impl Resolver {
    /// A hash of all final versions, equal on servers that agree.
    pub(crate) fn hash(&self) -> TokenHash {
        hash_of(self.versions.read().values().filter(|it| it.is_final()))
    }

    pub(crate) fn packs(&self) -> Vec<String> {
        packs_of(&self.select(Version::is_final))
    }

    /// Merges a pack from another server.
    pub(crate) fn merge(&self, pack: &str) {
        self.merge_with(pack, |jwt| self.accept(jwt));
    }

    /// Merges a pack that a full resolver sent for a request at `requested_at`.
    pub(crate) fn merge_from_full(&self, pack: &str, requested_at: SystemTime) {
        self.merge_with(pack, |jwt| self.accept_from_full(jwt, requested_at));
    }

    fn merge_with(&self, pack: &str, accept: impl Fn(Version) -> anyhow::Result<()>) {
        let known = self.final_hashes();
        for (label, token) in pack.lines().filter_map(|line| line.split_once('|')) {
            let token = token.trim();
            // Most of a pack is known, and verifying it again would delay the pushes behind it.
            if known.contains(&token_hash(token)) {
                continue;
            }
            let merged = match label == DELETION_LABEL || label.starts_with(TOMBSTONE_PREFIX) {
                true => self.merge_deletion(token),
                false => self.verify_merged(token).and_then(&accept),
            };
            if let Err(error) = merged {
                tracing::debug!("ignoring an account version from another server: {error:#}");
            }
        }
    }

    fn final_hashes(&self) -> HashSet<TokenHash> {
        let versions = self.versions.read();
        let finals = versions.values().filter(|version| version.is_final());
        finals.map(|version| version.hash).collect()
    }

    /// A JWT that has expired still replaces an older one, which would otherwise keep its account open.
    fn verify_merged(&self, text: &str) -> anyhow::Result<Version> {
        let claims = AccountClaims::decode(text)?;
        let checked_at_s = match claims.expires_at_s {
            Some(end_s) if self.jwt(&claims.subject).is_some() => {
                now_s().min(end_s.saturating_sub(1))
            }
            _ => now_s(),
        };
        let claims = self.rules.load().accept_account(claims, checked_at_s)?;
        Ok(Version::new(text, claims))
    }
}
