//! Finds the resource that takes over an asset after a rename.
//!
//! Renaming a resource in Git creates the new one and prunes the old one.
//! Both describe the same stream or consumer, which must survive the rename regardless of the deletion policy.

use api::{ManagementPolicy, Resource, ResourceId};

use crate::dereference::{Place, dereference, inherit};
use crate::set::{Lookup, Selection};
use crate::validate::{Validated, ValidatedAsset, validate};

/// Another resource that would manage the asset of a deleted one. `account` is the public key of the asset's account.
pub(crate) fn heir(
    lookup: &dyn Lookup,
    resource: &Resource,
    deleted: &ValidatedAsset,
    account: Option<&str>,
) -> Option<ResourceId> {
    let mut candidates = lookup.select(Selection::Unsynced(resource.kind()));
    candidates
        .retain(|it| !it.is_deleted() && it.policies().management != ManagementPolicy::Observe);
    candidates.into_iter().find_map(|candidate| {
        let candidate = inherit(lookup, &candidate).unwrap_or(candidate);
        let references = dereference(lookup, &candidate).ok()?;
        let Validated::Asset(other) = validate(&candidate, references).ok()? else {
            return None;
        };
        let servers = |it: &Resource| Some((it.id().namespace, it.target().1?.servers.clone()));
        let is_same_place = match (&deleted.place, &other.place) {
            (Place::Account(ours), Place::Account(theirs)) => {
                ours.id == theirs.id || theirs.may_have_key(account?)
            }
            (Place::Connection, Place::Connection) => servers(resource) == servers(&candidate),
            _ => false,
        };
        (is_same_place && (&other.address, &other.domain) == (&deleted.address, &deleted.domain))
            .then_some(other.id)
    })
}
