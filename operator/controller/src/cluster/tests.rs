//! Reconciles the Cluster of an earlier release against an in-memory API server. Its broker does not respond.

mod addresses;
mod model;

use serde_json::{Value, json};

use super::*;
use crate::kubernetes::Kubernetes;
use crate::released::{Release, entries};

const CLUSTER: &str = "/apis/weir.dev/v1/namespaces/shop/clusters/main";
const CONFIG: &str = "/api/v1/namespaces/shop/secrets/main-config";
const POD: &str = "/api/v1/namespaces/shop/pods/main-0";
const STATEFUL_SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/main";
/// The statements of a broker's configuration that hold keys, or refer to them.
const KEY_STATEMENTS: [&str; 5] = [
    "operator:",
    "system_account:",
    "resolver_preload",
    "key:",
    "tls {",
];

fn start_broker(kubernetes: &Kubernetes) {
    let broker = json!({"name": "broker", "volumeMounts": [{"name": "client-tls", "mountPath": names::CLIENT_TLS_PATH}]});
    let pod = json!({
        "metadata": {"name": "main-0", "namespace": "shop", "labels": names::labels("main")},
        "spec": {"nodeName": "n1", "containers": [broker]},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    });
    kubernetes.put(POD, pod);
}

fn edit(kubernetes: &Kubernetes, path: &str, change: impl FnOnce(&mut Value)) {
    let mut object = kubernetes.get(path).unwrap();
    change(&mut object);
    kubernetes.put(path, object);
}

/// Reconciles the Cluster, and returns its `Upgrading` condition.
async fn pass(kubernetes: &Kubernetes, context: &Context) -> Value {
    let cluster = serde_json::from_value(kubernetes.get(CLUSTER).unwrap()).unwrap();
    let now = context.environment.now();
    let attempt = Attempt {
        cluster: &cluster,
        context,
        now,
    };
    Box::pin(reconcile_cluster(&attempt, None)).await.unwrap();
    let status = kubernetes.get(CLUSTER).unwrap()["status"].take();
    let mut conditions = status["conditions"].as_array().unwrap().iter();
    conditions
        .find(|condition| condition["type"] == "Upgrading")
        .unwrap()
        .clone()
}

/// The replicas and the image of the StatefulSet.
fn applied(kubernetes: &Kubernetes) -> (Value, Value) {
    let spec = kubernetes.get(STATEFUL_SET).unwrap()["spec"].take();
    let image = &spec["template"]["spec"]["containers"][0]["image"];
    (spec["replicas"].clone(), image.clone())
}

#[tokio::test]
async fn released_keys_and_certificates_are_adopted_unchanged() {
    let keys = |kubernetes: &Kubernetes| {
        let mut entries = entries(kubernetes);
        entries.remove("main-config/applied.json");
        entries.remove("main-config/monitor-token");
        entries.remove("main-managed-client-ca/plaintext-listeners");
        // The brokers' certificate gains the name localhost, and Users must still trust it.
        let presented = certificates::TlsSecret {
            certificate: entries["main-certificates/client.crt"].clone(),
            authority: entries["browser/ca.crt"].clone(),
            ..build::tests::certificate("")
        };
        let (issued_s, _) = x509::validity(&presented.certificate).unwrap();
        let issued = Timestamp::from_second(issued_s).unwrap();
        x509::verify(&presented, &["main.shop.svc".to_owned()], issued).unwrap();
        entries.retain(|name, _| {
            let is_leaf = name.starts_with("main-certificates/")
                || name.starts_with("main-managed-client-ca/tls.");
            !is_leaf || name.ends_with("client-ca.crt")
        });
        let config = entries.get_mut("main-config/main-0.conf").unwrap();
        // An upgrade must not lock readers out of the monitoring port.
        assert!(!config.contains(settings::monitor_login::METADATA_KEY));
        let lines = config.lines().map(str::trim);
        let lines = lines.filter(|line| KEY_STATEMENTS.iter().any(|start| line.starts_with(start)));
        *config = lines.collect();
        entries
    };
    for release in Release::all() {
        let (kubernetes, context) = release.restore();
        start_broker(&kubernetes);
        let metadata =
            json!({"name": "data-main-0", "namespace": "shop", "labels": names::labels("main")});
        let claim = "/api/v1/namespaces/shop/persistentvolumeclaims/data-main-0";
        kubernetes.put(claim, json!({"metadata": metadata}));
        let before = keys(&kubernetes);
        pass(&kubernetes, &context).await;
        assert!(kubernetes.writes().contains(&format!("PATCH {CONFIG}")));
        assert_eq!(keys(&kubernetes), before);
    }
}

