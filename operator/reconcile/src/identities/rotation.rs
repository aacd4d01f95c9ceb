//! Compares a User and its stored token with the ledger, and retires or revokes what they replace. Pure.

use api::user::AuthMethod;
use api::{ResourceId, User};
use identity::jwt::UserClaims;

use super::ledger::{Grant, Ledger};
use super::passwords::is_password;
use super::permissions::{fingerprint, includes};
use crate::grants::Targets;
use crate::validate::user_limits;

/// The state of a User's token in the key store.
#[derive(Clone, Copy)]
pub(super) enum Stored<'a> {
    Token(&'a UserClaims),
    /// The token is deleted, corrupt or from another account.
    Missing,
    /// The store could not be read. This must not trigger a rotation.
    Unknown,
}

/// Whether a Kubernetes object has never reported credentials. Always false for resources from files, which have no status.
pub(super) fn is_new(user: &User) -> bool {
    user.metadata.uid.is_some() && user.public_key().is_none()
}

/// Records credentials that the ledger lacks, and starts the overlap of those that are no longer stored.
pub(super) fn track(
    ledger: &mut Ledger,
    (id, user): (&ResourceId, &User),
    stored: Stored<'_>,
    now_s: i64,
) {
    let token = live_token(ledger, id, stored);
    let stored_key = token.map(|token| token.subject.as_str());
    if let Some(reported) = user.public_key()
        && !ledger.knows(id)
        && stored_key != Some(reported)
    {
        let permissions = fingerprint(&user_limits(user, &Targets::default()));
        ledger.record(id, Grant::of_key(reported, now_s, permissions));
    }
    let is_replaced = |current: &Grant| match stored {
        Stored::Token(token) => token.subject != current.key,
        Stored::Missing => true,
        Stored::Unknown => false,
    };
    if is_new(user) && matches!(stored, Stored::Missing) {
        // Any credentials in the ledger belong to a deleted User of the same name.
        ledger.release(id, now_s);
    } else if ledger.current(id).is_some_and(is_replaced) {
        ledger.retire(id, now_s, user.spec.rotation_overlap_s());
    }
    if let Some(token) = token {
        ledger.record(id, Grant::of(token));
    }
}

/// Discards the current key if its seed is, or would become, a password. Issuing a new token for the same key would not suffice.
pub(super) fn replace_password(
    ledger: &mut Ledger,
    (id, user): (&ResourceId, &User),
    stored: Stored<'_>,
    now_s: i64,
) {
    let (Stored::Token(token), Some(_)) = (stored, ledger.current(id)) else {
        return;
    };
    if is_password(token) != (user.spec.auth_method == AuthMethod::Password) {
        ledger.release(id, now_s);
    } else if is_password(token) && ledger.is_superseded(id, token) {
        ledger.revoke(id, now_s);
    }
}

/// Revokes tokens that allow more than the User's spec does now, and retires those that would outlast its `expiresAfter`.
pub(super) fn restrict(
    ledger: &mut Ledger,
    (id, user): (&ResourceId, &User),
    stored: Stored<'_>,
    now_s: i64,
) {
    let token = live_token(ledger, id, stored);
    // The targets are the recorded ones, so this sees only changes of the spec. `retarget` handles the others.
    let targets = ledger.targets(id);
    let limits = user_limits(user, &targets);
    ledger.holder(id).targets = user.spec.grants.is_some().then_some(targets);
    let desired = fingerprint(&limits);
    let held = token.map(|token| fingerprint(&token.body.limits));
    let mut is_narrowed = token.is_some_and(|token| !includes(&limits, &token.body.limits));
    for grant in &mut ledger.holder(id).grants {
        // Without the token, a change cannot be proven to only widen the permissions.
        is_narrowed |= grant.permissions != desired && Some(&grant.permissions) != held.as_ref();
        grant.permissions.clone_from(&desired);
    }
    let needs_proof = |token: &UserClaims| {
        token.body.limits.bearer_token && user.spec.auth_method != AuthMethod::Bearer
    };
    let outlasts = |token: &UserClaims| {
        user.spec.expires_after.is_some_and(|life| {
            let latest_s = now_s
                .max(token.issued_at_s)
                .saturating_add_unsigned(life.as_secs());
            token.expires_at_s.is_none_or(|end_s| end_s > latest_s)
        })
    };
    if is_narrowed {
        ledger.revoke(id, now_s);
    } else if token.is_some_and(needs_proof) {
        ledger.release(id, now_s);
    } else if token.is_some_and(outlasts) {
        ledger.retire(id, now_s, user.spec.rotation_overlap_s());
    }
}

/// Records what a User's grants resolve to now, and revokes its tokens if that is less than before. It follows [`restrict`],
/// and needs no token, so a stream that gains a subject during a rotation does not end the overlap.
pub(super) fn retarget(
    ledger: &mut Ledger,
    (id, user): (&ResourceId, &User),
    targets: &Targets,
    now_s: i64,
) {
    let limits = user_limits(user, targets);
    if !includes(&limits, &user_limits(user, &ledger.targets(id))) {
        ledger.revoke(id, now_s);
    }
    let desired = fingerprint(&limits);
    let holder = ledger.holder(id);
    holder.targets = Some(targets.clone());
    for grant in &mut holder.grants {
        grant.permissions.clone_from(&desired);
    }
}

fn live_token<'a>(ledger: &Ledger, id: &ResourceId, stored: Stored<'a>) -> Option<&'a UserClaims> {
    match stored {
        Stored::Token(token) if !ledger.is_superseded(id, token) => Some(token),
        _ => None,
    }
}
