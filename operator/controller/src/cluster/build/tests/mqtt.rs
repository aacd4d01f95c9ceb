//! The MQTT listener.

use std::time::Duration;

use serde_json::{Value, json};
use settings::options::{MqttLimits, Port};

use super::{IMAGE, build, built, fixture, found, issued, options, valid};
use crate::cluster::build::{Built, Sizes};
use crate::cluster::overrides::checked;
use crate::cluster::validate::validate;

#[test]
fn every_field_reaches_the_brokers() {
    let mqtt = options(&built("mqtt").objects.config, "shop-0").mqtt;
    assert_eq!(mqtt.port, Some(Port::Fixed(8883)));
    assert!(mqtt.tls.is_some() && mqtt.reject_qos2_publish && mqtt.downgrade_qos2_subscribe);
    assert_eq!(mqtt.ack_wait, Some(Duration::from_secs(10)));
    assert_eq!(
        mqtt.consumer_inactive_threshold,
        Some(Duration::from_secs(7 * 86_400))
    );
    assert_eq!(
        (mqtt.max_ack_pending, mqtt.stream_replicas),
        (Some(20), Some(2))
    );
    assert_eq!(mqtt.js_domain.as_deref(), Some("hub"));
    let limits = MqttLimits {
        max_sessions: Some(1),
        max_session_subscriptions: Some(2),
        max_queued_messages: Some(3),
        max_queued_bytes: Some(4 << 20),
        max_retained_messages: Some(5),
        max_state_bytes: Some(6 << 20),
        max_backlog_bytes: Some(7 << 30),
        max_absence: Some(Duration::from_secs(90 * 86_400)),
    };
    assert_eq!(mqtt.limits, limits);
}

/// The port in the Service, the pods and the NetworkPolicy.
fn ports(built: &Built) -> [Value; 3] {
    let objects = &built.objects;
    let last = |list: &Value| {
        list.as_array()
            .and_then(|list| list.last())
            .cloned()
            .unwrap_or_default()
    };
    let pod = &json!(objects.stateful_sets[0])["spec"]["template"]["spec"];
    [
        last(&json!(objects.mqtt_service)["spec"]["ports"]),
        last(&pod["containers"][0]["ports"]),
        last(&json!(objects.network_policy)["spec"]["ingress"]),
    ]
}

#[test]
fn the_port_follows_tls_and_admits_whom_the_client_port_does() {
    let mut cluster = valid("mqtt");
    for (port, protocol, cidr) in [
        (8883, "secure-mqtt", "10.0.0.0/8"),
        (1883, "mqtt", "192.0.2.0/24"),
    ] {
        let [service, container, rule] = ports(&build(&cluster, &Sizes::new()));
        assert_eq!(
            (&service["port"], &service["appProtocol"]),
            (&json!(port), &json!(protocol))
        );
        assert_eq!(container["name"], service["targetPort"]);
        assert_eq!(container["containerPort"], port);
        assert_eq!(rule["ports"][0]["port"], port);
        assert_eq!(rule["from"], json!([{"ipBlock": {"cidr": cidr}}]));
        cluster.spec.listeners.mqtt = Some(Default::default());
        let from = serde_json::from_value(json!([{"ipBlock": {"cidr": "192.0.2.0/24"}}]));
        cluster.spec.network_policy.mqtt_from = from.expect("peers");
    }
}

#[test]
fn an_issued_certificate_names_the_service_and_the_load_balancer() {
    let mut cluster = valid("mqtt");
    let listener = serde_json::from_value(json!({"tls": {"issuerRef": {"name": "ca"}}}));
    cluster.spec.listeners.mqtt = Some(listener.expect("a listener"));
    cluster.endpoints.mqtt_external = vec!["mqtts://lb.example:8883".to_owned()];
    let names = &issued(&cluster)[0].spec.dns_names;
    for name in ["shop-mqtt.sales.svc", "lb.example"] {
        assert!(names.iter().any(|found| found == name), "{names:?}");
    }
}

#[test]
fn invalid_mqtt_settings_are_refused() {
    let check = |listener: Value, overrides: Value| {
        let mut cluster = fixture("minimal");
        cluster.spec.listeners.mqtt = Some(serde_json::from_value(listener).expect("a listener"));
        cluster.spec.config_overrides =
            serde_json::from_value(json!({"mqtt": overrides})).expect("options");
        let checked = validate(&cluster, &found(), IMAGE).and_then(checked);
        checked
            .err()
            .map(|invalid| invalid.to_string())
            .unwrap_or_default()
    };
    assert!(check(json!({"streamReplicas": 5}), json!({})).contains("add brokers"));
    assert_eq!(
        check(json!({"streamReplicas": 5, "jsDomain": "hub"}), json!({})),
        ""
    );
    assert!(check(json!({}), json!({"max_sessions": 5})).contains("listeners.mqtt"));
    let timeouts = json!({"js_api_timeout": "9s", "authorization": {"timeout": 9}});
    assert_eq!(check(json!({}), timeouts), "");
}

#[test]
fn only_a_new_cluster_waits_for_streams_by_default() {
    let waits = |image: Option<&str>, status: Value| {
        let mut cluster = fixture("minimal");
        cluster.spec.image = image.map(str::to_owned);
        cluster.spec.listeners.mqtt = Some(Default::default());
        cluster.status = serde_json::from_value(status).expect("a status");
        let valid = validate(&cluster, &found(), IMAGE)
            .expect("valid")
            .with_initial_defaults(&cluster, IMAGE);
        let built = build(&valid, &Sizes::new());
        options(&built.objects.config, "shop-0")
            .mqtt
            .wait_for_streams
    };
    assert!(waits(None, Value::Null) && waits(Some(IMAGE), json!({})));
    assert!(!waits(Some("weir:0.1.0"), Value::Null));
    assert!(!waits(None, json!({"operatorKey": "O"})));
    assert!(waits(
        Some("later"),
        json!({"operatorKey": "O", "mqttWaitsByDefault": true})
    ));
}
