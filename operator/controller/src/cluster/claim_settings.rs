//! A pool's StorageClass, PVC annotations and `volumeClaimTemplate`. Changing them takes extra steps, because a StatefulSet's claim
//! template is immutable. No I/O.

use std::collections::BTreeMap;

use api::cluster::Storage;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde_json::{Map, Value};

use super::claim_template::{self, REVISION_ANNOTATION};
use super::dereference::Found;
use super::validate::ValidPool;
use crate::names;

/// On claims: the keys that came from `storage.annotations`, so that they can be removed again.
const KEYS_ANNOTATION: &str = "weir.dev/claim-annotations";
/// Annotations with these prefixes control binding, provisioning or the operator.
const RESERVED_PREFIXES: [&str; 4] = [
    "weir.dev/",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
];

/// A claim has no owner, and its label `app.kubernetes.io/instance` can make Argo CD take it for its own once the Cluster is pruned.
const ARGO_OPTIONS: [(&str, &[&str]); 2] = [
    (
        "argocd.argoproj.io/sync-options",
        &["Prune=false", "Delete=false"],
    ),
    ("argocd.argoproj.io/compare-options", &["IgnoreExtraneous"]),
];

/// An object that must be deleted before a pool can use another StorageClass or claim template.
#[derive(Debug, PartialEq)]
pub enum Obsolete<'a> {
    StatefulSet(&'a str),
    /// A PVC that was never bound, and so holds no data.
    Claim(&'a PersistentVolumeClaim),
}

/// Fails for reserved annotations, an invalid claim template, and a new StorageClass or claim template of a pool that has volumes.
pub fn check(pools: &[ValidPool], found: &Found) -> Result<(), String> {
    for pool in pools {
        let is_reserved = |key: &&String| RESERVED_PREFIXES.iter().any(|one| key.starts_with(one));
        if let Some(key) = pool.storage.annotations.keys().find(is_reserved) {
            return Err(format!("storage.annotations: {key} is reserved; remove it"));
        }
        claim_template::parse(&pool.storage)?;
        let template = found.claim_template(&pool.stateful_set);
        if let Some(template) = template.filter(|template| differs(pool, template))
            && claims(pool, found).any(is_bound)
        {
            if class(template) == pool.storage.class_name.as_deref() {
                return Err(format!(
                    "pool {} already has volumes, so storage.volumeClaimTemplate cannot change; restore it, or add a pool \
                     with the new one",
                    pool.name
                ));
            }
            return Err(format!(
                "pool {} already has volumes, so storage.className must be {}; restore it",
                pool.name,
                class(template).unwrap_or("unset")
            ));
        }
    }
    Ok(())
}

/// The next object to delete. The StatefulSet goes first, or it would recreate the old PVCs. [`check`] must have passed.
pub fn obsolete<'a>(pools: &'a [ValidPool], found: &'a Found) -> Option<Obsolete<'a>> {
    pools
        .iter()
        .find_map(|pool| match found.claim_template(&pool.stateful_set) {
            Some(template) => {
                differs(pool, template).then_some(Obsolete::StatefulSet(&pool.stateful_set))
            }
            None => claims(pool, found)
                .find(|claim| is_blank(claim) && differs(pool, claim))
                .map(Obsolete::Claim),
        })
}

/// Pools whose StorageClass can still be corrected.
pub fn unbound_pools(pools: &[ValidPool], found: &Found) -> Vec<String> {
    let unbound = pools
        .iter()
        .filter(|pool| !claims(pool, found).any(is_bound));
    unbound.map(|pool| pool.name.clone()).collect()
}

/// The annotations of the existing claim template, or else the desired ones. Some provisioners read them when a PVC is created.
pub fn template_annotations(
    found: &Found,
    stateful_set: &str,
    storage: &Storage,
) -> Option<BTreeMap<String, String>> {
    match found.claim_template(stateful_set) {
        Some(template) => template.metadata.annotations.clone(),
        None => {
            let mut all = annotations(storage);
            if let Some(revision) = claim_template::revision(storage) {
                all.insert(REVISION_ANNOTATION.to_owned(), revision);
            }
            Some(all)
        }
    }
}

/// A merge patch for each PVC whose annotations differ from the desired ones.
pub fn annotation_patches(pools: &[ValidPool], found: &Found) -> Vec<(String, Value)> {
    let mut patches = Vec::new();
    for pool in pools {
        let desired = annotations(&pool.storage);
        for claim in claims(pool, found) {
            let has = claim.annotations();
            let former = has.get(KEYS_ANNOTATION).into_iter();
            let former = former.flat_map(|keys| keys.split(',').chain([KEYS_ANNOTATION]));
            let keys = former.chain(desired.keys().map(String::as_str));
            let patch: Map<String, Value> = keys
                .filter(|key| has.get(*key) != desired.get(*key))
                .map(|key| (key.to_owned(), desired.get(key).cloned().into()))
                .collect();
            if !patch.is_empty() {
                patches.push((claim.name_any(), patch.into()));
            }
        }
    }
    patches
}

fn annotations(storage: &Storage) -> BTreeMap<String, String> {
    let mut all = storage.annotations.clone();
    let keys: Vec<&str> = storage.annotations.keys().map(String::as_str).collect();
    if !keys.is_empty() {
        all.insert(KEYS_ANNOTATION.to_owned(), keys.join(","));
    }
    for (key, needed) in ARGO_OPTIONS {
        let given = storage.annotations.get(key).into_iter();
        let given = given.flat_map(|options| options.split(',')).map(str::trim);
        let others = given.filter(|option| !needed.contains(option));
        let options = Vec::from_iter(needed.iter().copied().chain(others));
        all.insert(key.to_owned(), options.join(","));
    }
    all
}

fn claims<'a>(
    pool: &ValidPool,
    found: &'a Found,
) -> impl Iterator<Item = &'a PersistentVolumeClaim> {
    let prefix = names::claim(&pool.stateful_set);
    let own = found.claims.iter();
    own.filter(move |(name, _)| names::ordinal(&prefix, name).is_some())
        .map(|(_, claim)| claim)
}

fn class(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.spec.as_ref()?.storage_class_name.as_deref()
}

fn differs(pool: &ValidPool, claim: &PersistentVolumeClaim) -> bool {
    let revision = claim_template::revision(&pool.storage);
    class(claim) != pool.storage.class_name.as_deref()
        || claim.annotations().get(REVISION_ANNOTATION) != revision.as_ref()
}

pub fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim
        .spec
        .as_ref()
        .is_some_and(|spec| spec.volume_name.is_some())
}

/// Whether a PVC is unbound, and was not prepared by the user to bind to existing data.
fn is_blank(claim: &PersistentVolumeClaim) -> bool {
    let spec = claim.spec.clone().unwrap_or_default();
    let has_source = spec.data_source.is_some() || spec.data_source_ref.is_some();
    let is_from_template = claim.annotations().contains_key(REVISION_ANNOTATION);
    !is_bound(claim) && !has_source && (spec.selector.is_none() || is_from_template)
}
