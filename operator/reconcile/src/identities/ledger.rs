//! The record of an account's credentials: which are valid, for which User, and which are revoked. Pure.
//!
//! The ledger is stored with the cluster's keys, so a revocation depends on no seed, Secret or resource that a tenant can delete.

use std::collections::BTreeMap;

use api::{Kind, ResourceId};
use identity::jwt::UserClaims;
use serde::{Deserialize, Serialize};

use super::passwords::PasswordList;
use super::permissions::fingerprint;
use super::quota::Overuse;
use super::revocations::{RevocationList, last_end, later_end};
use crate::grants::Targets;

/// The version of a ledger in which a User has `grants`. A release that ignores that field would issue unrestricted
/// credentials, so it must refuse such a ledger.
const FORMAT_VERSION: u64 = 2;
/// The version of every other ledger.
const VERSION_WITHOUT_TARGETS: u64 = 1;
/// The size limit of the holders. Together with the revocation list, they must fit into a Kubernetes Secret.
const MAX_HOLDER_BYTES: usize = 800 * 1024;
/// Upper bounds of encoded sizes, without the User's name.
const HOLDER_BYTES: usize = 48;
const GRANT_BYTES: usize = 144;
/// How many replaced credentials of one User can be valid at the same time. A further rotation revokes the oldest.
const MAX_OVERLAPS: usize = 4;
/// How many moves of an account can be reverted.
const MAX_FORMER_ACCOUNTS: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// The Kubernetes namespace in which the ledger was stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    /// The Account, as `namespace/name`.
    account: Option<String>,
    /// The Accounts that had the key before, latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    former_accounts: Vec<String>,
    /// When the Account was first found to be gone. Unset again once an Account has the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unclaimed_since_s: Option<i64>,
    /// The Users, by `namespace/name`.
    holders: BTreeMap<String, Holder>,
    pub(super) revocations: RevocationList,
    /// Usage that exceeds the account's limits. It counts against the namespace's quota and the cluster's storage instead of those limits.
    pub(super) overuse: Overuse,
    #[serde(skip_serializing_if = "PasswordList::is_empty")]
    pub(super) passwords: PasswordList,
}

/// A User that has or had credentials.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Holder {
    /// The User's credentials, oldest first. All but the last have been replaced and are in their rotation overlap.
    pub(super) grants: Vec<Grant>,
    /// Whether the latest credentials outlive the User.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) retain: bool,
    /// Whether the brokers have yet to confirm a revocation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pending: bool,
    /// For a User with `spec.grants`: the targets that none of its tokens exceeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) targets: Option<Targets>,
}

/// The tokens that were issued for one key, up to an issue time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Grant {
    pub(super) key: String,
    #[serde(rename = "iat")]
    pub(super) issued_s: i64,
    /// When the last of the tokens expires, if ever.
    #[serde(rename = "exp", default, skip_serializing_if = "Option::is_none")]
    pub(super) end_s: Option<i64>,
    /// The fingerprint of permissions that none of the tokens exceeds.
    #[serde(rename = "perm")]
    pub(super) permissions: String,
    /// When the rotation overlap ends. Set once the tokens are replaced.
    #[serde(rename = "due", default, skip_serializing_if = "Option::is_none")]
    due_s: Option<i64>,
}

#[derive(Serialize)]
struct Versioned<'a> {
    version: u64,
    #[serde(flatten)]
    ledger: &'a Ledger,
}

impl Grant {
    pub(super) fn of(token: &UserClaims) -> Grant {
        let permissions = fingerprint(&token.body.limits);
        Grant {
            end_s: last_end(token),
            ..Grant::of_key(&token.subject, token.issued_at_s, permissions)
        }
    }

    pub(super) fn of_key(key: &str, issued_s: i64, permissions: String) -> Grant {
        Grant {
            key: key.to_owned(),
            issued_s,
            end_s: None,
            permissions,
            due_s: None,
        }
    }
}

