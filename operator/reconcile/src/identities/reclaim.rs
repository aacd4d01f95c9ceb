//! Decides whether an Account that lacks the key may claim the retained account of its namespace and name. Pure.
//!
//! A reverted commit and a stranger who reuses the namespace's name can apply the same manifest. Only the time differs: a mistaken
//! prune is an outage, and is reverted soon. So a later Account needs the approval of the Cluster's owner.

use api::{APPROVE_ANNOTATION, Reason, Resource};

use super::ledger::Ledger;
use crate::set::Lookup;
use crate::status::Verdict;
use crate::validate::Approval;

/// How long after the loss of its Account a new one of the same name gets an account without an approval.
const REVERT_WINDOW_HOURS: i64 = 24;
const HOUR_S: i64 = 3600;

/// Returns a verdict if `account` has to wait for an approval before it gets or deletes the account of `key`.
pub(super) fn check(
    resources: &dyn Lookup,
    account: &Resource,
    key: &str,
    ledger: &Ledger,
) -> Option<Verdict> {
    let metadata = account.metadata();
    // The time of creation counts, so that an outage of the operator does not use up the window.
    let created_s = metadata.creation_timestamp.as_ref()?.0.as_second();
    if created_s.saturating_sub(ledger.unclaimed_since_s?) <= REVERT_WINDOW_HOURS * HOUR_S {
        return None;
    }
    // With the UID, an approval that stays on the Cluster does not cover a later user of the name.
    let uid = metadata.uid.as_deref().unwrap_or_default();
    let approval = Approval::name("return", &format!("{key} {uid}"));
    if resources.cluster_approves(&approval) {
        return None;
    }
    let message = format!(
        "an account of this namespace and name has had no Account for more than {REVERT_WINDOW_HOURS} hours, and may be another \
         tenant's; to hand it and its data to this Account, annotate the Cluster with {APPROVE_ANNOTATION}={approval}; for a \
         new, empty account, delete this Account with deletionPolicy: Retain and choose another name"
    );
    Some(Verdict::stalled(Reason::KeyRetained, &message))
}
