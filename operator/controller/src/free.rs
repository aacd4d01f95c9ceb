//! Removes the operator's finalizer from all resources before it is uninstalled.
//! Without the operator, their deletion would block forever, and so would that of their namespaces.
//!
//! A later installation adds the finalizers again.

use anyhow::{Context as _, bail};
use api::Kind;
use http::StatusCode;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client, ResourceExt};
use tokio::time::sleep;

use crate::context::Context;
use crate::election::{Election, RENEW_DEADLINE};
use crate::finalizer::{FINALIZER, remove_finalizer};
use crate::metrics::Metrics;
use crate::options::FreeOptions;

/// The page size of list requests.
const PAGE: u32 = 500;
/// The chart sets this to the name of its uninstall hook, unless `uninstall.force` is set.
const HOOK_VARIABLE: &str = "WEIR_UNINSTALL_HOOK";
/// Prefixes of the field managers that apply rendered manifests, and so run Helm hooks at the wrong time.
const APPLIERS: [&str; 3] = ["kubectl", "kustomize-controller", "kapp"];

/// Runs `weir-operator free`.
///
/// # Errors
/// If the API server refuses a request, or a Cluster must not be deleted.
pub async fn run(options: FreeOptions) -> anyhow::Result<()> {
    let client = Client::try_default()
        .await
        .context("cannot load Kubernetes client configuration; set KUBECONFIG or run in a pod")?;
    let operator = &options.operator;
    if let Some(applier) = applied_by(&client, &operator.lease_namespace(&client)).await {
        tracing::info!(
            "nothing to do: {applier} created this Job from rendered manifests, so this is no uninstall; to run it \
             anyway, render it with uninstall.force=true"
        );
        return Ok(());
    }
    let context = Context::new(client.clone(), Metrics::new()?, operator);
    if options.before_deletion {
        refuse_protected(&context).await?;
    }
    // Take the Lease first, or the running operator would add the finalizers again.
    let namespace = operator.lease_namespace(&client);
    let mut election = Election::forced(
        client,
        &namespace,
        &operator.lease_name,
        operator.identity(),
    );
    election.win().await;
    let freeing = async {
        sleep(RENEW_DEADLINE).await;
        free(&context).await
    };
    match election.lead(freeing).await {
        Some((_, outcome)) => outcome,
        None => {
            bail!("lost the leader election Lease to a running operator; stop the operator first")
        }
    }
}

/// The tool that applied the hook Job as an ordinary manifest, if one did.
async fn applied_by(client: &Client, namespace: &str) -> Option<String> {
    let name = std::env::var(HOOK_VARIABLE).ok()?;
    let jobs = ApiResource::from_gvk(&GroupVersionKind::gvk("batch", "v1", "Job"));
    let jobs: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &jobs);
    match jobs.get(&name).await {
        Ok(job) => applier(&job.metadata),
        // User-written RBAC may forbid reading the Job, which must not block an uninstall.
        Err(error) => {
            let error = crate::explain::chain(&error);
            tracing::warn!(error, "cannot read Job {name}; assuming an uninstall");
            None
        }
    }
}

fn applier(job: &ObjectMeta) -> Option<String> {
    let entries = job.managed_fields.iter().flatten();
    let mut managers = entries.filter_map(|entry| entry.manager.clone());
    managers.find(|manager| APPLIERS.iter().any(|name| manager.starts_with(name)))
}

/// Fails if any Cluster has `deletionProtection` set.
async fn refuse_protected(context: &Context) -> anyhow::Result<()> {
    let mut protected = Vec::new();
    for cluster in all(context, &resource("Cluster")).await? {
        if cluster.data["spec"]["deletionProtection"] == true {
            let namespace = cluster.namespace().unwrap_or_default();
            protected.push(format!("{namespace}/{}", cluster.name_any()));
        }
    }
    if !protected.is_empty() {
        bail!(
            "uninstalling would delete the CRDs and these protected Clusters: {}; set deletionProtection: \
             false on them, or upgrade the release with crds.keep: true first",
            protected.join(", ")
        );
    }
    Ok(())
}

async fn free(context: &Context) -> anyhow::Result<()> {
    let kinds = Kind::ALL.map(Kind::as_str);
    for kind in kinds.into_iter().chain([api::bridge::KIND]) {
        let resource = resource(kind);
        let objects = match all(context, &resource).await {
            // CRDs that are installed separately may be gone already.
            Err(error) if crate::secrets::is_missing(&error) => continue,
            objects => objects?,
        };
        for object in objects {
            let namespace = object.namespace().unwrap_or_default();
            let api = Api::namespaced_with(context.client.clone(), &namespace, &resource);
            let what = || format!("{kind}/{namespace}/{}", object.name_any());
            let freed = remove_finalizer(&api, object.clone(), FINALIZER).await;
            freed.with_context(what)?;
        }
    }
    Ok(())
}