impl Ledger {
    pub(super) fn decode(text: &str) -> Result<Ledger, String> {
        let corrupt = |error| {
            format!("the credentials ledger is corrupt ({error}); restore it from a backup")
        };
        let value: serde_json::Value = serde_json::from_str(text).map_err(corrupt)?;
        match &value["version"] {
            version if *version == FORMAT_VERSION || *version == VERSION_WITHOUT_TARGETS => {
                serde_json::from_value(value).map_err(corrupt)
            }
            version => Err(format!(
                "the credentials ledger has format version {version}, but this release supports \
                 {FORMAT_VERSION}; upgrade Weir"
            )),
        }
    }

    pub(super) fn encode(&self) -> String {
        let has_targets = self.holders.values().any(|it| it.targets.is_some());
        let versioned = Versioned {
            version: match has_targets {
                true => FORMAT_VERSION,
                false => VERSION_WITHOUT_TARGETS,
            },
            ledger: self,
        };
        // Serializing plain data cannot fail.
        serde_json::to_string(&versioned).unwrap_or_default()
    }

    /// Records the namespace in which the ledger is stored. If the ledger was copied from another namespace, that namespace's
    /// Account and Users are moved with it. Their credentials would otherwise be revoked.
    pub(super) fn relocate(&mut self, namespace: &str) {
        let former = self.namespace.replace(namespace.to_owned());
        let Some(former) = former.filter(|former| former != namespace) else {
            return;
        };
        let moved = |id: String| match id.split_once('/') {
            Some((old, name)) if old == former => format!("{namespace}/{name}"),
            _ => id,
        };
        self.account = self.account.take().map(moved);
        self.former_accounts = self.former_accounts.drain(..).map(moved).collect();
        for (id, mut holder) in std::mem::take(&mut self.holders) {
            // A tenant of the new namespace may have had a User of the same name.
            let merged = self.holders.entry(moved(id)).or_default();
            merged.grants.append(&mut holder.grants);
            merged.retain |= holder.retain;
            merged.pending |= holder.pending;
            merged.targets = merged.targets.take().or(holder.targets);
        }
    }

    pub(super) fn account(&self) -> Option<ResourceId> {
        parse_id(Kind::Account, self.account.as_ref()?)
    }

    pub(super) fn has_moved_from(&self, account: &ResourceId) -> bool {
        self.former_accounts.contains(&name_of(account))
    }

    pub(super) fn set_account(&mut self, account: &ResourceId) {
        let name = name_of(account);
        if let Some(former) = self.account.replace(name.clone()) {
            self.former_accounts.insert(0, former);
            self.former_accounts.retain(|it| *it != name);
            self.former_accounts.truncate(MAX_FORMER_ACCOUNTS);
        }
    }

    pub(super) fn users(&self) -> Vec<ResourceId> {
        let names = self.holders.keys();
        names
            .filter_map(|name| parse_id(Kind::User, name))
            .collect()
    }

    pub(super) fn knows(&self, user: &ResourceId) -> bool {
        self.holders.contains_key(&name_of(user))
    }

    pub(super) fn is_full(&self) -> bool {
        let sizes = self.holders.iter().map(|(name, holder)| {
            let targets = holder.targets.as_ref().map_or(0, Targets::bytes);
            name.len() + HOLDER_BYTES + GRANT_BYTES * holder.grants.len().max(1) + targets
        });
        sizes.sum::<usize>() + self.passwords.bytes() >= MAX_HOLDER_BYTES
    }

    pub(super) fn holder(&mut self, user: &ResourceId) -> &mut Holder {
        self.holders.entry(name_of(user)).or_default()
    }

    pub(super) fn grants(&self, user: &ResourceId) -> &[Grant] {
        let holder = self.holders.get(&name_of(user));
        holder.map_or(&[], |holder| &holder.grants)
    }

    pub(super) fn targets(&self, user: &ResourceId) -> Targets {
        let holder = self.holders.get(&name_of(user));
        holder.and_then(|it| it.targets.clone()).unwrap_or_default()
    }

    /// The credentials that have not been replaced.
    pub(super) fn current(&self, user: &ResourceId) -> Option<&Grant> {
        let last = self.grants(user).last();
        last.filter(|grant| grant.due_s.is_none())
    }

    /// When the next overlap ends.
    pub(super) fn next_due_s(&self, user: &ResourceId) -> Option<i64> {
        let grants = self.grants(user).iter();
        grants.filter_map(|grant| grant.due_s).min()
    }

