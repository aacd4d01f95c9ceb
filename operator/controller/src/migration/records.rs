//! Records what early releases left implicit: the Cluster of an Account, and the Cluster that protects a Secret of keys.

use api::Account;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::account::host_of;
use crate::context::{Context, MANAGER, Scope};
use crate::explain::chain;
use crate::names::{self, PROTECTED_BY_LABEL, PROTECTED_LABEL};

type Cluster = PartialObjectMeta<api::Cluster>;

/// Runs before the controllers. A failure loses nothing: the keys stay protected, and an Account with several Clusters in its
/// namespace waits.
pub async fn complete(context: &Context) {
    let scopes = context.scopes();
    let passes = scopes.iter().map(|scope| complete_scope(context, scope));
    for error in join_all(passes).await.into_iter().filter_map(Result::err) {
        tracing::warn!(
            error = chain(&error),
            "cannot complete the records of earlier releases; the next start tries again"
        );
    }
}

async fn complete_scope(context: &Context, scope: &Scope) -> kube::Result<()> {
    let all = ListParams::default();
    let clusters = scope.api::<api::Cluster>().list_metadata(&all).await?.items;
    let accounts = scope.api::<DeserializeGuard<Account>>().list(&all).await?;
    let unnamed = all.labels(&format!("{PROTECTED_LABEL},!{PROTECTED_BY_LABEL}"));
    let secrets = scope.api::<Secret>().list_metadata(&unnamed).await?;
    // One refusal must not keep the other objects from their records.
    let mut outcome = Ok(());
    for account in accounts.into_iter().filter_map(|account| account.0.ok()) {
        outcome = outcome.and(record_cluster(context, &account, &clusters).await);
    }
    for secret in secrets {
        outcome = outcome.and(name_protector(context, &secret, &clusters).await);
    }
    outcome
}

/// An account without a recorded Cluster was created when its namespace had only one, so it is on the oldest.
async fn record_cluster(
    context: &Context,
    account: &Account,
    clusters: &[Cluster],
) -> kube::Result<()> {
    let status = account.status.as_ref();
    let is_created = status.is_some_and(|status| status.public_key.is_some());
    if !is_created || host_of(account).is_some() {
        return Ok(());
    }
    let local = clusters
        .iter()
        .filter(|cluster| cluster.namespace() == account.namespace());
    let Some(oldest) = local.min_by_key(|cluster| cluster.creation_timestamp()) else {
        return Ok(());
    };
    let namespace = account.namespace().unwrap_or_default();
    let patch = json!({"status": {"cluster": format!("{namespace}/{}", oldest.name_any())}});
    let api = context.status_api("Account", &namespace);
    api.patch_status(&account.name_any(), &params(), &Patch::Merge(patch))
        .await?;
    Ok(())
}

/// A Cluster removes the protection only from Secrets that name it.
async fn name_protector(
    context: &Context,
    secret: &PartialObjectMeta<Secret>,
    clusters: &[Cluster],
) -> kube::Result<()> {
    let name = secret.name_any();
    let protector = clusters.iter().find(|cluster| {
        cluster.namespace() == secret.namespace() && names::keys_secret(&cluster.name_any()) == name
    });
    let Some(protector) = protector else {
        return Ok(());
    };
    let patch = json!({"metadata": {"labels": {PROTECTED_BY_LABEL: protector.name_any()}}});
    let namespace = secret.namespace().unwrap_or_default();
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    api.patch_metadata(&name, &params(), &Patch::Merge(patch))
        .await?;
    Ok(())
}

fn params() -> PatchParams {
    PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::kubernetes::Kubernetes;

    const API: &str = "/apis/weir.dev/v1/namespaces";
    const SECRETS: &str = "/api/v1/namespaces/shop/secrets";

    fn with_clusters() -> Kubernetes {
        let kubernetes = Kubernetes::default();
        for (namespace, name, year) in
            [("shop", "a", 2032), ("shop", "b", 2031), ("far", "c", 2030)]
        {
            let created = format!("{year}-01-01T00:00:00Z");
            let metadata =
                json!({"name": name, "namespace": namespace, "creationTimestamp": created});
            kubernetes.put(
                &format!("{API}/{namespace}/clusters/{name}"),
                json!({"metadata": metadata}),
            );
        }
        kubernetes
    }

    #[tokio::test]
    async fn an_existing_account_is_recorded_on_the_oldest_cluster_of_its_namespace() {
        let kubernetes = with_clusters();
        let path = |name: &str| format!("{API}/shop/accounts/{name}");
        for (name, spec, status) in [
            ("early", json!({}), json!({"publicKey": "A"})),
            ("new", json!({}), json!({})),
            (
                "recorded",
                json!({}),
                json!({"publicKey": "A", "cluster": "shop/a"}),
            ),
            (
                "referring",
                json!({"clusterRef": {"name": "a"}}),
                json!({"publicKey": "A"}),
            ),
        ] {
            let metadata = json!({"name": name, "namespace": "shop"});
            kubernetes.put(
                &path(name),
                json!({"metadata": metadata, "spec": spec, "status": status}),
            );
        }
        for _ in 0..2 {
            complete(&kubernetes.context()).await;
        }
        assert_eq!(
            kubernetes.writes(),
            [format!("PATCH {}/status", path("early"))]
        );
        let status = &kubernetes.get(&path("early")).unwrap()["status"];
        assert_eq!(*status, json!({"publicKey": "A", "cluster": "shop/b"}));
    }

    #[tokio::test]
    async fn only_protected_keys_get_the_name_of_their_cluster() {
        let kubernetes = with_clusters();
        let protected = json!({PROTECTED_LABEL: "true"});
        for (name, labels) in [
            ("a-keys", &protected),
            ("b-keys", &Value::Null),
            ("c-keys", &protected),
            ("seed", &protected),
        ] {
            let metadata = json!({"name": name, "namespace": "shop", "labels": labels});
            kubernetes.put(&format!("{SECRETS}/{name}"), json!({"metadata": metadata}));
        }
        for _ in 0..2 {
            complete(&kubernetes.context()).await;
        }
        assert_eq!(kubernetes.writes(), [format!("PATCH {SECRETS}/a-keys")]);
        let keys = kubernetes.get(&format!("{SECRETS}/a-keys")).unwrap();
        assert_eq!(
            keys["metadata"]["labels"],
            json!({PROTECTED_LABEL: "true", PROTECTED_BY_LABEL: "a"})
        );
    }
}
