//! Parses `storage.volumeClaimTemplate`. Pure.

use api::cluster::Storage;
use api::pod::Object;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

use crate::difference::hash;
use crate::pod;

const FIELD: &str = "storage.volumeClaimTemplate";
/// On claims and their template: the [`revision`] that they were made from. Their fields would not show a change reliably,
/// because the API server and webhooks add to them.
pub const REVISION_ANNOTATION: &str = "weir.dev/claim-template";

fn given(storage: &Storage) -> Option<&Object> {
    storage
        .volume_claim_template
        .as_ref()
        .filter(|it| !it.0.is_empty())
}

/// A hash of the user's template. `None` if there is none.
pub fn revision(storage: &Storage) -> Option<String> {
    given(storage).map(hash)
}

/// The user's part of a claim. Fails for what another field sets, and for what cannot suit every broker.
pub fn parse(storage: &Storage) -> Result<PersistentVolumeClaim, String> {
    let Some(template) = given(storage) else {
        return Ok(PersistentVolumeClaim::default());
    };
    for (section, fields) in &template.0 {
        for name in fields.as_object().into_iter().flat_map(|it| it.keys()) {
            if let Some(remedy) = unsupported(section, name) {
                return Err(format!(
                    "{FIELD}.{section}.{name} is not supported; {remedy}"
                ));
            }
        }
    }
    let claim: PersistentVolumeClaim = pod::typed(FIELD, template)?;
    if let Some(key) = claim
        .labels()
        .keys()
        .find(|key| key.starts_with("weir.dev/"))
    {
        return Err(format!("{FIELD}: the label {key} is reserved; remove it"));
    }
    let spec = claim.spec.clone().unwrap_or_default();
    let is_read_only = spec
        .access_modes
        .iter()
        .flatten()
        .any(|mode| mode == "ReadOnlyMany");
    if is_read_only || spec.volume_mode.is_some_and(|mode| mode != "Filesystem") {
        return Err(format!(
            "{FIELD}: a broker needs a writable file system; correct accessModes or volumeMode"
        ));
    }
    Ok(claim)
}

/// The remedy, if the template may not have this field.
fn unsupported(section: &str, name: &str) -> Option<&'static str> {
    match (section, name) {
        ("metadata", "labels")
        | ("spec", "accessModes" | "selector" | "volumeAttributesClassName" | "volumeMode") => None,
        ("metadata", "annotations") => Some("use storage.annotations"),
        ("spec", "resources") => Some("use storage.size"),
        ("spec", "storageClassName") => Some("use storage.className"),
        ("spec", "dataSource" | "dataSourceRef" | "volumeName") => {
            Some("each broker needs its own data, so create such PVCs yourself")
        }
        _ => Some("remove it"),
    }
}
