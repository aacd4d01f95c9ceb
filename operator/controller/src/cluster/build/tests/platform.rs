//! Pod templates, user IDs, meshes, registries, issuers and claims.

use serde_json::Value;

use super::*;
use crate::cluster::claim_settings::{self, Obsolete};

pub(super) fn validated(spec: &str, found: &Found) -> Result<ValidCluster, Invalid> {
    let mut cluster = fixture("minimal");
    cluster.spec = serde_yaml::from_str(spec).expect("a spec");
    validate(&cluster, found, IMAGE)
}

fn objects(spec: &str, found: &Found) -> super::super::Objects {
    build(&validated(spec, found).expect("it is valid"), &Sizes::new()).objects
}

pub(super) fn pod(spec: &str, found: &Found) -> Value {
    json!(objects(spec, found).stateful_sets[0])["spec"]["template"]["spec"].take()
}

/// The observed objects, with the StatefulSet that this spec produces.
pub(super) fn running(spec: &str) -> Found {
    let mut found = found();
    let set = objects(spec, &found).stateful_sets.remove(0);
    found.stateful_sets.insert("shop".to_owned(), set);
    found
}

pub(super) fn add_claim(found: &mut Found, annotations: Value, spec: Value) {
    let claim =
        json!({"metadata": {"name": "data-shop-0", "annotations": annotations}, "spec": spec});
    let claim = serde_json::from_value(claim).expect("a claim");
    found.claims.insert("data-shop-0".to_owned(), claim);
}

#[test]
fn the_pod_template_extends_the_pod() {
    let pod = pod(
        "podTemplate:
           env: [{name: AWS_CA_BUNDLE, value: /ca/ca.crt}]
           envFrom: [{secretRef: {name: proxy}}]
           volumes: [{name: ca, configMap: {name: ca}}]
           volumeMounts: [{name: ca, mountPath: /ca}]
           sidecars: [{name: logs, image: logs, resources: {limits: {cpu: 1}}}]
           initContainers: [{name: prepare, image: tools}]
           securityContext: {runAsUser: 1000}
           containerSecurityContext: {seccompProfile: {type: Localhost, localhostProfile: weir}}
           serviceAccountName: archive",
        &found(),
    );
    for (path, expected) in [
        ("/containers/0/env/0/name", json!("POD_NAME")),
        ("/containers/0/env/2/name", json!("AWS_CA_BUNDLE")),
        ("/containers/0/envFrom/0/secretRef/name", json!("proxy")),
        ("/containers/0/volumeMounts/3/mountPath", json!("/ca")),
        (
            "/containers/0/securityContext/seccompProfile/type",
            json!("Localhost"),
        ),
        (
            "/containers/0/securityContext/readOnlyRootFilesystem",
            json!(true),
        ),
        ("/containers/1/resources/limits/cpu", json!("1")),
        ("/initContainers/0/name", json!("prepare")),
        ("/volumes/2/name", json!("ca")),
        ("/securityContext/runAsUser", json!(1000)),
        ("/securityContext/fsGroup", json!(65532)),
        ("/serviceAccountName", json!("archive")),
        ("/automountServiceAccountToken", json!(false)),
    ] {
        assert_eq!(pod.pointer(path), Some(&expected), "{path}");
    }
}

#[test]
fn mistakes_in_the_pod_template_are_named() {
    let found = found();
    for (template, expected) in [
        (
            "sidecars: [{name: a, ports: [{containerPort: 1, nam: x}]}]",
            "sidecars[0].ports[0].nam: unknown field",
        ),
        (
            "securityContext: {runAsUser: me}",
            "podTemplate.securityContext: invalid type",
        ),
        ("sidecars: [{name: broker}]", "container name \"broker\""),
        ("sidecars: [{image: a}]", "container name is missing"),
        (
            "volumes: [{name: data, emptyDir: {}}]",
            "volume name \"data\"",
        ),
        (
            "volumeMounts: [{name: x, mountPath: /data}]",
            "mountPath \"/data\"",
        ),
        ("env: [{name: POD_NAME, value: x}]", "env name \"POD_NAME\""),
    ] {
        let invalid =
            validated(&format!("podTemplate: {{{template}}}"), &found).expect_err(template);
        assert_eq!(invalid.reason(), "InvalidSpec");
        assert!(invalid.to_string().contains(expected), "{invalid}");
    }
}

