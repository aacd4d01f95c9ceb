//! An account's revocation list. Pure.
//!
//! An entry stays until the last token of its key has expired. That time is recorded in a tag of the user's token, and after the
//! revocation in a tag of the account's. Beyond [`MAX_REVOCATIONS`] the oldest entries are merged into one that covers every key,
//! so the list is bounded and no revoked token ever becomes valid again.

use std::collections::BTreeMap;

use identity::jwt::{AccountClaims, UserClaims};
use identity::nkey::Kind;
use serde::{Deserialize, Serialize};

/// Keeps an account's token below half of the default maximum payload.
const MAX_REVOCATIONS: usize = 2048;
/// The prefix of the user token tag that records when the key's last token expires, in Unix seconds.
const LAST_END: &str = "weir-last-end:";
/// The prefix of the account tag that records when a revoked key's last token expires: `PREFIX USER:SECONDS`.
const REVOKED: &str = "weir-revoked:";
/// The tolerated clock skew.
pub(super) const CLOCK_SKEW_S: i64 = 3600;
const EVERY_KEY: &str = "*";
/// The revocation time for a suspended account. It is the maximum, so that tokens with a future issue time are revoked too.
const SUSPENDED: i64 = i64::MAX;

/// By user key: the issue time up to which tokens are revoked, and when the last of them expires, if ever.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RevocationList(BTreeMap<String, (i64, Option<i64>)>);

impl RevocationList {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn revoke(&mut self, key: &str, until_s: i64, end_s: Option<i64>) {
        let entry = self.0.entry(key.to_owned()).or_insert((until_s, end_s));
        *entry = (entry.0.max(until_s), later_end(entry.1, end_s));
    }

    pub(super) fn merge(&mut self, other: &RevocationList) {
        for (key, (until_s, end_s)) in &other.0 {
            self.revoke(key, *until_s, *end_s);
        }
    }

    /// The entries that revoke tokens which `other` does not.
    pub(super) fn beyond(&self, other: &RevocationList) -> RevocationList {
        let mut entries = self.0.clone();
        entries.retain(|key, (until_s, _)| other.cutoff(key) < Some(*until_s));
        RevocationList(entries)
    }

    pub(super) fn revoke_every_key(&mut self, until_s: i64) {
        self.revoke(EVERY_KEY, until_s, None);
    }

    /// The issue time up to which a key's tokens are revoked.
    pub(super) fn cutoff(&self, key: &str) -> Option<i64> {
        let of = |key| self.0.get(key).map(|(until_s, _)| *until_s);
        of(key).max(of(EVERY_KEY))
    }

    /// The issue time up to which tokens should be renewed. Once the list grows by another half of [`MAX_REVOCATIONS`],
    /// merging its oldest entries would revoke them.
    pub(super) fn renewal_cutoff(&self) -> Option<i64> {
        self.cutoff_leaving(MAX_REVOCATIONS / 2)
    }

    /// Adds the revocations of earlier claims, except for a suspension.
    pub(super) fn absorb(&mut self, claims: &AccountClaims) {
        let ends = claims.tags.iter().filter_map(|tag| {
            let (key, end_s) = tag.strip_prefix(REVOKED)?.split_once(':')?;
            Some((key.to_uppercase(), end_s.parse().ok()?))
        });
        let ends: BTreeMap<String, i64> = ends.collect();
        for (key, until_s) in &claims.body.revocations.0 {
            let is_revocation = match key.as_str() {
                EVERY_KEY => *until_s != SUSPENDED,
                key => Kind::User.is_public_key(key),
            };
            if is_revocation {
                self.revoke(key, *until_s, ends.get(key).copied());
            }
        }
    }

    /// Drops entries whose tokens have expired, and enforces the bound.
    pub(super) fn compact(&mut self, now_s: i64) {
        self.0.retain(|_, (_, end_s)| {
            end_s.is_none_or(|end_s| now_s <= end_s.saturating_add(CLOCK_SKEW_S))
        });
        if let Some(until_s) = self.cutoff_leaving(MAX_REVOCATIONS) {
            self.revoke_every_key(until_s);
        }
        let merged = self.cutoff(EVERY_KEY);
        self.0
            .retain(|key, (until_s, _)| key == EVERY_KEY || Some(*until_s) > merged);
    }

