//! Decides from the resources who keeps access to an account, and records it in the ledger. Pure.

use api::{Account, DeletionPolicy, Resource, ResourceId, User};

use super::ledger::Ledger;
use crate::set::{Lookup, account_id};

/// The Account of this name, unless it now has another key or is on another cluster.
pub(super) fn account(resources: &dyn Lookup, id: &ResourceId, key: &str) -> Option<Box<Account>> {
    let Resource::Account(account) = resources.find(id)? else {
        return None;
    };
    let is_same = account.public_key().is_none_or(|known| known == key);
    (is_same && !resources.is_elsewhere(&account)).then_some(account)
}

/// Whether the cluster no longer allows the account's namespace, or the Account has moved to another cluster.
/// After a move, this cluster would not learn of the account's later revocations.
pub(super) fn is_suspended(resources: &dyn Lookup, ledger: &Ledger) -> bool {
    let account = ledger.account();
    let has_left = |id: &ResourceId| matches!(resources.find(id), Some(Resource::Account(it)) if resources.is_elsewhere(&it));
    account.is_some_and(|id| {
        !resources.admits(&id.namespace) || has_left(&id) && !resources.shares_accounts()
    })
}

/// Applies the Account's `revokeIssuedBefore`, once that time has come.
pub(super) fn review_account(resources: &dyn Lookup, key: &str, ledger: &mut Ledger, now_s: i64) {
    let account = ledger.account().and_then(|id| account(resources, &id, key));
    if let Some(before) = account.and_then(|account| account.spec.revoke_issued_before)
        && before.0.as_second() <= now_s
    {
        ledger
            .revocations
            .revoke_every_key(before.0.as_second() - 1);
    }
}

/// Reviews every User in a ledger, including those that disappeared without a finalizer.
/// The `awaited` ones are missing only because a restore has yet to create them.
pub(super) fn review_users(
    resources: &dyn Lookup,
    key: &str,
    ledger: &mut Ledger,
    awaited: &[ResourceId],
    now_s: i64,
) {
    for id in ledger.users() {
        match resources.find(&id) {
            Some(Resource::User(user)) => {
                review_user(resources, key, ledger, (&id, &user), now_s);
            }
            _ if resources.is_gone(&id) && !awaited.contains(&id) => {
                ledger.release(&id, now_s);
                ledger.forget(&id);
            }
            _ if is_excluded(resources, key, ledger, &id) => ledger.revoke(&id, now_s),
            _ => ledger.end_overlaps(&id, now_s, i64::MAX),
        }
    }
}

/// Whether the Account that manages the account does not allow a User's namespace. This reads nothing in that namespace.
fn is_excluded(resources: &dyn Lookup, key: &str, ledger: &Ledger, user: &ResourceId) -> bool {
    let owner = ledger.account().and_then(|id| account(resources, &id, key));
    owner.is_some_and(|owner| !owner.allows(&user.namespace))
}

/// Revokes the credentials that a User may no longer have. Returns whether it may have credentials at all.
pub(super) fn review_user(
    resources: &dyn Lookup,
    key: &str,
    ledger: &mut Ledger,
    (id, user): (&ResourceId, &User),
    now_s: i64,
) -> bool {
    ledger.holder(id).retain = user.spec.deletion_policy == DeletionPolicy::Retain;
    let named = account_id(&id.namespace, &user.spec.account_ref);
    let has_name = ledger.account().is_none_or(|account| account == named);
    let is_member = match account(resources, &named, key) {
        Some(account) => {
            (has_name || account.public_key().is_some()) && account.allows(&id.namespace)
        }
        // An Account that cannot be read or parsed may have the same key, if the User got its credentials through it.
        None if resources.find(&named).is_none() && !resources.is_gone(&named) => {
            let reported = user
                .status
                .as_ref()
                .and_then(|it| it.account_key.as_deref());
            has_name || (reported == Some(key) && !is_excluded(resources, key, ledger, id))
        }
        // A retained account keeps its Users.
        None => has_name && resources.find(&named).is_none(),
    };
    if !is_member || !resources.admits(&named.namespace) {
        ledger.revoke(id, now_s);
        return false;
    }
    if user.metadata.deletion_timestamp.is_some() {
        ledger.release(id, now_s);
        return false;
    }
    ledger.end_overlaps(id, now_s, user.spec.rotation_overlap_s());
    true
}
