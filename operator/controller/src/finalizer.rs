//! The finalizer of the resources that live on servers, and the removal of any finalizer.

use kube::api::{DynamicObject, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::context::MANAGER;

pub use api::FINALIZER;

/// How often a patch is retried after a conflict with a concurrent change.
const ATTEMPTS: u32 = 10;

/// Removes one finalizer from an object, if it is present, and keeps the others.
///
/// # Errors
/// If a request to the API server fails.
pub async fn remove_finalizer(
    api: &Api<DynamicObject>,
    mut object: DynamicObject,
    finalizer: &str,
) -> kube::Result<()> {
    let name = object.name_any();
    let params = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let mut attempts = 0..ATTEMPTS;
    while object.finalizers().iter().any(|name| name == finalizer) {
        let others = object.finalizers().iter().filter(|name| *name != finalizer);
        let patch = json!({ "metadata": {
            "finalizers": others.collect::<Vec<_>>(),
            "resourceVersion": object.metadata.resource_version,
        } });
        object = match api.patch(&name, &params, &Patch::Merge(patch)).await {
            Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(()),
            Err(kube::Error::Api(status)) if status.is_conflict() && attempts.next().is_some() => {
                match api.get_opt(&name).await? {
                    Some(object) => object,
                    None => return Ok(()),
                }
            }
            outcome => outcome?,
        };
    }
    Ok(())
}
