//! Finds the live resources that replace a deleted one, or still refer to its stream or consumer.
//!
//! Renaming a resource in Git creates the new one and prunes the old one.
//! Both describe the same stream or consumer, which must survive the rename regardless of the deletion policy.

use api::{ManagementPolicy, Reason, Resource, ResourceId};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::bootstrap::RootsError;
use crate::dereference::{Place, dereference, inherit, stream_id};
use crate::identities::Registry;
use crate::objection::{Objection, referrer_name};
use crate::set::{Lookup, Selection, account_id};
use crate::status::Verdict;
use crate::validate::{Address, ValidatedAsset, address_of, validate};

/// How long to wait for the other half of a rename, because its creations and deletions are not observed at the same
/// time.
pub(crate) const RENAME_GRACE: SignedDuration = SignedDuration::from_secs(10);
/// A resource that was created longer than this before a deletion is not a renamed copy of the deleted one.
const RENAME_DURATION_MAX: SignedDuration = SignedDuration::from_hours(1);

/// A reason to keep the asset of a deleted resource.
pub(crate) enum Claim {
    /// This resource describes the same asset.
    Heir(ResourceId),
    /// The deletion needs an approval.
    Objection(Objection),
    /// The other half of a rename may be about to appear.
    Undecided(Verdict),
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
    pub(crate) async fn claim(&self, has_messages: bool) -> Result<Option<Claim>, RootsError> {
        let (lookup, asset) = (self.lookup, self.asset);
        let candidates = match &asset.address {
            Address::Stream(name) => [
                lookup.select(Selection::StreamsNamed(name)),
                lookup.select(Selection::ReferrersOf(&asset.id, name)),
            ]
            .concat(),
            Address::Consumer { name, .. } => lookup.select(Selection::ConsumersNamed(name)),
        };
        let (mut referrer, mut renamed) = (None, None);
        for candidate in candidates.into_iter().filter(|it| !it.is_deleted()) {
            let candidate = inherit(lookup, &candidate).unwrap_or(candidate);
            let (address, domain) = address_of(&candidate, self.stream_of(&candidate)).unzip();
            let is_namesake = address.as_ref() == Some(&asset.address);
            let consumes = matches!((&address, &asset.address), (Some(Address::Consumer { stream, .. }), Address::Stream(name)) if stream == name);
            let is_linked =
                matches!(&asset.address, Address::Stream(name) if links_to(&candidate, name));
            if domain.flatten() != asset.domain || !(is_namesake || consumes || is_linked) {
                continue;
            }
            let would_manage =
                is_namesake && candidate.policies().management != ManagementPolicy::Observe;
            match self.is_same_place(&candidate).await? {
                true if would_manage && self.is_usable(&candidate) => {
                    return Ok(Some(Claim::Heir(candidate.id())));
                }
                true => {
                    referrer = referrer
                        .into_iter()
                        .chain([referrer_name(&candidate)])
                        .min()
                }
                false if would_manage && has_messages => {
                    renamed = renamed.or_else(|| self.renamed_account(&candidate))
                }
                false => {}
            }
        }
        let account = account_of(self.resource).and_then(|id| lookup.find(&id));
        let objection = referrer
            .as_deref()
            .map(Objection::referrer)
            .or_else(|| Objection::unreadable(lookup, &asset.id, account.as_ref()));
        Ok(objection.map(Claim::Objection).or(renamed))
    }

    /// The name on the server of a Consumer's stream.
    fn stream_of(&self, candidate: &Resource) -> Option<String> {
        match (
            candidate,
            stream_id(candidate).and_then(|id| self.lookup.find(&id)),
        ) {
            (_, Some(Resource::Stream(stream))) => Some(stream.stream_name()),
            (Resource::Consumer(consumer), _) => consumer.spec.stream_name.clone(),
            _ => None,
        }
    }

    fn is_usable(&self, candidate: &Resource) -> bool {
        account_of(candidate).is_none_or(|id| self.lookup.admits(&id.namespace))
            && dereference(self.lookup, candidate).is_ok_and(|to| validate(candidate, to).is_ok())
    }

    async fn is_same_place(&self, candidate: &Resource) -> Result<bool, RootsError> {
        let servers = |it: &Resource| Some((it.id().namespace, it.target().1?.servers.clone()));
        match (&self.asset.place, account_of(candidate), self.account) {
            (Place::Account(ours), Some(theirs), _) if ours.id == theirs => Ok(true),
            (_, Some(theirs), Some((registry, key))) => match self.lookup.find(&theirs) {
                Some(account) => registry.has_key(&account, key, &self.asset.id).await,
                None => Ok(false),
            },
            (Place::Connection, None, _) => Ok(servers(self.resource) == servers(candidate)),
            _ => Ok(false),
        }
    }

    /// A renamed Account without `keySecretRef` is a new, empty account. Pruning the old resources would then delete the only
    /// copy of the messages, so it needs an approval.
    fn renamed_account(&self, candidate: &Resource) -> Option<Claim> {
        let Place::Account(account) = &self.asset.place else {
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
        if id.namespace != self.asset.id.namespace
            || replaced <= created
            || deleted.duration_since(replaced) > RENAME_DURATION_MAX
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
                .then(|| Claim::Undecided(Verdict::retrying(Reason::StillUsed, &message)));
        }
        let message = format!(
            "{id} seems to replace this resource, but it is in a different account and does not have the messages of {address}"
        );
        Some(Claim::Objection(Objection::data(message)))
    }
}

/// Whether a resource copies or bridges the stream of this name in its own account and domain, or sends dead letters to it.
fn links_to(resource: &Resource, stream: &str) -> bool {
    match resource {
        Resource::Stream(it) => {
            let mut origins = it.spec.mirror.iter().chain(&it.spec.sources);
            origins
                .any(|from| from.name == stream && from.domain.is_none() && from.external.is_none())
        }
        Resource::KVBucket(it) => {
            let mut origins = it.spec.mirror.iter().chain(&it.spec.sources);
            origins.any(|from| {
                stream.strip_prefix("KV_") == Some(from.bucket.as_str())
                    && from.domain.is_none()
                    && from.external.is_none()
            })
        }
        Resource::Consumer(it) => it.spec.dead_letter.iter().any(|to| to.stream == stream),
        Resource::Policy(it) => it.spec.dead_letter.iter().any(|to| to.stream == stream),
        Resource::User(_) => resource
            .annotation(api::bridge::STREAMS_ANNOTATION)
            .is_some_and(|names| names.split(' ').any(|name| name == stream)),
        _ => false,
    }
}

/// The Account in a resource's `accountRef`.
fn account_of(resource: &Resource) -> Option<ResourceId> {
    Some(account_id(&resource.id().namespace, resource.target().0?))
}