#[test]
fn ids_can_be_left_to_the_platform() {
    let mut found = found();
    let ids = |spec: &str, found: &Found| {
        let context = &pod(spec, found)["securityContext"];
        assert_eq!(context["runAsNonRoot"], true);
        ["runAsUser", "runAsGroup", "fsGroup"].map(|id| context[id].as_i64())
    };
    assert_eq!(ids("podTemplate: {platformIds: true}", &found), [None; 3]);
    found.pod_defaults.platform_ids = true;
    assert_eq!(ids("{}", &found), [None; 3]);
    assert_eq!(
        ids("podTemplate: {platformIds: false}", &found),
        [Some(65532); 3]
    );
}

#[test]
fn the_service_account_is_annotated_or_the_users() {
    let found = found();
    let with_role = |role: &str| {
        objects(
            &format!("podTemplate: {{serviceAccountAnnotations: {{role: {role}}}}}"),
            &found,
        )
    };
    let (first, second) = (with_role("a"), with_role("b"));
    assert_eq!(
        json!(first.service_account)["metadata"]["annotations"]["role"],
        "a"
    );
    assert_ne!(first.stateful_sets[0].spec, second.stateful_sets[0].spec);
    let existing = objects("podTemplate: {serviceAccountName: shop}", &found);
    assert_eq!(existing.service_account, None);
}

#[test]
fn pull_secrets_are_inherited_without_causing_a_restart() {
    let secrets = |spec: &str, mut found: Found| {
        found.pod_defaults.pull_secrets = vec!["chart".to_owned()];
        pod(spec, &found)["imagePullSecrets"].take()
    };
    let inherited = json!([{"name": "chart"}]);
    assert_eq!(secrets("{}", found()), inherited);
    assert_eq!(
        secrets("imagePullSecrets: [own]", found()),
        json!([{"name": "own"}])
    );
    assert_eq!(secrets("image: other", found()), Value::Null);
    assert_eq!(secrets("{}", running("{}")), Value::Null);
    assert_eq!(secrets("{}", running("image: older")), inherited);
    assert_eq!(
        secrets("{}", running("imagePullSecrets: [chart]")),
        inherited
    );

    let mut failing = running("{}");
    let state = json!({"waiting": {"reason": "ErrImagePull"}});
    let pod = json!({"status": {"containerStatuses": [{"name": "broker", "state": state}]}});
    failing.pods.insert(
        "shop-0".to_owned(),
        serde_json::from_value(pod).expect("a pod"),
    );
    assert_eq!(secrets("{}", failing), inherited);
}

#[test]
fn meshes_and_dual_stack_are_served() {
    let spec = "{ipFamilyPolicy: PreferDualStack, networkPolicy: {ambientMesh: true}}";
    let objects = objects(spec, &found());
    let client = &json!(objects.client_service)["spec"];
    assert_eq!(client["ipFamilyPolicy"], "PreferDualStack");
    assert_eq!(client["ports"][0]["appProtocol"], "tcp");
    assert_eq!(
        json!(objects.servers_service)["spec"]["ports"][1]["appProtocol"],
        "tcp"
    );
    let rules = &json!(objects.network_policy)["spec"]["ingress"];
    assert_eq!(
        rules[3],
        json!({"ports": [{"port": 15008, "protocol": "TCP"}]})
    );
    assert_eq!(rules[4]["from"][0]["ipBlock"]["cidr"], "169.254.7.127/32");
}

#[test]
fn certificates_can_suit_a_default_vault_role() {
    let spec = "{listeners: {websocket: {tls: {issuerRef: {name: vault}}}}, \
                issuedCertificates: {commonName: nats.example, keyType: RSA2048, duration: 30d}}";
    let certificate = issued(&validated(spec, &found()).expect("it is valid"))
        .remove(0)
        .spec;
    assert_eq!(certificate.common_name.as_deref(), Some("nats.example"));
    assert_eq!(certificate.duration.as_deref(), Some("720h0m0s"));
    let key = certificate.private_key;
    assert_eq!((key.algorithm.as_str(), key.size), ("RSA", 2048));
}

#[test]
fn claim_annotations_change_without_the_template() {
    let mut found = running("storage: {annotations: {a: one, b: two}}");
    let template = found.claim_template("shop").expect("a template").clone();
    let mut annotations = json!(template.metadata.annotations);
    assert_eq!(annotations["a"], "one");
    annotations["foreign"] = "stays".into();
    add_claim(&mut found, annotations, json!({}));
    let patches = |spec: &str| {
        let valid = validated(spec, &found).expect("it is valid");
        assert_eq!(
            valid.pools[0].template_annotations,
            template.metadata.annotations
        );
        json!(claim_settings::annotation_patches(&valid.pools, &found))
    };
    assert_eq!(
        patches("storage: {annotations: {a: one, b: two}}"),
        json!([])
    );
    assert_eq!(
        patches("storage: {annotations: {a: new}}"),
        json!([["data-shop-0", {"a": "new", "b": null, "weir.dev/claim-annotations": "a"}]])
    );
    assert!(
        validated(
            "storage: {annotations: {pv.kubernetes.io/bind-completed: x}}",
            &found
        )
        .is_err()
    );
}

