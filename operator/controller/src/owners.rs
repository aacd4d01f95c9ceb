//! Recognizes owner references to Weir's resources, which can name either API version. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt};

/// Whether the owner is a resource of this kind.
pub fn is_kind(owner: &OwnerReference, kind: &str) -> bool {
    api::is_served(&owner.api_version) && owner.kind == kind
}

/// The owners of kind `K`. It replaces `Controller::owns`, which follows only references to the version that it watches.
pub fn of<K: Resource<DynamicType = ()>>(child: &impl Resource) -> Vec<ObjectRef<K>> {
    let namespace = child.namespace().unwrap_or_default();
    let owners = child.owner_references().iter();
    owners
        .filter(|owner| is_kind(owner, &K::kind(&())))
        .map(|owner| ObjectRef::new(&owner.name).within(&namespace))
        .collect()
}

#[cfg(test)]
mod tests {
    use api::User;
    use k8s_openapi::api::core::v1::Secret;
    use serde_json::json;

    use super::*;

    #[test]
    fn owners_of_both_versions_are_found() {
        let owners = [
            ("weir.dev/v1", "User", "new"),
            ("weir.dev/v1alpha1", "User", "old"),
            ("weir.dev/v1", "Bridge", "other-kind"),
            ("example.com/v1", "User", "other-group"),
        ]
        .map(|(version, kind, name)| json!({"apiVersion": version, "kind": kind, "name": name, "uid": name}));
        let secret = json!({"metadata": {"namespace": "shop", "ownerReferences": owners}});
        let secret: Secret = serde_json::from_value(secret).unwrap();
        let expected = ["new", "old"].map(|name| ObjectRef::new(name).within("shop"));
        assert_eq!(of::<User>(&secret), expected);
    }
}
