//! Finds the resource that replaces a deleted one after a rename.
//!
//! Renaming a resource in Git creates the new one and prunes the old one.
//! Both describe the same stream or consumer, which must survive the rename regardless of the deletion policy.

use api::{APPROVE_ANNOTATION, ManagementPolicy, Reason, Resource, ResourceId};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::bootstrap::RootsError;
use crate::dereference::{Place, dereference, inherit};
use crate::identities::Registry;
use crate::set::{Lookup, Selection};
use crate::status::Verdict;
use crate::validate::{Address, Approval, Validated, ValidatedAsset, validate};

/// How long to wait for the other half of a rename, because its creations and deletions are not observed at the same
/// time.
pub(crate) const RENAME_GRACE: SignedDuration = SignedDuration::from_secs(10);
/// A resource that was created longer than this before a deletion is not a renamed copy of the deleted one.
const RENAME_DURATION_MAX: SignedDuration = SignedDuration::from_hours(1);

/// A reason to keep the asset of a deleted resource.
pub(crate) enum Claim {
    /// This resource describes the same asset.
    Heir(ResourceId),
    /// The Account seems to have been renamed without its key. The verdict applies if the stream has messages.
    RenamedAccount(Verdict),
}

/// The deletion of a resource's asset.
pub(crate) struct Deletion<'a> {
    pub(crate) lookup: &'a dyn Lookup,
    pub(crate) resource: &'a Resource,
    pub(crate) asset: &'a ValidatedAsset,
    /// The cluster and the public key of the asset's account. `None` for a `connection`.
    pub(crate) account: Option<(Registry<'a>, &'a str)>,
    pub(crate) now: Timestamp,
}

impl Deletion<'_> {
    pub(crate) async fn claim(&self) -> Result<Option<Claim>, RootsError> {
        let candidates = self.lookup.select(match &self.asset.address {
            Address::Stream(name) => Selection::StreamsNamed(name),
            Address::Consumer { name, .. } => Selection::ConsumersNamed(name),
        });
        let mut renamed = None;
        for candidate in candidates {
            let candidate = inherit(self.lookup, &candidate).unwrap_or(candidate);
            let Some(place) = self.place_of_namesake(&candidate) else {
                continue;
            };
            if self.is_same_place(&candidate, &place).await? {
                return Ok(Some(Claim::Heir(candidate.id())));
            }
            renamed = renamed.or_else(|| self.renamed_account(&candidate));
        }
        Ok(renamed.map(Claim::RenamedAccount))
    }

    /// The place of a resource that would manage an asset with the same address.
    fn place_of_namesake(&self, candidate: &Resource) -> Option<Place> {
        if candidate.is_deleted() || candidate.policies().management == ManagementPolicy::Observe {
            return None;
        }
        let references = dereference(self.lookup, candidate).ok()?;
        let Validated::Asset(other) = validate(candidate, references).ok()? else {
            return None;
        };
        ((&other.address, &other.domain) == (&self.asset.address, &self.asset.domain))
            .then_some(other.place)
    }

    async fn is_same_place(&self, candidate: &Resource, place: &Place) -> Result<bool, RootsError> {
        let servers = |it: &Resource| Some((it.id().namespace, it.target().1?.servers.clone()));
        match (&self.asset.place, place, self.account) {
            (Place::Account(ours), Place::Account(theirs), _) if ours.id == theirs.id => Ok(true),
            (_, Place::Account(theirs), Some((registry, key))) => {
                match self.lookup.find(&theirs.id) {
                    Some(account) => registry.has_key(&account, key, &self.asset.id).await,
                    None => Ok(false),
                }
            }
            (Place::Connection, Place::Connection, _) => {
                Ok(servers(self.resource) == servers(candidate))
            }
            _ => Ok(false),
        }
    }

    /// A renamed Account without `keySecretRef` is a new, empty account. Pruning the old resources would then delete the only
    /// copy of the messages, so it needs an approval.
    fn renamed_account(&self, candidate: &Resource) -> Option<Verdict> {
        let (Place::Account(account), Some((_, key))) = (&self.asset.place, self.account) else {
            return None;
        };
        let (metadata, id, address) = (
            self.resource.metadata(),
            candidate.id(),
            &self.asset.address,
        );
        let (created, deleted) = (
            metadata.creation_timestamp.as_ref()?.0,
            metadata.deletion_timestamp.as_ref()?.0,
        );
        let replaced = candidate.metadata().creation_timestamp.as_ref()?.0;
        let change = Approval::of_loss(&format!("delete {address} of {key}"));
        if id.namespace != self.asset.id.namespace
            || replaced <= created
            || deleted.duration_since(replaced) > RENAME_DURATION_MAX
            || Approval::of(self.resource).covers(&change)
        {
            return None;
        }
        if self
            .lookup
            .find(&account.id)
            .is_some_and(|it| !it.is_deleted())
        {
            let message = format!(
                "{id} names {address} too; waiting briefly in case {} is being renamed",
                account.id
            );
            return (self.now.duration_since(deleted) < RENAME_GRACE)
                .then(|| Verdict::retrying(Reason::StillUsed, &message));
        }
        let message = format!(
            "{id} seems to replace this resource, but it is in a different account and does not have the messages of {address}; \
             to keep them, set deletionPolicy: Retain, and to delete them, set the annotation {APPROVE_ANNOTATION}: {change}"
        );
        Some(Verdict::stalled(Reason::ApprovalNeeded, &message))
    }
}
