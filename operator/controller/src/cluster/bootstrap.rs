//! A Cluster that starts from a backup. It must not generate keys of its own.

use api::backup::{Phase, RESTORED_ANNOTATION};
use api::cluster::{Cluster, ClusterStatus};
use api::{Reason, Restore};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::status;
use crate::context::Context;
use crate::names;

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
    let mut statuses = cluster.status.iter();
    let has_started = statuses.any(|status| status.operator_key.is_some());
    Ok(match (keys, progress) {
        (Some(_), Progress::Completed) => {
            let patch = json!({"metadata": {"annotations": {RESTORED_ANNOTATION: restore}}});
            Api::<Cluster>::namespaced(context.client.clone(), &namespace)
                .patch_metadata(&name, &PatchParams::default(), &Patch::Merge(patch))
                .await?;
            None
        }
        // The keys may come from a vault, but only the backup tells which listeners had TLS.
        (Some(_), progress) if progress != Progress::RestoringKeys || has_started => None,
        (_, Progress::Awaited | Progress::RestoringKeys) => {
            let message = format!(
                "waiting for the keys from Restore {restore}, which needs clusterRef and passphraseSecretRef"
            );
            Some(status::waiting(
                cluster,
                Reason::AwaitingRestore,
                &message,
                now,
            ))
        }
        (_, Progress::Completed | Progress::Failed) => {
            let message = format!(
                "the keys are missing and Restore {restore} has already ended; see its status, then delete it and create it again"
            );
            Some(status::stalled(
                cluster,
                Reason::AwaitingRestore,
                &message,
                now,
            ))
        }
    })
}

/// The progress of the Restore that a Cluster is bootstrapped from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The Restore has not finished, does not exist, or belongs to another Cluster.
    Awaited,
    /// It has yet to restore the Secrets of its backup.
    RestoringKeys,
    Completed,
    Failed,
}

/// Reads the Restore's progress. A finished Restore is no longer reconciled, so a recreated Cluster must check it itself.
async fn progress_for(cluster: &Cluster, name: &str, context: &Context) -> kube::Result<Progress> {
    let namespace = cluster.namespace().unwrap_or_default();
    let restores: Api<DeserializeGuard<Restore>> =
        Api::namespaced(context.client.clone(), &namespace);
    let restore = restores.get_opt(name).await?.and_then(|found| found.0.ok());
    Ok(restore.map_or(Progress::Awaited, |it| progress(&it, &cluster.name_any())))
}

fn progress(restore: &Restore, cluster: &str) -> Progress {
    let reference = restore.spec.job.cluster_ref.as_ref();
    if reference.is_none_or(|reference| reference.name != cluster) {
        return Progress::Awaited;
    }
    let status = restore.status.as_ref();
    let has_keys = status.is_some_and(|status| status.keys_restored == Some(true));
    match status.map(|status| status.phase) {
        Some(Phase::Completed) => Progress::Completed,
        Some(Phase::Failed) => Progress::Failed,
        _ if restore.spec.restores_keys() && !has_keys => Progress::RestoringKeys,
        _ => Progress::Awaited,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restore(phase: &str) -> Restore {
        serde_json::from_value(json!({
            "metadata": {"name": "r", "namespace": "own"},
            "spec": {"clusterRef": {"name": "main"}, "repository": {}},
            "status": {"phase": phase},
        }))
        .unwrap()
    }

    #[test]
    fn only_its_own_completed_restore_releases_a_cluster() {
        assert_eq!(progress(&restore("Completed"), "main"), Progress::Completed);
        assert_eq!(progress(&restore("Completed"), "other"), Progress::Awaited);
        assert_eq!(progress(&restore("Running"), "main"), Progress::Awaited);
    }

    #[test]
    fn the_secrets_of_a_backup_are_awaited_until_they_are_restored() {
        let mut restore = restore("Running");
        let passphrase = json!({"name": "pass", "key": "passphrase"});
        restore.spec.job.passphrase_secret_ref = serde_json::from_value(passphrase).unwrap();
        assert_eq!(progress(&restore, "main"), Progress::RestoringKeys);
        restore.status.as_mut().unwrap().keys_restored = Some(true);
        assert_eq!(progress(&restore, "main"), Progress::Awaited);
    }
}