    /// Replaces the revocations in claims.
    pub(super) fn write(&self, claims: &mut AccountClaims, is_suspended: bool) {
        let mut entries = self.0.clone();
        if is_suspended {
            entries.insert(EVERY_KEY.to_owned(), (SUSPENDED, None));
        }
        claims.tags.retain(|tag| !tag.starts_with(REVOKED));
        claims.body.revocations.0.clear();
        for (key, (until_s, end_s)) in entries {
            let tag = end_s.map(|end_s| format!("{REVOKED}{}:{end_s}", key.to_lowercase()));
            claims.tags.extend(tag);
            claims.body.revocations.0.insert(key, until_s);
        }
    }

    /// The earliest cutoff that leaves at most `count` later entries. `None` if the list has no more than `count`.
    fn cutoff_leaving(&self, count: usize) -> Option<i64> {
        let index = self.0.len().checked_sub(count + 1)?;
        let mut times: Vec<i64> = self.0.values().map(|(until_s, _)| *until_s).collect();
        Some(*times.select_nth_unstable(index).1)
    }
}

/// The later of two expiry times, where `None` is never.
pub(super) fn later_end(one: Option<i64>, other: Option<i64>) -> Option<i64> {
    one.zip(other).map(|(one, other)| one.max(other))
}

/// Tags a token with the latest expiry among its key's tokens: its own, or `earlier_s` of a previous token.
pub(super) fn note_last_end(claims: &mut UserClaims, earlier_s: Option<i64>) {
    if let Some(last_s) = later_end(claims.expires_at_s, earlier_s) {
        claims.tags.push(format!("{LAST_END}{last_s}"));
    }
}

/// When the last token of a key expires. `None` if one never expires, or if the time is unknown.
pub(super) fn last_end(claims: &UserClaims) -> Option<i64> {
    let mut tags = claims.tags.iter();
    tags.find_map(|tag| tag.strip_prefix(LAST_END)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use identity::nkey::KeyPair;

    use super::*;

    #[test]
    fn a_revocation_goes_when_the_last_token_has_expired() {
        let key = |number| KeyPair::from_entropy(Kind::User, [number; 32]).public_key();
        let mut list = RevocationList::default();
        list.revoke(&key(1), 100, Some(200));
        list.revoke(&key(2), 100, None);
        let mut claims = AccountClaims::new("A");
        list.write(&mut claims, true);
        let cutoffs = |now_s| {
            let mut list = RevocationList::default();
            list.absorb(&claims);
            list.compact(now_s);
            [1, 2].map(|number| list.cutoff(&key(number)))
        };
        assert_eq!(cutoffs(200 + CLOCK_SKEW_S), [Some(100), Some(100)]);
        assert_eq!(cutoffs(201 + CLOCK_SKEW_S), [None, Some(100)]);
    }

    #[test]
    fn the_list_is_bounded_and_revives_nothing() {
        let mut list = RevocationList::default();
        let times = 0..3 * MAX_REVOCATIONS as i64;
        for time in times.clone() {
            list.revoke(&format!("U{time:055}"), time, Some(1 << 32));
        }
        list.compact(0);
        let mut claims = AccountClaims::new("A");
        list.write(&mut claims, false);
        assert_eq!(claims.body.revocations.0.len(), MAX_REVOCATIONS + 1);
        for time in times {
            assert!(claims.is_revoked(&format!("U{time:055}"), time));
        }
        assert!(list.renewal_cutoff() > list.cutoff("live"));
        let compacted = list.clone();
        list.compact(0);
        assert_eq!(list, compacted);
    }

    #[test]
    fn a_token_records_the_latest_expiry_of_its_key() {
        let last = |expires_at_s, earlier_s| {
            let mut claims = UserClaims::new("U");
            claims.expires_at_s = expires_at_s;
            note_last_end(&mut claims, earlier_s);
            last_end(&claims)
        };
        assert_eq!(last(Some(5), Some(3)), Some(5));
        assert_eq!(last(Some(5), Some(9)), Some(9));
        assert_eq!(last(Some(5), None), None);
        assert_eq!(last(None, Some(9)), None);
    }
}
