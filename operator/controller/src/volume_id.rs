//! Tells each broker the UID of its volume claim, by which it sees that its volume was restored.
//!
//! A new broker waits for this. So it is a controller of its own, which no slow, paused or missing Cluster delays.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::{self, Action};
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use settings::volume_id::Binding;

use crate::context::{Context, MANAGER};
use crate::explain::chain;
use crate::names;
use crate::stop::Stop;

/// The delay after a failed request, and while a scheduled pod has no usable claim.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How many pods are handled at once.
const CONCURRENCY: u16 = 16;

/// The controllers of broker pods, one for each scope.
pub fn controllers(context: &Arc<Context>, stop: &Stop) -> Vec<BoxFuture<'static, ()>> {
    let brokers = watcher::Config::default().labels(names::POOL_LABEL);
    let scopes = context.scopes();
    let controllers = scopes.iter().map(|scope| {
        Controller::new(scope.api::<Pod>(), brokers.clone())
            .with_config(controller::Config::default().concurrency(CONCURRENCY))
            .graceful_shutdown_on(stop.clone().wait())
            .run(
                |pod, context: Arc<Context>| async move { bind(&pod, &context.client).await },
                |pod, error, _| {
                    let error = chain(error);
                    tracing::warn!(pod = pod.name_any(), error, "cannot pass the volume's ID");
                    Action::requeue(RETRY_INTERVAL)
                },
                Arc::clone(context),
            )
            // The controller of Clusters watches the same pods, and reports when that fails.
            .for_each(|_| ready(()))
            .boxed()
    });
    controllers.collect()
}

/// Annotates a pod with its claim. The claim is read after the pod was scheduled and must not be terminating, because
/// only then does Kubernetes keep it for as long as the pod exists. A pending pod can outlive its claim.
async fn bind(pod: &Pod, client: &Client) -> kube::Result<Action> {
    let is_scheduled = pod.spec.as_ref().is_some_and(|it| it.node_name.is_some());
    if !is_scheduled || pod.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let name = pod.name_any();
    let namespace = pod.namespace().unwrap_or_default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &namespace);
    let claim = claims.get_opt(&names::claim(&name)).await?;
    let claim = claim.filter(|claim| claim.metadata.deletion_timestamp.is_none());
    let Some((pod_uid, claim_uid)) = pod.uid().zip(claim.and_then(|claim| claim.uid())) else {
        return Ok(Action::requeue(RETRY_INTERVAL));
    };
    let binding = Binding {
        pod_uid: &pod_uid,
        claim_uid: &claim_uid,
    };
    let binding = binding.to_string();
    if pod.annotations().get(names::VOLUME_ANNOTATION) != Some(&binding) {
        // With the UID, the API server refuses the patch for a later pod of the same name.
        let patch = json!({"metadata": {"uid": pod_uid, "annotations": {names::VOLUME_ANNOTATION: binding}}});
        let params = PatchParams {
            field_manager: Some(MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
        pods.patch(&name, &params, &Patch::Merge(&patch)).await?;
    }
    Ok(Action::await_change())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::kubernetes::Kubernetes;

    const POD: &str = "/api/v1/namespaces/sales/pods/shop-0";
    const CLAIM: &str = "/api/v1/namespaces/sales/persistentvolumeclaims/data-shop-0";

    fn with_pod(node: Option<&str>, annotations: Value) -> Kubernetes {
        let kubernetes = Kubernetes::default();
        let metadata = json!({"name": "shop-0", "namespace": "sales", "uid": "pod-2", "annotations": annotations});
        let spec = json!({"nodeName": node, "containers": []});
        kubernetes.put(POD, json!({"metadata": metadata, "spec": spec}));
        kubernetes.put(CLAIM, json!({"metadata": {"uid": "claim-2"}}));
        kubernetes
    }

    /// Reconciles the pod, and returns its annotation.
    async fn bound(kubernetes: &Kubernetes) -> (Value, Action) {
        let pod = serde_json::from_value(kubernetes.get(POD).unwrap()).unwrap();
        let action = bind(&pod, &kubernetes.client()).await.unwrap();
        let pod = kubernetes.get(POD).unwrap();
        let binding = &pod["metadata"]["annotations"][names::VOLUME_ANNOTATION];
        (binding.clone(), action)
    }

    #[tokio::test]
    async fn a_new_or_restored_pod_is_bound_to_its_present_claim_once() {
        for annotations in [
            json!({}),
            json!({names::VOLUME_ANNOTATION: "pod-1/claim-1"}),
        ] {
            let kubernetes = with_pod(Some("n1"), annotations);
            for writes in [1, 0] {
                assert_eq!(bound(&kubernetes).await.0, "pod-2/claim-2");
                assert_eq!(kubernetes.writes().len(), writes);
            }
        }
    }

    #[tokio::test]
    async fn a_claim_that_can_still_be_replaced_is_not_passed() {
        assert_eq!(bound(&with_pod(None, json!({}))).await.0, Value::Null);

        let kubernetes = with_pod(Some("n1"), json!({}));
        let retried = (Value::Null, Action::requeue(RETRY_INTERVAL));
        let terminating = json!({"uid": "claim-1", "deletionTimestamp": "2030-01-01T00:00:00Z"});
        kubernetes.put(CLAIM, json!({"metadata": terminating}));
        assert_eq!(bound(&kubernetes).await, retried);
        kubernetes.remove(CLAIM);
        assert_eq!(bound(&kubernetes).await, retried);
    }
}
