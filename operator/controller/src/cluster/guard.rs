//! Deletion protection. A finalizer holds the Cluster for as long as `deletionProtection` is set. A label on its volumes and keys
//! makes the chart's admission policy refuse their deletion too, and that of their namespace.

pub mod keys;

use api::cluster::Cluster;
use api::{Account, Reason};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::{DeserializeGuard, NamespaceResourceScope};
use kube::runtime::events::EventType;
use kube::{Api, Resource, ResourceExt};

use crate::context::{Context, MANAGER};
use crate::names;

pub const FINALIZER: &str = "weir.dev/deletion-protection";

/// With this finalizer Kubernetes deletes an object's dependents first, regardless of its other finalizers.
const DEPENDENTS_FIRST: &str = "foregroundDeletion";

/// Adds or removes the finalizer, and emits an Event if a deletion is blocked.
/// Returns whether to keep reconciling the Cluster, which is the case for a protected one even after it was deleted.
pub async fn guard(cluster: &Cluster, context: &Context) -> kube::Result<bool> {
    let stays = match cluster.metadata.deletion_timestamp {
        Some(_) => is_held(cluster) && cluster.spec.deletion_protection,
        None => true,
    };
    // A deletion increments the generation, so the Event is emitted once.
    let status = cluster.status.as_ref();
    let is_seen = status.and_then(|status| status.observed_generation) == cluster.meta().generation;
    if stays && cluster.metadata.deletion_timestamp.is_some() && !is_seen {
        let note = "deletion is blocked by deletionProtection and the brokers keep running; set deletionProtection: \
             false to proceed";
        let about = cluster.object_ref(&());
        context
            .event(&about, EventType::Warning, Reason::DeletionProtected, note)
            .await;
    }
    let is_protected = cluster.spec.deletion_protection;
    // Update the labels before the finalizer is removed, because nothing could remove them afterwards.
    if stays && is_protected || is_held(cluster) && !is_protected {
        label(cluster, context, is_protected).await?;
    }
    if stays && cluster.spec.gateway.is_some() {
        label_shared_keys(cluster, context).await?;
    }
    let Some(finalizers) = finalizers(cluster) else {
        return Ok(stays);
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let api: Api<Cluster> = Api::namespaced(context.client.clone(), &namespace);
    // The resource version ensures that a concurrently added finalizer is not lost.
    let patch = serde_json::json!({ "metadata": {
        "finalizers": finalizers,
        "resourceVersion": cluster.resource_version(),
    } });
    let params = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api
        .patch(&cluster.name_any(), &params, &Patch::Merge(&patch))
        .await
    {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(false),
        outcome => outcome.map(|_| stays),
    }
}

/// Adds or removes the protection labels on volumes and keys.
async fn label(cluster: &Cluster, context: &Context, is_protected: bool) -> kube::Result<()> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let labels = serde_json::json!({
        names::PROTECTED_LABEL: is_protected.then_some("true"),
        names::PROTECTED_BY_LABEL: is_protected.then_some(&name),
    });
    let is_other = match is_protected {
        true => format!("!{}", names::PROTECTED_LABEL),
        false => names::PROTECTED_LABEL.to_owned(),
    };
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &namespace);
    let selector = format!("{}={name},{is_other}", names::CLUSTER_LABEL);
    let others = ListParams::default().labels(&selector);
    for claim in claims.list_metadata(&others).await? {
        patch_labels(&claims, &claim.name_any(), &labels).await?;
    }
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let all = ListParams::default();
    let found = secrets.list_metadata(&all).await?.items;
    let accounts = Api::<DeserializeGuard<Account>>::namespaced(context.client.clone(), &namespace);
    let accounts = accounts.list(&all).await?.into_iter();
    let accounts: Vec<Account> = accounts.filter_map(|account| account.0.ok()).collect();
    for secret in keys::to_change(cluster, &accounts, &found) {
        patch_labels(&secrets, &secret, &labels).await?;
    }
    Ok(())
}

async fn label_shared_keys(cluster: &Cluster, context: &Context) -> kube::Result<()> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let keys = names::keys_secret(&name);
    let found = secrets.get_metadata_opt(&keys).await?;
    if found.is_none_or(|keys| keys.labels().contains_key(names::SHARED_BY_LABEL)) {
        return Ok(());
    }
    let labels = serde_json::json!({ names::SHARED_BY_LABEL: name });
    patch_labels(&secrets, &keys, &labels).await
}

/// The message to report if an error shows that the namespace of a protected Cluster is being deleted.
pub fn explain_termination(cluster: &Cluster, error: &str) -> Option<&'static str> {
    let is_held = cluster.spec.deletion_protection && is_terminating(error);
    is_held.then_some(
        "the namespace is being deleted, and deletionProtection holds the volumes and their keys; turning it off deletes \
         them, so first rescue them as in docs/on-call/disaster-recovery.md#a-protected-namespace-was-deleted",
    )
}

/// Whether an error shows that the namespace is being deleted.
pub fn is_terminating(error: &str) -> bool {
    error.contains("because it is being terminated")
}

async fn patch_labels<K>(api: &Api<K>, name: &str, labels: &serde_json::Value) -> kube::Result<()>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    let patch = serde_json::json!({ "metadata": { "labels": labels } });
    let params = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api
        .patch_metadata(name, &params, &Patch::Merge(&patch))
        .await
    {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        outcome => outcome.map(drop),
    }
}

fn is_held(cluster: &Cluster) -> bool {
    cluster.finalizers().iter().any(|name| name == FINALIZER)
}

/// The desired finalizers of a Cluster, or `None` if it already has them.
fn finalizers(cluster: &Cluster) -> Option<Vec<String>> {
    let is_deleted = cluster.metadata.deletion_timestamp.is_some();
    let is_desired = cluster.spec.deletion_protection;
    let found = cluster.finalizers();
    let keeps = |name: &str| match name {
        FINALIZER => is_desired,
        DEPENDENTS_FIRST => !(is_desired && is_held(cluster)),
        _ => true,
    };
    let mut desired: Vec<String> = found.iter().filter(|name| keeps(name)).cloned().collect();
    // Finalizers cannot be added to an object that is being deleted.
    if is_desired && !is_deleted && !is_held(cluster) {
        desired.push(FINALIZER.to_owned());
    }
    (desired != found).then_some(desired)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn after(is_protected: bool, is_deleted: bool, finalizers: &[&str]) -> Option<Vec<String>> {
        let deleted = is_deleted.then_some("2030-01-01T00:00:00Z");
        let cluster = serde_json::from_value(json!({
            "apiVersion": "weir.dev/v1", "kind": "Cluster",
            "metadata": {"name": "shop", "finalizers": finalizers, "deletionTimestamp": deleted},
            "spec": {"deletionProtection": is_protected},
        }));
        super::finalizers(&cluster.expect("a Cluster"))
    }

    #[test]
    fn a_protected_cluster_keeps_its_dependents() {
        let all = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect());
        assert_eq!(after(true, false, &["a"]), all(&["a", FINALIZER]));
        assert_eq!(after(true, false, &[FINALIZER]), None);
        assert_eq!(after(false, false, &[FINALIZER, "a"]), all(&["a"]));
        let deleted = [DEPENDENTS_FIRST, FINALIZER];
        assert_eq!(after(true, true, &deleted), all(&[FINALIZER]));
        assert_eq!(after(false, true, &deleted), all(&[DEPENDENTS_FIRST]));
        // The Cluster was deleted before it got the finalizer.
        assert_eq!(after(true, true, &[DEPENDENTS_FIRST]), None);
    }
}
