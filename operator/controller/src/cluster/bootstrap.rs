//! A Cluster that starts from a backup. It must not generate keys of its own.

use api::backup::RESTORED_ANNOTATION;
use api::cluster::{Cluster, ClusterStatus};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::{names, status};
use crate::backup::{Progress, progress_for};
use crate::context::Context;

const AWAITING: &str = "AwaitingRestore";

/// The status to report while the keys are missing. Marks the Cluster as restored once its Restore has completed.
pub async fn await_keys(
    cluster: &Cluster,
    context: &Context,
    now: Timestamp,
) -> kube::Result<Option<ClusterStatus>> {
    let is_restored = cluster.annotations().contains_key(RESTORED_ANNOTATION);
    let Some(bootstrap) = cluster.spec.bootstrap.as_ref().filter(|_| !is_restored) else {
        return Ok(None);
    };
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let restore = &bootstrap.restore_ref.name;
    let progress = progress_for(cluster, restore, context).await?;
    let secrets = Api::<Secret>::namespaced(context.client.clone(), &namespace);
    let keys = secrets.get_metadata_opt(&names::keys_secret(&name)).await?;
    Ok(match (keys, progress) {
        (Some(_), Progress::Completed) => {
            let patch = json!({"metadata": {"annotations": {RESTORED_ANNOTATION: restore}}});
            Api::<Cluster>::namespaced(context.client.clone(), &namespace)
                .patch_metadata(&name, &PatchParams::default(), &Patch::Merge(patch))
                .await?;
            None
        }
        (Some(_), _) => None,
        (None, Progress::Awaited) => {
            let message = format!(
                "waiting for the keys from Restore {restore}, which needs clusterRef and passphraseSecretRef"
            );
            Some(status::waiting(cluster, AWAITING, &message, now))
        }
        (None, Progress::Completed | Progress::Failed) => {
            let message = format!(
                "the keys are missing and Restore {restore} has already ended; see its status, then delete it and create it again"
            );
            Some(status::stalled(cluster, AWAITING, &message, now))
        }
    })
}