    /// The issue time up to which a key's tokens are revoked, or will be when an overlap ends.
    pub(super) fn cutoff(&self, user: &ResourceId, key: &str) -> Option<i64> {
        let grants = self.grants(user).iter();
        let replaced = grants.filter(|grant| grant.key == key && grant.due_s.is_some());
        let replaced = replaced.map(|grant| grant.issued_s).max();
        replaced.max(self.revocations.cutoff(key))
    }

    pub(super) fn is_superseded(&self, user: &ResourceId, token: &UserClaims) -> bool {
        self.cutoff(user, &token.subject) >= Some(token.issued_at_s)
    }

    /// Records the current credentials. Credentials with another key must have been retired first.
    pub(super) fn record(&mut self, user: &ResourceId, grant: Grant) {
        let grants = &mut self.holder(user).grants;
        match grants.last_mut() {
            Some(last) if last.due_s.is_none() && last.key == grant.key => {
                last.issued_s = last.issued_s.max(grant.issued_s);
                last.end_s = later_end(last.end_s, grant.end_s);
            }
            _ => grants.push(grant),
        }
    }

    /// Starts the overlap of the current credentials.
    pub(super) fn retire(&mut self, user: &ResourceId, now_s: i64, overlap_s: i64) {
        // A token user gets no overlap, because two entries for the same tokens would be ambiguous.
        let has_none = self.is_full() || self.is_token_user(user);
        let overlaps = if has_none { 0 } else { MAX_OVERLAPS };
        for (age, grant) in self.holder(user).grants.iter_mut().rev().enumerate() {
            if grant.due_s.is_none() {
                grant.issued_s = grant.issued_s.max(now_s);
                grant.due_s = Some(now_s.saturating_add(overlap_s));
            }
            if age >= overlaps {
                grant.due_s = Some(now_s);
            }
        }
        self.end_overlaps(user, now_s, overlap_s);
    }

    /// Revokes credentials whose overlap has ended, and shortens other overlaps to at most `longest_s` from now.
    pub(super) fn end_overlaps(&mut self, user: &ResourceId, now_s: i64, longest_s: i64) {
        let holder = self.holders.entry(name_of(user)).or_default();
        let latest_s = now_s.saturating_add(longest_s);
        holder.grants.retain_mut(|grant| {
            grant.due_s = grant.due_s.map(|due_s| due_s.min(latest_s));
            let is_over = grant.due_s.is_some_and(|due_s| due_s <= now_s);
            if is_over {
                self.revocations
                    .revoke(&grant.key, grant.issued_s, grant.end_s);
                holder.pending = true;
            }
            !is_over
        });
    }

    /// Revokes all of a User's credentials at once.
    pub(super) fn revoke(&mut self, user: &ResourceId, now_s: i64) {
        for grant in std::mem::take(&mut self.holder(user).grants) {
            let until_s = grant.issued_s.max(now_s);
            self.revocations.revoke(&grant.key, until_s, grant.end_s);
            self.holder(user).pending = true;
        }
    }

    /// Adds the revocations of another ledger, and drops the grants that they revoke. A renewal would otherwise reuse
    /// their keys, which may have leaked.
    pub(super) fn add_revocations(&mut self, other: &RevocationList) {
        self.revocations.merge(other);
        for holder in self.holders.values_mut() {
            holder
                .grants
                .retain(|grant| other.cutoff(&grant.key) < Some(grant.issued_s));
        }
    }

    /// Revokes all of a User's credentials, except the latest if its deletion policy retains them.
    pub(super) fn release(&mut self, user: &ResourceId, now_s: i64) {
        // A token user was given no credentials, so there are none to retain.
        let is_token_user = self.is_token_user(user);
        let holder = self.holder(user);
        if holder.retain && !is_token_user {
            holder.grants.pop();
            self.end_overlaps(user, now_s, 0);
        } else {
            self.revoke(user, now_s);
        }
    }

    /// Whether the User's latest key represents logins with an issuer's tokens.
    fn is_token_user(&self, user: &ResourceId) -> bool {
        let latest = self.grants(user).last();
        latest.is_some_and(|grant| self.passwords.has_selector(&grant.key))
    }

