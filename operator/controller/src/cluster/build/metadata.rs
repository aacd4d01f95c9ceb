//! The metadata that all objects of a cluster share.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::super::validate::ValidCluster;
use crate::names;

/// The metadata of an object that is deleted with its cluster.
pub fn owned(cluster: &ValidCluster, name: &str) -> ObjectMeta {
    ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(cluster.namespace.clone()),
        labels: Some(names::labels(&cluster.name)),
        owner_references: Some(vec![cluster.owner.clone()]),
        ..ObjectMeta::default()
    }
}

/// The metadata of an object that outlives its cluster, and that a later one of the same name adopts.
pub fn retained(cluster: &ValidCluster, name: &str) -> ObjectMeta {
    let mut labels = names::labels(&cluster.name);
    // Argo CD can take an object without an owner for its own by this label, and prune it.
    labels.remove("app.kubernetes.io/instance");
    ObjectMeta {
        labels: Some(labels),
        owner_references: None,
        ..owned(cluster, name)
    }
}
