//! Hands the resources over to a release whose CRDs lack `v1`.
//!
//! An API server refuses every server-side apply to an object whose managed fields name a version that its CRD has lost. The
//! older operator could then write no status. Helm replaces the CRDs before it stops this operator, which repairs them as it stops.

use futures::future::join_all;
use futures::{StreamExt, stream};
use kube::Api;
use kube::api::{
    ApiResource, DynamicObject, GroupVersionKind, ListParams, ObjectMeta, Patch, PatchParams,
};
use serde_json::json;

use crate::context::Context;
use crate::explain::chain;
use crate::secrets::is_missing;

const PAGE: u32 = 500;
/// For each kind and watched scope.
const PATCHES_IN_FLIGHT: usize = 16;

/// Does nothing while `v1` is served.
pub async fn hand_over(context: &Context) {
    let served = context
        .client
        .list_api_group_resources(api::API_VERSION)
        .await;
    if !served.is_err_and(|error| is_missing(&error)) {
        return;
    }
    let mut repairs = Vec::new();
    for definition in api::crds::definitions() {
        let kind =
            GroupVersionKind::gvk(api::GROUP, api::STORED_VERSION, &definition.spec.names.kind);
        let resource = ApiResource::from_gvk(&kind);
        repairs.extend(
            context
                .watched_as(&resource)
                .into_iter()
                .map(|scope| repair_all(context, resource.clone(), scope)),
        );
    }
    for error in join_all(repairs).await.into_iter().filter_map(Result::err) {
        tracing::warn!(
            error = chain(&error),
            "cannot list resources for the rollback"
        );
    }
}

async fn repair_all(
    context: &Context,
    resource: ApiResource,
    scope: Api<DynamicObject>,
) -> kube::Result<()> {
    let mut params = ListParams::default().limit(PAGE);
    loop {
        let page = scope.list_metadata(&params).await?;
        stream::iter(page.items)
            .for_each_concurrent(PATCHES_IN_FLIGHT, |it| {
                repair(context, &resource, it.metadata)
            })
            .await;
        match page.metadata.continue_.filter(|it| !it.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(()),
        }
    }
}

async fn repair(context: &Context, resource: &ApiResource, metadata: ObjectMeta) {
    let mut entries = metadata.managed_fields.unwrap_or_default();
    if !entries
        .iter()
        .any(|it| it.api_version.as_deref() == Some(api::API_VERSION))
    {
        return;
    }
    for entry in &mut entries {
        entry.api_version = Some(api::STORED_API_VERSION.to_owned());
    }
    let (namespace, name) = (
        metadata.namespace.unwrap_or_default(),
        metadata.name.unwrap_or_default(),
    );
    let api = Api::<DynamicObject>::namespaced_with(context.client.clone(), &namespace, resource);
    let (params, patch) = (
        PatchParams::default(),
        Patch::Merge(json!({"metadata": {"managedFields": entries}})),
    );
    // Of the backup kinds, the operator may patch only the status. The API server then discards the managed fields.
    if api.patch(&name, &params, &patch).await.is_err()
        && let Err(error) = api.patch_status(&name, &params, &patch).await
    {
        tracing::warn!(
            kind = resource.kind,
            namespace,
            name,
            error = chain(&error),
            "cannot prepare a resource for the rollback"
        );
    }
}
