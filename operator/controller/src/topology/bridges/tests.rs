use k8s_openapi::api::core::v1::PodStatus;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::status::Due;
use super::*;
use crate::kubernetes::Kubernetes;
use crate::pod::PodDefaults;

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/shop/deployments/out-bridge";

fn bridge() -> Bridge {
    let bridge = json!({
        "metadata": {"name": "out", "namespace": "shop", "uid": "1", "generation": 1},
        "spec": {
            "accountRef": {"name": "shop"},
            "source": {"stream": {"name": "ORDERS"}},
            "sink": {"redisStream": {"url": "redis://cache", "key": "k", "credentials": {"secretName": "cache"}}},
            "clientCertificateSecretName": "mine",
        },
    });
    serde_json::from_value(bridge).expect("a Bridge")
}

fn deployment(bridge: &Bridge) -> Deployment {
    let inputs = build::Inputs {
        image: "weir-bridge:1",
        pods: &PodDefaults::default(),
        url: "tls://main.shop.svc:4222".to_owned(),
        has_authority: true,
        restrictions: Vec::new(),
        payload_limit: Some(("LIMIT", "8192".to_owned())),
    };
    build::deployment(bridge, &inputs)
}

#[test]
fn the_payload_limit_is_a_variable() {
    let pod = json!(deployment(&bridge()))["spec"]["template"]["spec"].clone();
    let container = &pod["containers"][0];
    assert_eq!(
        container["env"],
        json!([{"name": "LIMIT", "value": "8192"}])
    );
    assert!(!container["args"].to_string().contains("8192"));
}

#[test]
fn every_file_in_the_arguments_is_mounted_and_no_token() {
    let pod = json!(deployment(&bridge()))["spec"]["template"]["spec"].clone();
    assert_eq!(pod["automountServiceAccountToken"], false);
    let list = |field: &str| pod["containers"][0][field].as_array().expect("a list");
    let mounts = list("volumeMounts").iter();
    let mounts: Vec<&str> = mounts.filter_map(|it| it["mountPath"].as_str()).collect();
    let arguments = list("args").iter().filter_map(Value::as_str);
    let paths = arguments.filter_map(|it| it.rsplit('=').next());
    let paths: Vec<&str> = paths.filter(|it| it.starts_with('/')).collect();
    assert_eq!(paths.len(), 6, "{paths:?}");
    for path in paths {
        let is_mounted = |mount: &&str| path.starts_with(mount) || mount.starts_with(path);
        assert!(mounts.iter().any(is_mounted), "{path} in {mounts:?}");
    }
}

#[tokio::test]
async fn an_object_is_written_once_and_anothers_never() {
    let (kubernetes, bridge) = (Kubernetes::default(), bridge());
    let client = kubernetes.client();
    let owned = Owned::new(&client, &bridge);
    let mut other = json!(deployment(&bridge));
    other["metadata"] = json!({"name": "out-bridge", "labels": {LABEL: "out"}});
    kubernetes.put(DEPLOYMENT, other);
    let refused = owned.ensure(deployment(&bridge)).await;
    assert!(matches!(refused, Err(Halt::Stop(health)) if health.reason == "Conflict"));
    owned.stop().await.expect("it is left alone");
    assert_eq!(kubernetes.writes(), Vec::<String>::new());

    kubernetes.put(DEPLOYMENT, json!(deployment(&bridge)));
    let replicas = || kubernetes.get(DEPLOYMENT).expect("it exists")["spec"]["replicas"].clone();
    for _ in 0..2 {
        owned.stop().await.expect("it stops");
    }
    assert_eq!((kubernetes.writes().len(), replicas()), (1, json!(0)));
    for _ in 0..2 {
        assert!(owned.ensure(deployment(&bridge)).await.is_ok());
    }
    assert_eq!((kubernetes.writes().len(), replicas()), (1, json!(1)));
}

#[test]
fn numbers_are_written_once_a_period_and_reasons_at_once() {
    let at = |bridge: &Bridge, health: Health, delivered: u64, second: i64| {
        let reading = Reading {
            health: health.clone(),
            position: Some(format!("ORDERS:{delivered}")),
            lag: Some(0),
            delivered,
            dead_letters: 0,
            last_error: None,
            gaps: Vec::new(),
        };
        let now = Timestamp::from_second(second).expect("a time");
        status::build(bridge, &health, Some(reading), now)
    };
    let mut bridge = bridge();
    let old = at(&bridge, Health::running(), 1, 100);
    bridge.status = Some(old.clone());
    let due = |health, delivered, second| {
        status::due(&old, &at(&bridge, health, delivered, second), SETTLED)
    };
    let down = || Health::waiting(api::Reason::SinkUnavailable, "refused");
    assert_eq!(due(Health::running(), 1, 1000), Due::No);
    assert_eq!(due(Health::running(), 2, 110), Due::No);
    assert_eq!(due(Health::running(), 2, 130), Due::Now);
    assert_eq!(due(down(), 1, 100), Due::Soon);
    assert_eq!(due(down(), 1, 102), Due::Now);
    let paused = status::build(&bridge, &Health::paused(), None, Timestamp::UNIX_EPOCH);
    assert_eq!((paused.position, paused.lag), (old.position, None));
}

#[test]
fn a_pod_that_does_not_run_reports_the_cause() {
    let cause = |state: Value, last: Value| {
        let container = json!({
            "name": "bridge", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"waiting": state}, "lastState": last,
        });
        let status = json!({"containerStatuses": [container]});
        let status: PodStatus = serde_json::from_value(status).expect("a status");
        let health = observe::address(&status).expect_err("it does not run");
        format!("{}: {}", health.reason, health.message)
    };
    let pull = json!({"reason": "ImagePullBackOff", "message": "denied"});
    assert_eq!(cause(pull, json!({})), "ImagePullFailed: denied");
    let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled", "message": "a\nb"}});
    assert_eq!(
        cause(json!({"reason": "CrashLoopBackOff"}), killed),
        "PodCrashing: the bridge exited with code 137 (OOMKilled): b"
    );
}
