use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::*;
use crate::cluster::build::tests::{build, fixture, found, options, valid};
use crate::cluster::build::{Sizes, hosts as certificate_hosts};
use crate::cluster::client_ca;

fn cluster(listeners: Value) -> ValidCluster {
    let mut cluster = valid("minimal");
    cluster.spec.listeners = serde_json::from_value(listeners).unwrap();
    cluster
}

fn services(cluster: &ValidCluster) -> Vec<Service> {
    build(cluster, &Sizes::new()).objects.broker_services
}

/// Creates the Services as Kubernetes would. Only `shop-0` gets a node and a load balancer.
fn assign(cluster: &mut ValidCluster, ingress: &Value) {
    for mut service in services(cluster) {
        for port in service.spec.as_mut().unwrap().ports.iter_mut().flatten() {
            port.node_port = Some(30_000 + port.port % 1000);
        }
        if service.labels()[names::BROKER_LABEL] == "shop-0" {
            let status = json!({"loadBalancer": {"ingress": [ingress]}});
            service.status = serde_json::from_value(status).unwrap();
        }
        cluster
            .assigned
            .services
            .insert(service.name_any(), service);
    }
    cluster.nodes.insert("shop-0".to_owned(), "n1".to_owned());
    cluster
        .assigned
        .nodes
        .insert("n1".to_owned(), "192.0.2.1".to_owned());
}

/// The client and WebSocket addresses in a broker's configuration. `None` if it advertises nothing.
fn advertised(cluster: &ValidCluster, broker: &str) -> Option<String> {
    let options = options(&build(cluster, &Sizes::new()).objects.config, broker);
    let addresses = options
        .client_advertise
        .into_iter()
        .chain(options.websocket.advertise);
    (!options.cluster.no_advertise).then_some(Vec::from_iter(addresses).join(" "))
}

#[test]
fn a_broker_advertises_its_address_once_it_is_assigned() {
    let ingress = json!({"ip": "fd00::7"});
    for (type_, template, expected, is_other_assigned) in [
        ("LoadBalancer", None, "[fd00::7]:4222 [fd00::7]:8080", false),
        (
            "LoadBalancer",
            Some("{broker}.example"),
            "shop-0.example:4222 shop-0.example:8080",
            false,
        ),
        ("NodePort", None, "192.0.2.1:30222 192.0.2.1:30080", false),
        (
            "NodePort",
            Some("{broker}.example"),
            "shop-0.example:30222 shop-0.example:30080",
            true,
        ),
        (
            "ClusterIP",
            Some("{broker}.example:443"),
            "shop-0.example:443 shop-0.example:8080",
            true,
        ),
    ] {
        let expose = json!({"type": type_, "perBroker": {"advertise": template}});
        let mut cluster = cluster(json!({"client": {"expose": expose}, "websocket": {}}));
        let before = build(&cluster, &Sizes::new()).objects;
        assert_eq!(advertised(&cluster, "shop-0"), None, "{expose}");

        assign(&mut cluster, &ingress);
        assert_eq!(advertised(&cluster, "shop-0").as_deref(), Some(expected));
        assert_eq!(
            advertised(&cluster, "shop-1").is_some(),
            is_other_assigned,
            "{expose}"
        );
        for listener in LISTENERS {
            assert!(certificate_hosts(&cluster, listener).contains(host_of(expected)));
        }
        let after = build(&cluster, &Sizes::new()).objects;
        assert_eq!(before.stateful_sets, after.stateful_sets);
        let reload =
            options(&before.config, "shop-0").reload_into(&options(&after.config, "shop-0"));
        assert!(reload.is_ok(), "{reload:?}");
    }
}

#[test]
fn clients_inside_keep_their_addresses_if_only_websocket_is_exposed() {
    let expose = json!({"type": "LoadBalancer", "perBroker": {}});
    let mut cluster = cluster(json!({"websocket": {"expose": expose}}));
    assign(&mut cluster, &json!({"hostname": "lb.example"}));
    assert_eq!(cluster.assigned.services.len(), 3);
    assert_eq!(
        advertised(&cluster, "shop-0").unwrap(),
        "shop-0.shop-servers.default.svc:4222 lb.example:8080"
    );
}

#[test]
fn an_address_waits_for_a_certificate_that_names_it() {
    let expose = json!({"type": "LoadBalancer", "perBroker": {}});
    let mut cluster = cluster(json!({"client": {"tls": {"managed": true}, "expose": expose}}));
    let issue = |cluster: &mut ValidCluster| {
        let now = Timestamp::constant(1_800_000_000, 0);
        client_ca::issue(&fixture("minimal"), &found(), cluster, now).unwrap();
    };
    issue(&mut cluster);
    assign(&mut cluster, &json!({"ip": "fd00:0::7"}));
    assert_eq!(advertised(&cluster, "shop-0"), None);
    issue(&mut cluster);
    assert_eq!(advertised(&cluster, "shop-0").unwrap(), "[fd00:0::7]:4222");
}

#[test]
fn a_service_selects_one_broker_and_is_as_restricted_as_the_shared_one() {
    let cluster = cluster(json!({"client": {"expose": {
        "type": "LoadBalancer",
        "loadBalancerSourceRanges": ["203.0.113.0/24"],
        "annotations": {"scheme": "internal", "hostname": "nats.example", "ip": "192.0.2.9"},
        "perBroker": {"annotations": {"hostname": "{broker}.example", "ip": ""}},
    }}}));
    let service = json!(services(&cluster)[1]);
    let annotations = json!({"scheme": "internal", "hostname": "shop-1.example"});
    assert_eq!(service["metadata"]["annotations"], annotations);
    let spec = &service["spec"];
    assert_eq!(spec["type"], "LoadBalancer");
    assert_eq!(spec["loadBalancerSourceRanges"], json!(["203.0.113.0/24"]));
    assert_eq!(spec["selector"][names::POD_NAME_LABEL], "shop-1");
    assert_eq!(spec["selector"][names::CLUSTER_LABEL], "shop");
}

#[test]
fn services_outlast_hibernation_and_stay_until_a_pod_is_gone() {
    let mut cluster = cluster(json!({"client": {"expose": {"type": "NodePort", "perBroker": {}}}}));
    let running = services(&cluster);
    cluster.spec.hibernated = true;
    assert_eq!(services(&cluster), running);
    cluster.pools[0].replicas = 1;
    cluster.assigned.pods.insert("shop-1".to_owned());
    assert_eq!(services(&cluster), running[..2]);
    cluster.assigned.pods.clear();
    assert_eq!(services(&cluster), running[..1]);
}

#[test]
fn service_names_fit_and_differ_from_all_others() {
    let expose = json!({"type": "NodePort", "perBroker": {}});
    let spec = cluster(json!({"client": {"expose": expose}, "websocket": {"expose": expose}})).spec;
    let longest_pool = "a".repeat(15);
    let mut seen = BTreeSet::new();
    // The last has brokers of the same names as the pool `a` of the first.
    let clusters = (1..=CLUSTER_NAME_MAX).map(|length| "a".repeat(length));
    for name in clusters.chain(["a-a".to_owned()]) {
        for pool in [names::DEFAULT_POOL, "a", longest_pool.as_str()] {
            for listener in LISTENERS {
                let broker = names::server(&names::stateful_set(&name, pool), 63);
                let service = Exposure::of(&spec, listener)
                    .unwrap()
                    .service(&name, &broker);
                assert!(
                    (CLUSTER_NAME_MAX + 1..=63).contains(&service.len()),
                    "{service}"
                );
                assert!(seen.insert(service));
            }
        }
    }
}
