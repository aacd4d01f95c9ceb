//! The brokers' ServiceAccount. Brokers do not use the Kubernetes API, so no token is mounted.

use k8s_openapi::api::core::v1::ServiceAccount;

use super::super::validate::ValidCluster;
use super::metadata;

/// The ServiceAccount named after the Cluster, or `None` if the user manages it.
/// If `serviceAccountName` names another one, this one is kept for pods that have not been restarted yet.
pub fn service_account(cluster: &ValidCluster) -> Option<ServiceAccount> {
    let template = cluster.spec.pod_template.clone().unwrap_or_default();
    if template.extensions.service_account_name.as_ref() == Some(&cluster.name) {
        return None;
    }
    let mut metadata = metadata::owned(cluster, &cluster.name);
    metadata.annotations = Some(template.service_account_annotations).filter(|all| !all.is_empty());
    Some(ServiceAccount {
        metadata,
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    })
}