#[test]
fn a_new_storage_class_replaces_only_what_holds_no_data() {
    let corrected = "storage: {className: right}";
    let next = |found: &Found| {
        let valid = validated(corrected, found).expect("it is valid");
        match claim_settings::obsolete(&valid.pools, found) {
            Some(Obsolete::StatefulSet(_)) => "StatefulSet",
            Some(Obsolete::Claim(_)) => "claim",
            None => "nothing",
        }
    };
    let bound = json!({"storageClassName": "wrong", "volumeName": "pv-1"});
    let mut found = running("storage: {className: wrong}");
    add_claim(&mut found, json!({}), bound.clone());
    assert!(validated(corrected, &found).is_err());
    add_claim(&mut found, json!({}), json!({"storageClassName": "wrong"}));
    assert_eq!(next(&found), "StatefulSet");
    found.stateful_sets.clear();
    assert_eq!(next(&found), "claim");
    let snapshot = json!({"kind": "VolumeSnapshot", "name": "nightly"});
    for kept in [
        bound,
        json!({"dataSource": snapshot}),
        json!({"storageClassName": "right"}),
    ] {
        add_claim(&mut found, json!({}), kept);
        assert_eq!(next(&found), "nothing");
    }
}

const CLAIM_TEMPLATE: &str = "storage:
  volumeClaimTemplate:
    metadata: {labels: {team: shop, app.kubernetes.io/name: other}}
    spec: {accessModes: [ReadWriteOncePod], selector: {matchLabels: {disk: fast}}, volumeAttributesClassName: gold}";

