//! Finds the namespaces in which a Cluster has Bridges, so that its NetworkPolicy admits the pods of no others.

use std::collections::BTreeSet;

use api::User;
use api::cluster::Cluster;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::DeserializeGuard;

use crate::context::Context;

const FORBIDDEN: u16 = 403;

/// The namespaces in which the User of a Bridge has credentials for this Cluster. Only the operator writes the status that
/// says so. Nothing is read if the policy admits all clients.
///
/// # Errors
/// If the API server fails. Omitting namespaces in that case would disconnect their Bridges.
pub async fn namespaces(cluster: &Cluster, context: &Context) -> kube::Result<BTreeSet<String>> {
    let mut namespaces = BTreeSet::new();
    let policy = &cluster.spec.network_policy;
    if !policy.enabled || policy.clients_from.is_empty() {
        return Ok(namespaces);
    }
    let namespace = cluster.namespace().unwrap_or_default();
    let id = format!("{namespace}/{}", cluster.name_any());
    let of_bridges = ListParams::default().labels(api::bridge::LABEL);
    for scope in context.watched::<DeserializeGuard<User>>() {
        let listed = match scope.list(&of_bridges).await {
            // A watched namespace that was deleted has taken the operator's Role with it.
            Err(kube::Error::Api(status)) if status.code == FORBIDDEN => continue,
            listed => listed?,
        };
        for user in listed.items.into_iter().filter_map(|user| user.0.ok()) {
            let host = user.status.and_then(|status| status.cluster);
            if host.as_ref() == Some(&id) {
                namespaces.extend(user.metadata.namespace);
            }
        }
    }
    Ok(namespaces)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::Kubernetes;

    #[tokio::test]
    async fn only_a_bridge_with_credentials_for_this_cluster_counts() {
        let kubernetes = Kubernetes::default();
        for (namespace, label, host) in [
            ("team", api::bridge::LABEL, Some("shop/main")),
            ("refused", api::bridge::LABEL, None),
            ("elsewhere", api::bridge::LABEL, Some("shop/other")),
            ("application", "app", Some("shop/main")),
        ] {
            let user = json!({
                "apiVersion": api::API_VERSION,
                "kind": "User",
                "metadata": {"name": "out", "namespace": namespace, "labels": {label: "out"}},
                "spec": {"accountRef": {"name": "app"}},
                "status": {"cluster": host},
            });
            let path = format!("/apis/weir.dev/v1/namespaces/{namespace}/users/out");
            kubernetes.put(&path, user);
        }
        let cluster = json!({
            "apiVersion": api::API_VERSION,
            "kind": "Cluster",
            "metadata": {"name": "main", "namespace": "shop"},
            "spec": {"networkPolicy": {"clientsFrom": [{"podSelector": {}}]}},
        });
        let cluster: Cluster = serde_json::from_value(cluster).expect("a Cluster");
        let context = kubernetes.context();
        let found = namespaces(&cluster, &context).await.expect("a list");
        assert_eq!(Vec::from_iter(found), ["team"]);
    }
}