    /// Drops a User that no longer exists, once its revocations are delivered.
    pub(super) fn forget(&mut self, user: &ResourceId) {
        if !self.is_pending(user) {
            self.holders.remove(&name_of(user));
        }
    }

    pub(super) fn is_pending(&self, user: &ResourceId) -> bool {
        let holder = self.holders.get(&name_of(user));
        holder.is_some_and(|holder| holder.pending)
    }

    pub(super) fn has_pending(&self) -> bool {
        self.holders.values().any(|holder| holder.pending)
    }

    pub(super) fn mark_delivered(&mut self) {
        self.passwords.pending = false;
        for holder in self.holders.values_mut() {
            holder.pending = false;
        }
    }
}

fn name_of(id: &ResourceId) -> String {
    format!("{}/{}", id.namespace, id.name)
}

pub(super) fn parse_id(kind: Kind, text: &str) -> Option<ResourceId> {
    let (namespace, name) = text.split_once('/')?;
    Some(ResourceId {
        kind,
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &str = r#"{"version":1,"account":"a/shop","holders":{"a/web":{"grants":[{"key":"UA","iat":1,"exp":9,"perm":"p","due":5}],"retain":true,"pending":true}},"revocations":{"UB":[2,null]},"overuse":[7,0,0,0]}"#;

    #[test]
    fn the_format_is_stable_and_a_newer_one_is_refused() {
        let ledger = Ledger::decode(VERSION_1).expect("a ledger");
        assert_eq!(ledger.encode(), VERSION_1);
        let error = Ledger::decode(r#"{"version":3,"holders":[]}"#).expect_err("it is newer");
        assert!(error.contains("upgrade"), "{error}");
    }

    #[test]
    fn only_a_ledger_with_targets_has_version_2() {
        let stored = r#"{"version":2,"account":null,"holders":{"a/web":{"grants":[],"targets":{"streams":{"S":["a.>"]},"consumers":{"S.c":"to.c"}}}},"revocations":{},"overuse":[0,0,0,0]}"#;
        let mut ledger = Ledger::decode(stored).expect("a ledger");
        assert_eq!(ledger.encode(), stored);
        let user = parse_id(Kind::User, "a/web").expect("an id");
        ledger.holder(&user).targets = None;
        assert!(ledger.encode().starts_with(r#"{"version":1,"#));
    }

    #[test]
    fn a_copy_in_another_namespace_follows_the_resources_of_its_former_one() {
        let user = |id| parse_id(Kind::User, id).expect("an id");
        let mut ledger = Ledger::decode(VERSION_1).expect("a ledger");
        ledger.record(&user("tenant/app"), Grant::of_key("UC", 1, String::new()));
        ledger.relocate("a");
        let grants = ledger.grants(&user("a/web")).to_vec();

        let mut copy = Ledger::decode(&ledger.encode()).expect("a ledger");
        copy.relocate("b");
        assert_eq!(copy.account(), parse_id(Kind::Account, "b/shop"));
        assert_eq!(copy.users(), [user("b/web"), user("tenant/app")]);
        assert_eq!(copy.grants(&user("b/web")), grants);
        assert_eq!(copy.revocations, ledger.revocations);
    }

    #[test]
    fn a_key_that_another_ledger_revoked_is_not_used_again() {
        let user = parse_id(Kind::User, "a/web").expect("an id");
        for (until_s, is_current) in [(4, true), (5, false)] {
            let mut ledger = Ledger::default();
            ledger.record(&user, Grant::of_key("UA", 5, String::new()));
            let mut other = RevocationList::default();
            other.revoke("UA", until_s, None);
            ledger.add_revocations(&other);
            assert_eq!(ledger.current(&user).is_some(), is_current);
        }
    }

    #[test]
    fn overlaps_are_bounded() {
        let user = parse_id(Kind::User, "a/web").expect("an id");
        let mut ledger = Ledger::default();
        for key in 0..=MAX_OVERLAPS {
            ledger.record(&user, Grant::of_key(&key.to_string(), 1, String::new()));
            ledger.retire(&user, 1, 60);
        }
        let cutoffs = ["0", "1"].map(|key| ledger.revocations.cutoff(key));
        assert_eq!(cutoffs, [Some(1), None]);
    }
}