fn resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(api::GROUP, api::VERSION, kind))
}

/// All objects of a kind, including those that cannot be parsed.
async fn all(context: &Context, resource: &ApiResource) -> kube::Result<Vec<DynamicObject>> {
    let mut all = Vec::new();
    for api in context.watched_as(resource) {
        let mut page = ListParams::default().limit(PAGE);
        loop {
            let list = api.list(&page).await;
            // The operator's Role is deleted with its namespace.
            if matches!(&list, Err(kube::Error::Api(status)) if status.code == StatusCode::FORBIDDEN.as_u16())
                && let Some(namespace) = api.namespace()
                && context.is_deleted(namespace).await
            {
                break;
            }
            let list = list?;
            all.extend(list.items);
            match list.metadata.continue_.filter(|next| !next.is_empty()) {
                Some(next) => page = ListParams::default().limit(PAGE).continue_token(&next),
                None => break,
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use kube::client::Body;
    use serde_json::json;

    use super::*;
    use crate::kubernetes::Kubernetes;
    use crate::options::{Cli, Command};

    const API: &str = "/apis/weir.dev/v1/namespaces/shop";

    #[test]
    fn the_hook_runs_for_helm_and_argo_cd_but_not_for_kubectl() {
        let is_applied = |manager: &str| {
            let fields = json!({"managedFields": [{"manager": manager}, {"manager": "kube-controller-manager"}]});
            applier(&serde_json::from_value(fields).expect("metadata")).is_some()
        };
        assert!(
            [
                "kubectl-client-side-apply",
                "kubectl",
                "kustomize-controller"
            ]
            .into_iter()
            .all(is_applied)
        );
        assert!(
            !["helm", "helm-controller", "argocd-controller"]
                .into_iter()
                .any(is_applied)
        );
    }

    #[tokio::test]
    async fn everything_can_be_deleted_afterwards() {
        let kubernetes = Kubernetes::default();
        let put = |path: &str, name: &str, finalizers: &[&str]| {
            let metadata = json!({"name": name, "namespace": "shop", "finalizers": finalizers, "resourceVersion": "1"});
            let object = json!({"metadata": metadata, "spec": {}});
            kubernetes.put(&format!("{API}/{path}/{name}"), object);
        };
        put("users", "web", &[FINALIZER, "other"]);
        put("streams", "orders", &[FINALIZER]);
        put("streams", "kept", &["other"]);
        free(&kubernetes.context()).await.expect("all are free");
        let left = |path: &str| {
            let object = kubernetes.get(&format!("{API}/{path}")).expect("it exists");
            object["metadata"]["finalizers"].clone()
        };
        assert_eq!(left("users/web"), json!(["other"]));
        assert_eq!(left("streams/orders"), json!([]));
        assert_eq!(left("streams/kept"), json!(["other"]));
        assert_eq!(kubernetes.writes().len(), 2);
    }

    #[tokio::test]
    async fn a_forbidden_namespace_is_skipped_only_if_it_is_deleted() {
        let kubernetes = Kubernetes::default();
        let client = kubernetes.client();
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let client = client.clone();
            async move {
                if !request.uri().path().starts_with(API) {
                    return client.send(request).await;
                }
                let status = json!({"status": "Failure", "code": 403});
                let mut response = http::Response::new(Body::from(status.to_string().into_bytes()));
                *response.status_mut() = StatusCode::FORBIDDEN;
                Ok(response)
            }
        });
        let arguments = ["weir-operator", "run", "--watch-namespace=shop"];
        let Command::Run(options) = Cli::parse_from(arguments).command else {
            panic!("the program runs");
        };
        let metrics = Metrics::new().expect("names differ");
        let context = Context::new(Client::new(service, "shop"), metrics, &options);
        free(&context).await.expect("the namespace is gone");
        kubernetes.put(
            "/api/v1/namespaces/shop",
            json!({"metadata": {"name": "shop"}}),
        );
        free(&context).await.expect_err("finalizers may remain");
    }

    #[tokio::test]
    async fn protected_clusters_are_a_reason_to_stop_before_all_is_deleted() {
        let kubernetes = Kubernetes::default();
        let context = kubernetes.context();
        let cluster = |is_protected: bool| {
            let spec = json!({"deletionProtection": is_protected});
            let object = json!({"metadata": {"name": "main", "namespace": "shop"}, "spec": spec});
            kubernetes.put(&format!("{API}/clusters/main"), object);
        };
        cluster(false);
        refuse_protected(&context).await.expect("none is");
        cluster(true);
        let refused = refuse_protected(&context).await.expect_err("one is");
        assert!(refused.to_string().contains("shop/main"), "{refused}");
    }
}