#[test]
fn the_claim_template_extends_the_claims() {
    let found = running(CLAIM_TEMPLATE);
    let claim = json!(found.claim_template("shop"));
    assert_eq!(claim["metadata"]["labels"]["team"], "shop");
    assert_eq!(
        claim["metadata"]["labels"]["app.kubernetes.io/name"],
        "weir"
    );
    let expected = json!({
        "accessModes": ["ReadWriteOncePod"],
        "selector": {"matchLabels": {"disk": "fast"}},
        "volumeAttributesClassName": "gold",
        "resources": {"requests": {"storage": "10Gi"}},
    });
    assert_eq!(claim["spec"], expected);
    for (template, expected) in [
        ("spec: {storageClassName: a}", "use storage.className"),
        ("spec: {dataSource: {name: a}}", "its own data"),
        ("spec: {volumeMode: Block}", "writable file system"),
        (
            "spec: {selector: {labels: {}}}",
            "spec.selector.labels: unknown field",
        ),
        ("metadata: {labels: {weir.dev/pool: a}}", "reserved"),
    ] {
        let spec = format!("storage: {{volumeClaimTemplate: {{{template}}}}}");
        let message = validated(&spec, &found).expect_err(template).to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn the_claim_template_changes_only_until_a_volume_is_bound() {
    for (old, new) in [("{}", CLAIM_TEMPLATE), (CLAIM_TEMPLATE, "{}")] {
        let mut found = running(old);
        let template = json!(found.claim_template("shop"));
        let annotations = &template["metadata"]["annotations"];
        add_claim(
            &mut found,
            annotations.clone(),
            json!({"volumeName": "pv-1"}),
        );
        let unchanged = validated(old, &found).expect("it is valid");
        assert_eq!(claim_settings::obsolete(&unchanged.pools, &found), None);
        let message = validated(new, &found).expect_err(new).to_string();
        assert!(
            message.contains("volumeClaimTemplate cannot change"),
            "{message}"
        );

        add_claim(&mut found, annotations.clone(), template["spec"].clone());
        let changed = validated(new, &found).expect("it is valid");
        let next = claim_settings::obsolete(&changed.pools, &found);
        assert_eq!(next, Some(Obsolete::StatefulSet("shop")));
        found.stateful_sets.clear();
        let next = claim_settings::obsolete(&changed.pools, &found);
        assert!(matches!(next, Some(Obsolete::Claim(_))));
    }
}

#[test]
fn argo_cd_prunes_no_claim_although_the_template_predates_that() {
    const OPTIONS: &str = "argocd.argoproj.io/sync-options";
    let mut found = running("{}");
    let set = found.stateful_sets.get_mut("shop").expect("a StatefulSet");
    let templates = set
        .spec
        .as_mut()
        .and_then(|it| it.volume_claim_templates.as_mut());
    let former = templates.expect("a template")[0]
        .metadata
        .annotations
        .take();
    assert_eq!(json!(former)[OPTIONS], "Prune=false,Delete=false");
    add_claim(&mut found, json!({}), json!({}));
    for (spec, expected) in [
        ("{}", "Prune=false,Delete=false"),
        (
            "storage: {annotations: {argocd.argoproj.io/sync-options: 'Replace=true, Prune=false'}}",
            "Prune=false,Delete=false,Replace=true",
        ),
    ] {
        let valid = validated(spec, &found).expect("it is valid");
        assert_eq!(valid.pools[0].template_annotations, None);
        let patches = claim_settings::annotation_patches(&valid.pools, &found);
        assert_eq!(patches[0].1[OPTIONS], expected);
    }
}

#[test]
fn the_operator_is_admitted_only_from_its_namespace() {
    let spec =
        "networkPolicy: {clientsFrom: [{podSelector: {}}], monitorFrom: [{podSelector: {}}]}";
    let policy = json!(objects(spec, &found()).network_policy);
    let rules = policy["spec"]["ingress"].as_array().expect("rules").iter();
    let peers = rules.flat_map(|rule| rule["from"].as_array().expect("peers"));
    let operators = peers.filter(|peer| peer["podSelector"].to_string().contains("operator"));
    let own = json!({"matchLabels": {"kubernetes.io/metadata.name": "weir-system"}});
    let namespaces = Vec::from_iter(operators.map(|peer| &peer["namespaceSelector"]));
    assert_eq!(namespaces, [&own, &own]);
}

#[test]
fn bridges_are_admitted_only_from_the_namespaces_that_have_one() {
    let spec = "{allowedNamespaces: ['*'], networkPolicy: {clientsFrom: [{podSelector: {}}]}}";
    let admitted = |found: &Found| {
        let policy = json!(objects(spec, found).network_policy);
        let peers = policy["spec"]["ingress"][0]["from"].as_array();
        let peers = peers.expect("peers").iter();
        let bridges = peers.filter(|peer| peer["podSelector"].to_string().contains("bridge"));
        Value::from_iter(bridges.map(|peer| peer["namespaceSelector"].clone()))
    };
    let mut found = found();
    assert_eq!(admitted(&found), json!([]));
    found.bridge_namespaces.insert("team".to_owned());
    let listed =
        json!({"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["team"]});
    assert_eq!(admitted(&found), json!([{"matchExpressions": [listed]}]));
}

fn memory_limit(spec: &str, found: &Found) -> Value {
    pod(spec, found)["containers"][0]["resources"]["limits"]["memory"].clone()
}

#[test]
fn the_memory_limit_of_a_new_cluster_is_its_request() {
    for (spec, expected) in [
        ("{}", json!("256Mi")),
        ("resources: {requests: {cpu: 1}}", json!("256Mi")),
        ("resources: {requests: {memory: 2Gi}}", json!("2Gi")),
        ("resources: {limits: {memory: 1Gi}}", json!("1Gi")),
        ("resources: {limits: {memory: 0}}", Value::Null),
        ("jetstream: {memoryStore: 192Mi}", json!("256Mi")),
        ("jetstream: {memoryStore: 1Gi}", Value::Null),
    ] {
        assert_eq!(memory_limit(spec, &found()), expected, "{spec}");
        assert_eq!(memory_limit(spec, &running(spec)), expected, "{spec}");
    }
}

#[test]
fn data_that_was_stored_without_a_memory_limit_gets_none_unasked() {
    let restored = running("bootstrap: {restoreRef: {name: recovery}}");
    assert_eq!(memory_limit("{}", &restored), Value::Null);
    let mut retained = found();
    add_claim(&mut retained, json!({}), json!({}));
    assert_eq!(memory_limit("{}", &retained), Value::Null);
    assert_eq!(
        memory_limit("resources: {limits: {memory: 1Gi}}", &retained),
        "1Gi"
    );
    let limited = running("{}");
    let template = limited.claim_template("shop").expect("a template");
    add_claim(
        &mut retained,
        json!(template.metadata.annotations),
        json!({}),
    );
    assert_eq!(memory_limit("{}", &retained), "256Mi");
}
