//! Handles objects that the API server accepts but the operator cannot parse, such as those with an overflowing quantity or an
//! unknown enum value. Unknown fields are ignored. The error is reported on the object, and never blocks its deletion.

use api::Reason;
use api::status::{READY, RECONCILING, STALLED};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::error_boundary::InvalidObject;
use kube::runtime::events::EventType;
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

use crate::conditions::{self, ConditionState};
use crate::context::{Context, MANAGER};
use crate::finalizer::{self, remove_finalizer};
use crate::secrets::is_missing;

/// Reports the parse error in the object's conditions, and once in an Event.
/// If the object is being deleted, removes the finalizer instead.
pub async fn report<K>(
    context: &Context,
    invalid: &InvalidObject,
    finalizer: &str,
) -> kube::Result<()>
where
    K: Resource<DynamicType = ()>,
{
    let namespace = invalid.metadata.namespace.clone().unwrap_or_default();
    let name = invalid.metadata.name.clone().unwrap_or_default();
    let resource = ApiResource::erase::<K>(&());
    let api: Api<DynamicObject> =
        Api::namespaced_with(context.client.clone(), &namespace, &resource);
    // Read the object without its type, since parsing it as that type failed.
    let Some(object) = api.get_opt(&name).await? else {
        return Ok(());
    };
    // Only Clusters have this field. It can be read even if the rest cannot be parsed.
    let is_protected = object.data["spec"]["deletionProtection"] == true;
    if object.metadata.deletion_timestamp.is_some() && !is_protected {
        let is_held = object.finalizers().iter().any(|name| name == finalizer);
        if is_held && finalizer == finalizer::FINALIZER {
            let about = object.object_ref(&resource);
            let note = "the resource cannot be parsed, so its finalizer is removed without cleanup; what it manages \
             remains on the servers";
            context
                .event(&about, EventType::Warning, Reason::NotUnderstood, note)
                .await;
        }
        return remove_finalizer(&api, object, finalizer).await;
    }
    match explain(context, &resource, &object, &invalid.error).await {
        // The object was deleted in the meantime.
        Err(error) if is_missing(&error) => Ok(()),
        outcome => outcome,
    }
}

async fn explain(
    context: &Context,
    resource: &ApiResource,
    object: &DynamicObject,
    error: &str,
) -> kube::Result<()> {
    let message = format!("the resource cannot be parsed: {error}; correct or delete it");
    let before = &object.data["status"]["conditions"];
    let before: Vec<Condition> = serde_json::from_value(before.clone()).unwrap_or_default();
    let states = vec![
        ConditionState::new(READY, false, Reason::NotUnderstood, message.as_str()),
        ConditionState::new(RECONCILING, false, Reason::NotUnderstood, message.as_str()),
        ConditionState::new(STALLED, true, Reason::NotUnderstood, message.as_str()),
    ];
    let now = conditions::whole_seconds(context.environment.now());
    let generation = object.metadata.generation;
    let after = conditions::update(&before, states, generation, now);
    if after == before {
        return Ok(());
    }
    // Use a merge patch instead of an apply, so that the rest of the status stays.
    let status: Value = json!({ "conditions": after, "observedGeneration": generation });
    let patch = Patch::Merge(json!({ "status": status }));
    let params = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let api = context.status_api(&resource.kind, &object.namespace().unwrap_or_default());
    api.patch_status(&object.name_any(), &params, &patch)
        .await?;
    let about = object.object_ref(resource);
    context
        .event(&about, EventType::Warning, Reason::NotUnderstood, &message)
        .await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use api::Cluster;
    use kube::core::DeserializeGuard;

    use super::*;
    use crate::kubernetes::Kubernetes;

    const CLUSTER: &str = "/apis/weir.dev/v1/namespaces/shop/clusters/main";
    const FINALIZER: &str = "weir.dev/held";

    /// Parses the Cluster as a watch would, and reports the error.
    async fn read_and_report(kubernetes: &Kubernetes) -> Value {
        let found = kubernetes.get(CLUSTER).expect("it exists");
        let found: DeserializeGuard<Cluster> = serde_json::from_value(found).expect("an object");
        let invalid = found.0.expect_err("nobody waits that long");
        report::<Cluster>(&kubernetes.context(), &invalid, FINALIZER)
            .await
            .expect("it is told");
        kubernetes.get(CLUSTER).expect("it exists")
    }

    #[tokio::test]
    async fn an_unparsable_object_is_reported_once_and_can_be_deleted() {
        let kubernetes = Kubernetes::default();
        let mut cluster = json!({
            "apiVersion": "weir.dev/v1", "kind": "Cluster",
            "metadata": {"name": "main", "namespace": "shop", "generation": 2, "finalizers": [FINALIZER, "other"]},
            "spec": {"update": {"progressDeadline": "300000d"}},
            "status": {"image": "weir", "conditions": []},
        });
        kubernetes.put(CLUSTER, cluster.clone());
        for _ in 0..2 {
            let reported = read_and_report(&kubernetes).await;
            assert_eq!(reported["status"]["image"], "weir");
            let ready = &reported["status"]["conditions"][0];
            assert_eq!(
                (&ready["type"], &ready["status"]),
                (&json!("Ready"), &json!("False"))
            );
            let message = ready["message"].as_str().expect("a text");
            assert!(message.contains("300000d"), "{message}");
        }
        assert_eq!(kubernetes.writes(), [format!("PATCH {CLUSTER}/status")]);

        cluster["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into();
        cluster["spec"]["deletionProtection"] = true.into();
        kubernetes.put(CLUSTER, cluster.clone());
        let held = read_and_report(&kubernetes).await;
        assert_eq!(held["metadata"]["finalizers"], json!([FINALIZER, "other"]));
        cluster["spec"]["deletionProtection"] = false.into();
        kubernetes.put(CLUSTER, cluster);
        let freed = read_and_report(&kubernetes).await;
        assert_eq!(freed["metadata"]["finalizers"], json!(["other"]));
    }
}
