use clap::Parser;
use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use serde_json::Value;

use super::*;
use crate::kubernetes::Kubernetes;
use crate::metrics::Metrics;
use crate::options::{Cli, Command};

const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/streams.weir.dev";
const FIRST: &str = "/apis/weir.dev/v1/namespaces/a/streams/first";
const SECOND: &str = "/apis/weir.dev/v1/namespaces/b/streams/second";

/// Two Streams, just after their CRD was upgraded.
fn upgraded() -> Kubernetes {
    let kubernetes = Kubernetes::default();
    let mut definition = json!(api::crds::definition(api::Kind::Stream));
    definition["metadata"]["resourceVersion"] = "upgraded".into();
    definition["status"] = json!({"storedVersions": ["v1alpha1", "v1"]});
    kubernetes.put(CRD, definition);
    for (path, namespace, name) in [(FIRST, "a", "first"), (SECOND, "b", "second")] {
        let metadata = json!({"name": name, "namespace": namespace});
        kubernetes.put(
            path,
            json!({"metadata": metadata, "status": {"messages": 1}}),
        );
    }
    kubernetes
}

fn is_trimmed(kubernetes: &Kubernetes) -> bool {
    kubernetes.get(CRD).unwrap()["status"]["storedVersions"] == json!(["v1"])
}

fn patches<const N: usize>(paths: [&str; N]) -> [String; N] {
    paths.map(|path| format!("PATCH {path}/status"))
}

/// A context whose requests pass `refuses` first, which gets their paths.
fn intercepted(
    kubernetes: &Kubernetes,
    refuses: impl Fn(&str) -> bool + Send + 'static,
) -> Context {
    let client = kubernetes.client();
    let service = tower::service_fn(move |request: Request<Body>| {
        let client = client.clone();
        let is_refused = refuses(request.uri().path());
        async move {
            if !is_refused {
                return client.send(request).await;
            }
            let status = json!({"status": "Failure", "code": 403});
            let mut response = Response::new(Body::from(status.to_string().into_bytes()));
            *response.status_mut() = StatusCode::FORBIDDEN;
            Ok(response)
        }
    });
    let mut context = kubernetes.context();
    context.client = Client::new(service, "default");
    context
}

fn roll_back(definition: &mut Value) {
    definition["metadata"]["resourceVersion"] = "rolled back".into();
    definition["spec"]["versions"][0]["storage"] = true.into();
    definition["spec"]["versions"][1]["storage"] = false.into();
}

#[tokio::test(start_paused = true)]
async fn every_object_is_rewritten_once_before_the_crd_is_trimmed() {
    let kubernetes = upgraded();
    let before = kubernetes.all("streams");
    for _ in 0..2 {
        migrate(&kubernetes.context()).await;
    }
    assert_eq!(kubernetes.writes(), patches([FIRST, SECOND, CRD]));
    assert!(is_trimmed(&kubernetes));
    assert_eq!(kubernetes.all("streams"), before);
}

#[tokio::test(start_paused = true)]
async fn any_refusal_keeps_the_stored_versions_until_a_later_start() {
    for refused in [
        "/streams.weir.dev",
        "/streams",
        "/first/status",
        "/streams.weir.dev/status",
    ] {
        let kubernetes = upgraded();
        migrate(&intercepted(&kubernetes, move |path| {
            path.ends_with(refused)
        }))
        .await;
        assert!(!is_trimmed(&kubernetes), "{refused}");
        migrate(&kubernetes.context()).await;
        assert!(is_trimmed(&kubernetes), "{refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_that_is_deleted_meanwhile_is_no_failure() {
    let kubernetes = upgraded();
    let server = kubernetes.clone();
    let context = intercepted(&kubernetes, move |path| {
        if path.ends_with("/first/status") {
            server.remove(SECOND);
        }
        false
    });
    migrate_kind(&context, "Stream").await.unwrap();
    assert!(is_trimmed(&kubernetes));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_during_the_migration_keeps_the_stored_versions() {
    let kubernetes = upgraded();
    let server = kubernetes.clone();
    let context = intercepted(&kubernetes, move |path| {
        if path.ends_with("/second/status") {
            let mut definition = server.get(CRD).unwrap();
            roll_back(&mut definition);
            server.put(CRD, definition);
        }
        false
    });
    migrate(&context).await;
    assert_eq!(kubernetes.writes(), patches([FIRST, SECOND, CRD]));
    assert!(!is_trimmed(&kubernetes));
}

#[tokio::test(start_paused = true)]
async fn an_operator_of_some_namespaces_rewrites_only_those() {
    let kubernetes = upgraded();
    let arguments = ["weir-operator", "run", "--watch-namespace=a"];
    let Command::Run(options) = Cli::parse_from(arguments).command else {
        panic!("the program runs");
    };
    migrate(&Context::new(
        kubernetes.client(),
        Metrics::new().unwrap(),
        &options,
    ))
    .await;
    assert_eq!(kubernetes.writes(), patches([FIRST]));
    assert!(!is_trimmed(&kubernetes));
}
