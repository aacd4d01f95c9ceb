//! Rewrites the stored resources as `v1`, and then removes `v1alpha1` from the `status.storedVersions` of their CRDs.
//!
//! Nothing depends on this while both versions are served, so it runs beside the controllers, and a failure is only logged.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{DynamicObject, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::sleep;

use crate::context::{Context, alpha_resource};
use crate::explain::chain;
use crate::secrets::is_missing;

#[cfg(test)]
mod tests;

/// How long every API server may take to notice a CRD's new storage version.
const PROPAGATION: Duration = Duration::from_secs(10);
const ATTEMPTS_MAX: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_secs(60);
const PAGE: u32 = 500;

/// Migrates all kinds, with one request in flight for each.
pub async fn migrate(context: &Context) {
    let definitions = api::crds::definitions().into_iter();
    let kinds = definitions.map(|definition| definition.spec.names.kind);
    join_all(kinds.map(|kind| migrate_with_retries(context, kind))).await;
}

async fn migrate_with_retries(context: &Context, kind: String) {
    for attempt in 1..=ATTEMPTS_MAX {
        match migrate_kind(context, &kind).await {
            Ok(()) => return,
            Err(_) if attempt < ATTEMPTS_MAX => sleep(RETRY_DELAY).await,
            Err(error) => tracing::warn!(
                kind,
                error = format!("{error:#}"),
                "cannot store all resources as v1; they keep working, and the next start tries again"
            ),
        }
    }
}

async fn migrate_kind(context: &Context, kind: &str) -> anyhow::Result<()> {
    let resource = alpha_resource(kind);
    let name = format!("{}.{}", resource.plural, resource.group);
    let definitions: Api<CustomResourceDefinition> = Api::all(context.client.clone());
    let definition = definitions.get(&name).await.context("reading the CRD")?;
    let mut versions = definition.spec.versions.iter();
    ensure!(
        versions.any(|version| version.storage && version.name == api::VERSION),
        "the CRD stores another version; apply the CRDs of this release"
    );
    let resource_version = definition.resource_version();
    let stored = definition.status.and_then(|status| status.stored_versions);
    if stored.is_some_and(|stored| stored == [api::VERSION]) {
        return Ok(());
    }
    sleep(PROPAGATION).await;
    let mut failures = 0;
    for scope in context.watched_as(&resource) {
        failures += rewrite_all(context, kind, &scope)
            .await
            .context("listing resources")?;
    }
    ensure!(failures == 0, "{failures} resources were not rewritten");
    if !context.namespaces().is_empty() {
        tracing::info!(
            kind,
            "the watched namespaces store v1; status.storedVersions of the CRD stays, because others may not"
        );
        return Ok(());
    }
    // The resource version makes this fail if the CRD was changed in the meantime, as by a rollback.
    let patch = json!({
        "metadata": {"resourceVersion": resource_version},
        "status": {"storedVersions": [api::VERSION]},
    });
    definitions
        .patch_status(&name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .context("updating status.storedVersions of the CRD")?;
    tracing::info!(kind, "all resources are stored as v1");
    Ok(())
}

/// Makes the API server write each object again, and returns how many it refused.
///
/// An empty patch changes no field, generation or field manager. Sent to the status, it needs no further permission, and does not
/// meet the admission policies for the resource itself.
async fn rewrite_all(
    context: &Context,
    kind: &str,
    scope: &Api<DynamicObject>,
) -> kube::Result<usize> {
    let nothing = Patch::Merge(json!({}));
    let mut failures = 0;
    for (namespace, name) in names(scope).await? {
        let api = context.status_api(kind, &namespace);
        if let Err(error) = api
            .patch_status(&name, &PatchParams::default(), &nothing)
            .await
            && !is_missing(&error)
        {
            tracing::warn!(
                kind,
                namespace,
                name,
                error = chain(&error),
                "cannot store a resource as v1"
            );
            failures += 1;
        }
    }
    Ok(failures)
}

/// The namespace and name of every object. They are listed before the first write, because a continue token expires.
async fn names(scope: &Api<DynamicObject>) -> kube::Result<Vec<(String, String)>> {
    let mut names = Vec::new();
    let mut params = ListParams::default().limit(PAGE);
    loop {
        let page = scope.list_metadata(&params).await?;
        let objects = page.items.iter();
        names.extend(
            objects.map(|object| (object.namespace().unwrap_or_default(), object.name_any())),
        );
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(names),
        }
    }
}
