//! Decides whether a deletion policy covers a deletion, or an approval is needed.

use api::{DeletionPolicy, Reason, Resource, ResourceId};

use crate::permit::{Loss, Permit, check};
use crate::set::Lookup;
use crate::status::Verdict;
use crate::validate::Approval;

/// Why a deletion policy is not enough for a deletion.
pub(crate) struct Objection {
    reason: Reason,
    description: String,
}

impl Objection {
    pub(crate) fn data(description: String) -> Objection {
        Objection {
            reason: Reason::ApprovalNeeded,
            description,
        }
    }

    pub(crate) fn referrer(referrer: &str) -> Objection {
        let description =
            format!("{referrer} still refers to it, and the deletion goes ahead once nothing does");
        Objection {
            reason: Reason::StillUsed,
            description,
        }
    }

    /// The objection if a reference could be hidden in the deleted resource's namespace, or in one that its Account allows.
    pub(crate) fn unreadable(
        lookup: &dyn Lookup,
        deleted: &ResourceId,
        account: Option<&Resource>,
    ) -> Option<Objection> {
        let unreadable = lookup.unreadable(&|namespace| {
            namespace == deleted.namespace
                || matches!(account, Some(Resource::Account(it)) if it.allows(namespace))
        })?;
        let description = format!("{unreadable} cannot be read, and may still refer to it");
        Some(Objection {
            reason: Reason::StillUsed,
            description,
        })
    }
}

/// The name under which a referrer is reported. A Bridge's User stands for the Bridge.
pub(crate) fn referrer_name(resource: &Resource) -> String {
    let (id, labels) = (resource.id(), resource.metadata().labels.as_ref());
    match (resource, labels.and_then(|it| it.get(api::bridge::LABEL))) {
        (Resource::User(_), Some(bridge)) => format!("Bridge/{}/{bridge}", id.namespace),
        _ => id.to_string(),
    }
}

/// [`check`] for deleting what a resource manages, which has this many messages.
pub(crate) fn check_deletion(
    resource: &Resource,
    messages: u64,
    objection: Option<Objection>,
) -> Result<Permit, Verdict> {
    let reason = objection
        .as_ref()
        .map_or(Reason::ApprovalNeeded, |it| it.reason);
    let unrequested = |cause: String| {
        Loss::Unrequested(format!(
            "not deleted yet: {cause}; to keep the data, set deletionPolicy: Retain"
        ))
    };
    let loss = match objection {
        Some(objection) => unrequested(objection.description),
        None if messages == 0 => Loss::Nothing,
        None if resource.policies().deletion == DeletionPolicy::Delete => Loss::Requested,
        None => unrequested("it has messages".to_owned()),
    };
    // With the UID, an approval that stays in a manifest does not cover the deletion of a recreated resource.
    let uid = resource.metadata().uid.as_deref().unwrap_or_default();
    let change = Approval::of_loss(&format!("delete {} {uid}", resource.id()));
    check(loss, &change, &Approval::of(resource))
        .map_err(|message| Verdict::stalled(reason, &message))
}