#[tokio::test]
async fn a_broker_of_unknown_level_gets_a_new_image_only_when_it_is_down() {
    let (kubernetes, mut context) = Release::all()[0].restore();
    start_broker(&kubernetes);
    context.broker_image = "weir:old".to_owned();
    pass(&kubernetes, &context).await;
    context.broker_image = "weir:new".to_owned();
    assert_eq!(
        pass(&kubernetes, &context).await["reason"],
        "MigrationPending"
    );
    assert_eq!(applied(&kubernetes).1, "weir:old");
    edit(&kubernetes, POD, |pod| pod["status"] = json!({}));
    pass(&kubernetes, &context).await;
    assert_eq!(applied(&kubernetes).1, "weir:new");
}

#[tokio::test]
async fn brokers_with_plaintext_routes_are_left_alone_until_they_hibernate() {
    let (kubernetes, mut context) = Release::all()[0].restore();
    start_broker(&kubernetes);
    context.broker_image = "weir:old".to_owned();
    pass(&kubernetes, &context).await;
    edit(&kubernetes, CONFIG, |config| {
        let files = config["data"].as_object_mut().unwrap();
        files.retain(|name, _| name.ends_with(".conf"));
    });
    kubernetes.writes();

    context.broker_image = "weir:new".to_owned();
    assert_eq!(pass(&kubernetes, &context).await["reason"], "BrokersTooOld");
    assert_eq!(kubernetes.writes(), [format!("PATCH {CLUSTER}/status")]);

    edit(&kubernetes, CLUSTER, |cluster| {
        cluster["spec"]["hibernated"] = true.into()
    });
    pass(&kubernetes, &context).await;
    assert_eq!(applied(&kubernetes).0, 0);
    kubernetes.remove(POD);
    edit(&kubernetes, CLUSTER, |cluster| {
        cluster["spec"]["hibernated"] = false.into()
    });
    assert_ne!(pass(&kubernetes, &context).await["reason"], "BrokersTooOld");
    assert_eq!(applied(&kubernetes), (json!(1), json!("weir:new")));
    assert!(entries(&kubernetes)["main-config/main-0.conf"].contains("pinned-"));
}

#[tokio::test]
async fn the_client_ca_outlives_its_cluster_and_its_listener() {
    const CA: &str = "/api/v1/namespaces/shop/secrets/main-managed-client-ca";
    let (kubernetes, context) = Release::all()[0].restore();
    let listen = |listeners: Value| {
        edit(&kubernetes, CLUSTER, |cluster| {
            cluster["spec"]["listeners"] = listeners
        });
    };
    kubernetes.remove(CA);
    listen(json!({"client": {"tls": {"managed": true}}}));
    pass(&kubernetes, &context).await;
    let ca = kubernetes.get(CA).unwrap();
    assert!(ca["metadata"]["ownerReferences"].is_null());
    assert!(ca["metadata"]["labels"]["app.kubernetes.io/instance"].is_null());
    listen(json!({}));
    pass(&kubernetes, &context).await;
    edit(&kubernetes, CLUSTER, |cluster| {
        cluster["metadata"]["uid"] = "another".into()
    });
    for owned in ["main-config", "main-certificates", "main-managed-route-ca"] {
        kubernetes.remove(&format!("/api/v1/namespaces/shop/secrets/{owned}"));
    }
    for kind in [
        "/apis/apps",
        "/apis/policy",
        "/apis/networking",
        "/api/v1/namespaces/shop/service",
    ] {
        kubernetes.remove_below(kind);
    }
    listen(json!({"client": {"tls": {"managed": true}}}));
    pass(&kubernetes, &context).await;
    assert_eq!(
        kubernetes.get(CA).unwrap()["data"]["ca.crt"],
        ca["data"]["ca.crt"]
    );
    assert!(entries(&kubernetes).contains_key("main-config/main-0.conf"));
}

#[tokio::test]
async fn the_keys_of_a_cluster_with_gateways_protect_its_namespace() {
    let (kubernetes, context) = Release::all()[0].restore();
    let mut cluster: Cluster = serde_json::from_value(kubernetes.get(CLUSTER).unwrap()).unwrap();
    let gateway = serde_json::from_value(json!({})).unwrap();
    for (gateway, expected) in [(None, Value::Null), (Some(gateway), json!("main"))] {
        cluster.spec.gateway = gateway;
        guard::guard(&cluster, &context).await.unwrap();
        let keys = kubernetes
            .get("/api/v1/namespaces/shop/secrets/main-keys")
            .unwrap();
        assert_eq!(keys["metadata"]["labels"][names::SHARED_BY_LABEL], expected);
    }
}
